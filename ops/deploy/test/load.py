"""Clients that write all the time, each with its line from start/connect.md, and the check of every acknowledged write."""

import os
import re
import subprocess
import sys
import time

import redis

from machines import DOCS, WORK, say, until

# Each prints "TIME NUMBER" for an acknowledged write, and "TIME ! ERROR" for one that has failed.
PYTHON = """
import itertools, sys, time, redis
from redis.retry import Retry
from redis.backoff import ExponentialBackoff
url, prefix = sys.argv[1:]
client = LINE
for number in itertools.count():
    try:
        client.set(f"{prefix}:{number}", number)
        print(time.time(), number, flush=True)
    except redis.RedisError as error:
        print(time.time(), "!", repr(error), flush=True)
    time.sleep(0.02)
"""
NODE = """
const fs = require('fs'), Redis = require('ioredis'), { createClient, SocketClosedUnexpectedlyError } = require('redis');
const [url, prefix] = process.argv.slice(1);
(async () => {
  const client = LINE;
  await (client instanceof Redis ? client.on('error', () => {}) : client.connect());
  for (let number = 0; ; number++) {
    // As connect.md says, an application repeats what node-redis fails when a planned change closes its connection.
    const set = () => client.set(`${prefix}:${number}`, `${number}`);
    const written = set().catch((error) => (error instanceof SocketClosedUnexpectedlyError ? set() : Promise.reject(error)));
    const outcome = await written.then(() => number, (error) => `! ${error}`);
    console.log(Date.now() / 1000, outcome);
    await new Promise((resume) => setTimeout(resume, 20));
  }
})();
"""
CLIENTS = {
    "redis-py": ("Python, redis-py", [sys.executable, "-c"], PYTHON),
    "ioredis": ("Node.js, ioredis", ["node", "-e"], NODE),
    "node-redis": ("Node.js, node-redis", ["node", "-e"], NODE),
}


class Load:
    def __init__(self, url, ca_pem):
        self.url, self.prefix, self.processes = url, f"load{time.time_ns()}", []
        (WORK / "ca.pem").write_text(ca_pem)
        variables = {**os.environ, "NODE_PATH": os.environ["CLIENTS"] + "/node_modules"}
        for name, (row, program, code) in CLIENTS.items():
            line = re.search(rf"\| {row} \| `(.*)` \|", (DOCS / "start/connect.md").read_text())[1]
            command = [*program, code.replace("LINE", line), url, f"{self.prefix}:{name}"]
            output, errors = open(WORK / f"{name}.out", "w"), open(WORK / f"{name}.err", "w")
            self.processes.append(subprocess.Popen(command, cwd=WORK, env=variables, stdout=output, stderr=errors))
        self.wait_for_writes()

    def lines(self, name, since=0):
        lines = [line.split(" ", 1) for line in (WORK / f"{name}.out").read_text().split("\n")[:-1]]
        return [(float(at), outcome) for at, outcome in lines if float(at) >= since]

    def wait_for_writes(self):
        """Waits until each client has had 50 more writes acknowledged."""
        now = time.time()
        for name in CLIENTS:
            until(f"{name} writes", lambda: sum(outcome.isdigit() for _, outcome in self.lines(name, now)) >= 50)

    def during(self, what, action):
        """Does something. Returns the longest time without an acknowledged write for each client, in seconds, and all errors."""
        began = time.time()
        action()
        self.wait_for_writes()
        gaps, errors = {}, []
        for name in CLIENTS:
            times = [began] + [at for at, outcome in self.lines(name, began) if outcome.isdigit()]
            gaps[name] = round(max(later - earlier for earlier, later in zip(times, times[1:])), 1)
            errors += [f"{name} {outcome}" for _, outcome in self.lines(name, began) if not outcome.isdigit()]
        say(f"{what}: longest gaps in seconds {gaps}, {len(errors)} errors {sorted(set(errors))[:3] or ''}")
        return gaps, errors

    def client(self):
        return redis.Redis.from_url(self.url, ssl_ca_certs=str(WORK / "ca.pem"), decode_responses=True)

    def check(self):
        """Stops the clients, and reads every acknowledged write."""
        for process in self.processes:
            process.kill()
            process.wait()
        client, count = self.client(), 0
        for name in CLIENTS:
            numbers = [outcome for _, outcome in self.lines(name) if outcome.isdigit()]
            assert client.mget([f"{self.prefix}:{name}:{number}" for number in numbers]) == numbers, f"writes of {name} are lost"
            count += len(numbers)
        say(f"all {count} acknowledged writes are there")
