// Reads counters through the cache of node-redis for ever, and prints each sum or error on a line: see stable_url.rs.
const { readFileSync } = require('fs');
const { connect, retried } = require('./node-redis-retry');
const { repeat } = require('./work');
const [url, ca] = process.argv.slice(2);
connect({ url, socket: { ca: readFileSync(ca) }, RESP: 3, clientSideCache: {} }).then((client) =>
  repeat(async () => {
    const values = await Promise.all(Array.from({ length: 10 }, (_, index) => retried(() => client.get(`counter:${index}`))));
    console.log(`sum ${values.reduce((sum, value) => sum + Number(value), 0)}`);
  }),
);
