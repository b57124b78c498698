"""Reads counters through the cache of redis-py, as cache.js does: see stable_url.rs."""
import sys
import time

import redis
from redis.cache import CacheConfig

url, ca = sys.argv[1:]
client = redis.Redis.from_url(url, ssl_ca_certs=ca, protocol=3, cache_config=CacheConfig())
while True:
    try:
        print("sum", sum(int(client.get(f"counter:{index}")) for index in range(10)), flush=True)
    except redis.RedisError as error:
        print(f"error {type(error).__name__}: {error}".replace("\n", " "), flush=True)
    time.sleep(0.005)
