// Works with ioredis: see stable_url.rs. Everything but the address and the CA is the library's default.
const { readFileSync } = require('fs');
const Redis = require('ioredis');
const work = require('./work');
const [url, ca] = process.argv.slice(2);
const connect = () => new Redis(url, { tls: { ca: readFileSync(ca) } }).on('error', work.report);
const [producer, worker, subscriber] = [connect(), connect(), connect()];
const subscribe = (channel, listener) => subscriber.on('message', (_, text) => listener(text)).subscribe(channel);
work({ send: (...words) => producer.call(...words), wait: (...words) => worker.call(...words), subscribe }, 'ioredis');
