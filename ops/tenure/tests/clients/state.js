// Uses databases, a name, subscriptions and a cache with node-redis or ioredis, and prints what it sees of them: see client_state.rs.
const { readFileSync } = require('fs');
const { createInterface } = require('readline');
const { repeat, report } = require('./work');
const [url, file, name] = process.argv.slice(2);
const ca = readFileSync(file);
const heard = (channel, text) => console.log(`heard ${channel} ${text}`);

// Each returns functions that connect a writer, subscribe, and read through a cache.
const libraries = {
  async 'node-redis'() {
    const connect = (more) => require('redis').createClient({ url, name, socket: { ca }, ...more }).on('error', report).connect();
    const [subscriber, cache] = [await connect(), await connect({ RESP: 3, clientSideCache: {} })];
    await cache.select(1);
    return {
      async writer() {
        const client = await connect();
        return { select: (database) => client.select(database), send: (...words) => client.sendCommand(words) };
      },
      subscribe: (command, channel) => subscriber[command](channel, (text, channel) => heard(channel, text)),
      read: (key) => cache.get(key),
    };
  },
  async ioredis() {
    const connect = () => new (require('ioredis'))(url, { connectionName: name, tls: { ca } }).on('error', report);
    const subscriber = connect().on('message', heard).on('smessage', heard).on('pmessage', (_, channel, text) => heard(channel, text));
    // ioredis has no cache. An application turns tracking on whenever a connection is ready. Of several, some are forwarded.
    const trackers = Array.from({ length: 6 }, () => connect());
    trackers.forEach((tracker) => tracker.on('ready', () => tracker.client('TRACKING', 'ON').catch(report)));
    const allTrack = async () => !(await Promise.all(trackers.map((tracker) => tracker.client('GETREDIR')))).includes(-1);
    await trackers[0].select(1);
    return {
      async writer() {
        const client = connect();
        return { select: (database) => client.select(database), send: (...words) => client.call(...words) };
      },
      subscribe: (command, channel) => subscriber[command.toLowerCase()](channel),
      read: async (key) => ((await allTrack()) ? trackers[0].get(key) : 'untracked'),
    };
  },
};

libraries[name]().then(async ({ writer, subscribe, read }) => {
  // One selects its database right after connecting, and the other one selects another at each step.
  const [early, late] = [await writer(), await writer()];
  await early.select(1);
  let [selected, step] = [0, 0];
  repeat(async () => {
    if (selected < step) await late.select(selected + 1).then(() => selected++);
    await early.send('SADD', 'writers', `1 ${name}`);
    await late.send('SADD', 'writers', `${selected} ${name}`);
    console.log(`wrote as ${await late.send('CLIENT', 'GETNAME')}`);
  }, 50);
  repeat(async () => console.log(`cached ${await read('cached')}`), 50);
  for await (step of createInterface({ input: process.stdin })) {
    await subscribe('SUBSCRIBE', `channel:${step}`);
    await subscribe('PSUBSCRIBE', `pattern:${step}*`);
    await subscribe('SSUBSCRIBE', `shard:${step}`);
  }
  process.exit();
});
