// Writes and reads registers with the cluster client of ioredis: see resharding.rs. Everything but the address and the CA is the default.
const { readFileSync } = require('fs');
const { setTimeout: sleep } = require('timers/promises');
const { Cluster } = require('ioredis');
const [url, ca] = process.argv.slice(2);
const { hostname: host, port, password } = new URL(url);
const client = new Cluster([{ host, port }], { redisOptions: { password, tls: { ca: readFileSync(ca) } } }).on('error', () => {});

async function call(worker, verb, key, value, send) {
  const called = process.hrtime.bigint();
  const outcome = await send().then(
    (answer) => `ok ${value || answer || 0}`,
    (error) => `error ${value} ${error.message}`,
  );
  console.log(`${worker} ${verb} ${key} ${called} ${process.hrtime.bigint()} ${outcome}`);
}

async function work(worker) {
  for (let value = 1; ; value++) {
    const [own, other] = [4 * worker + (value % 4), Math.floor(Math.random() * 32)];
    await call(worker, 'write', own, value, () => client.set(`register:${own}`, value));
    await call(worker, 'read', other, 0, () => client.get(`register:${other}`));
    await sleep(10);
  }
}

[4, 5, 6, 7].forEach(work);
