// Runs producers, a worker and a subscriber for ever, and prints each result or error on a line. It never sends a command again by itself.
const report = (error) => console.log(`error ${error.name}: ${error.message}`.replaceAll('\n', ' '));

async function repeat(step, pauseMillis = 5) {
  for (;;) {
    await step().catch(report);
    await new Promise((done) => setTimeout(done, pauseMillis));
  }
}

// `send` and `wait` send a command, on two connections. `subscribe` takes a channel and a listener.
module.exports = ({ send, wait, subscribe }, name) => {
  const produce = async () => {
    const value = await send('INCR', 'counter');
    console.log(`value ${value}`);
    await send('RPUSH', `jobs:${name}`, `${value}`);
    await send('PUBLISH', name, `${value}`);
  };
  repeat(produce);
  repeat(produce);
  repeat(async () => {
    // Without a pause, so that the worker keeps up and is mostly blocked.
    for (let job; (job = await wait('BRPOP', `jobs:${name}`, '2')); ) console.log(`job ${job[1]}`);
  });
  subscribe(name, (value) => console.log(`message ${value}`)).catch(report);
};
Object.assign(module.exports, { repeat, report });
