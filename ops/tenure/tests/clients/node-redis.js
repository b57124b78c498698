// Works with node-redis: see stable_url.rs. Everything but the address and the CA is the library's default.
const { readFileSync } = require('fs');
const { connect, retried } = require('./node-redis-retry');
const work = require('./work');
const [url, ca] = process.argv.slice(2);
Promise.all([1, 2, 3].map(() => connect({ url, socket: { ca: readFileSync(ca) } }))).then(([producer, worker, subscriber]) => {
  const sendOn = (client) => (...words) => retried(() => client.sendCommand(words));
  const subscribe = (channel, listener) => subscriber.subscribe(channel, listener);
  work({ send: sendOn(producer), wait: sendOn(worker), subscribe }, 'node-redis');
});
