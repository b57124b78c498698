"""Writes and reads registers with the cluster client of redis-py: see resharding.rs. Everything but the address and the CA is the default."""
import os
import random
import sys
import threading
import time

import redis

url, ca = sys.argv[1:]
client = redis.RedisCluster.from_url(url, ssl_ca_certs=ca)


def call(worker, verb, key, value, send):
    called = time.monotonic_ns()
    try:
        answer = send()
        outcome = f"ok {value or int(answer or 0)}"
    except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
        outcome = f"error {value} {type(error).__name__}: {error}".replace("\n", " ")
    os.write(1, f"{worker} {verb} {key} {called} {time.monotonic_ns()} {outcome}\n".encode())


def work(worker):
    for value in range(1, sys.maxsize):
        own, other = 4 * worker + value % 4, random.randrange(32)
        call(worker, "write", own, value, lambda: client.set(f"register:{own}", value))
        call(worker, "read", other, 0, lambda: client.get(f"register:{other}"))
        time.sleep(0.01)


for number in range(4):
    threading.Thread(target=work, args=[number]).start()
