"""Large transactions, pipelines and scripts of redis-py: see stable_url.rs.

The arguments are the URL, the CA, and a number of small commands, which scales all sizes. Fails at the first wrong reply.
Leaves that many keys.
"""
import sys
import time

import redis

url, ca, count = sys.argv[1], sys.argv[2], int(sys.argv[3])
# A script that changes a million keys takes about the 5 s of the default.
client = redis.Redis.from_url(url, ssl_ca_certs=ca, socket_timeout=60)
request_bytes_max = int(client.config_get("proto-max-bulk-len")["proto-max-bulk-len"])
# Fewer commands get longer names, so that each script and transaction still fills several records of the log.
padding = "-" * (1_000_000 // count - 1)


def case(run):
    began = time.monotonic()
    run()
    print(f"{run.__name__}: {time.monotonic() - began:.1f} s", flush=True)


def fill(keys):
    client.eval("for i = 1, ARGV[1] do redis.call('set', 'session:' .. i .. ARGV[2], i) end", 0, keys, padding)


@case
def transaction_with_a_result_as_celery_stores_it():
    result = b"r" * (min(request_bytes_max, request_bytes_max * count // 200_000) - 100)
    assert client.pipeline().setex("task", 600, result).publish("task", result).execute() == [True, 0]
    assert client.getdel("task") == result


@case
def pipeline_that_is_sent_before_any_reply_is_read():
    key, pipeline = "k" * 500, client.pipeline(transaction=False)
    client.set(key, b"v" * 500)
    # More than the sockets on the way can buffer.
    reads = max(count // 10, 60_000)
    for _ in range(reads):
        pipeline.get(key)
    assert pipeline.delete(key).execute() == [b"v" * 500] * reads + [1]


@case
def script_that_trims_a_sorted_set():
    client.eval("for i = 1, ARGV[1] do redis.call('zadd', 'log', i, 'request:' .. i .. ARGV[2]) end", 0, count, padding)
    assert client.eval("return redis.call('zremrangebyscore', 'log', 2, '+inf')", 0) == count - 1
    client.delete("log")


@case
def script_that_deletes_by_pattern():
    fill(count * 3 // 2)
    delete = """local keys = redis.call('keys', 'session:*')
        for i = 1, #keys, 5000 do redis.call('del', unpack(keys, i, math.min(i + 4999, #keys))) end
        return #keys"""
    assert client.eval(delete, 0) == count * 3 // 2


@case
def request_that_deletes_by_pattern():
    fill(count * 3 // 2)
    assert client.delete(*client.keys("session:*")) == count * 3 // 2


@case
def transaction_of_small_commands():
    transaction = client.pipeline()
    for number in range(count):
        transaction.set(f"user:{number}:profile{padding}", b"v" * 32, ex=3600)
    assert transaction.execute() == [True] * count
