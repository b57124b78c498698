// Reads counters through the cache of node-redis for ever, and prints each sum or error on a line: see stable_url.rs.
const { readFileSync } = require('fs');
const { createClient } = require('redis');
const { repeat, report } = require('./work');
const [url, ca] = process.argv.slice(2);
createClient({ url, socket: { ca: readFileSync(ca) }, RESP: 3, clientSideCache: {} }).on('error', report).connect().then((client) =>
  repeat(async () => {
    const values = await Promise.all(Array.from({ length: 10 }, (_, index) => client.get(`counter:${index}`)));
    console.log(`sum ${values.reduce((sum, value) => sum + Number(value), 0)}`);
  }),
);
