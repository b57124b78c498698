"""Works with redis-py, as work.js does: see stable_url.rs. Everything but the address and the CA is the library's default."""
import os
import sys
import threading
import time

import redis

url, ca = sys.argv[1:]
client = redis.Redis.from_url(url, ssl_ca_certs=ca, decode_responses=True)
subscriber = client.pubsub(ignore_subscribe_messages=True)
subscriber.subscribe("redis-py")


def say(line):
    os.write(1, (line.replace("\n", " ") + "\n").encode())


def repeat(step):
    while True:
        try:
            step()
        except redis.RedisError as error:
            say(f"error {type(error).__name__}: {error}")
        time.sleep(0.005)


def produce():
    value = client.incr("counter")
    say(f"value {value}")
    client.rpush("jobs:redis-py", value)
    client.publish("redis-py", value)


def work():
    while job := client.brpop("jobs:redis-py", 2):
        say(f"job {job[1]}")


def listen():
    for message in subscriber.listen():
        say(f"message {message['data']}")


for step in [produce, produce, work, listen]:
    threading.Thread(target=repeat, args=[step]).start()
threading.Event().wait()
