"""Writes in a loop with redis-py, as an application does, and prints the time of each acknowledged write.

Arguments: prefix of the keys, number of elements per key, file of the CA certificate, HOST:PORT of all replicas.
The environment variable PASSWORD contains the password.
Prints `written NANOSECONDS LENGTH` with the time of CLOCK_MONOTONIC, or `failed ERROR`, for each write. redis_py.rs parses the output.
Keys and values are those of the ledger in ops/probe.
"""

import os
import sys
import time

from redis.backoff import ExponentialBackoff
from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisError
from redis.retry import Retry

WRITE_INTERVAL = 0.003

name, elements_per_key, ca_file, *replicas = sys.argv[1:]
nodes = [ClusterNode(host, int(port)) for host, port in (replica.rsplit(":", 1) for replica in replicas)]
client = RedisCluster(
    startup_nodes=nodes,
    password=os.environ["PASSWORD"],
    ssl=True,
    ssl_ca_certs=ca_file,
    socket_connect_timeout=0.5,
    # Longer than a new primary holds replies until the previous lease has expired.
    socket_timeout=10,
    # With the defaults, the client looks for the new primary only once a second.
    retry=Retry(ExponentialBackoff(base=0.01, cap=0.1), 60),
    topology_refresh_min_interval=0.05,
)
element = 0
while True:
    try:
        length = client.append(f"{name} {element // int(elements_per_key)}", f"{element:08},")
        print("written", time.monotonic_ns(), length, flush=True)
    except RedisError as error:
        print("failed", type(error).__name__, flush=True)
    element += 1
    time.sleep(WRITE_INTERVAL)
