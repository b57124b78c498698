"""Uses a database, a name, subscriptions and a cache with redis-py, and prints what it sees of them: see client_state.rs.

The database and the name are options: a pool forgets select() and client_setname() with any server.
"""
import os
import queue
import sys
import threading
import time

import redis
from redis.cache import CacheConfig

url, ca, name = sys.argv[1:]
assert name == f"redis-py-{redis.__version__}", redis.__version__
url, options = url.removesuffix("/0") + "/1", {"ssl_ca_certs": ca, "client_name": name, "decode_responses": True}
client = redis.Redis.from_url(url, **options)
cache = redis.Redis.from_url(url, **options, protocol=3, cache_config=CacheConfig())
subscriber, steps = client.pubsub(ignore_subscribe_messages=True), queue.SimpleQueue()


def say(line):
    os.write(1, (line.replace("\n", " ") + "\n").encode())


def repeat(step):
    while True:
        try:
            step()
        except redis.RedisError as error:
            say(f"error {step.__name__}: {error}")
        time.sleep(0.05)


def write():
    client.sadd("writers", f"1 {name}")
    say(f"wrote as {client.client_getname()}")


def read():
    say(f"cached {cache.get('cached')}")


def listen():
    if not steps.empty():
        step = steps.get()
        subscriber.subscribe(f"channel:{step}")
        subscriber.psubscribe(f"pattern:{step}*")
        subscriber.ssubscribe(f"shard:{step}")
    while message := subscriber.get_message():
        say(f"heard {message['channel']} {message['data']}")


for step in [write, read, listen]:
    threading.Thread(target=repeat, args=[step], daemon=True).start()
for line in sys.stdin:
    steps.put(line.strip())
