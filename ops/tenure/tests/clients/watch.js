// Watches a key with ioredis, and runs its transaction after its connection was closed and it has read a line: see client_state.rs.
const { once } = require('events');
const { readFileSync } = require('fs');
const Redis = require('ioredis');
const [url, ca] = process.argv.slice(2);
const client = new Redis(url, { tls: { ca: readFileSync(ca) } });
client.watch('guarded').then(async () => {
  console.log('watching');
  await Promise.all([once(client, 'close'), once(process.stdin, 'data')]);
  console.log(await client.multi().set('guarded', 'overwritten').exec().catch((error) => error.name));
  process.exit();
});
