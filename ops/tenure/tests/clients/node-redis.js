// Works with node-redis: see stable_url.rs. Everything but the address and the CA is the library's default.
const { readFileSync } = require('fs');
const { createClient } = require('redis');
const work = require('./work');
const [url, ca] = process.argv.slice(2);
const connect = (onError) => createClient({ url, socket: { ca: readFileSync(ca) } }).on('error', onError).connect();
// A subscriber is closed, which node-redis reports before it subscribes again. After MOVING it would stay without its subscriptions.
Promise.all([work.report, work.report, () => {}].map(connect)).then(([producer, worker, subscriber]) => {
  const subscribe = (channel, listener) => subscriber.subscribe(channel, listener);
  work({ send: (...words) => producer.sendCommand(words), wait: (...words) => worker.sendCommand(words), subscribe }, 'node-redis');
});
