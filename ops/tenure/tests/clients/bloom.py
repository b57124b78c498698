"""The calls of redis-py's bf(), with the replies that Redis documents: see built_in_plugins.rs.

The arguments are the URL and the CA. Fails at the first wrong reply.
"""
import sys

import redis

url, ca = sys.argv[1:3]


def error_of(call, *arguments, **options):
    try:
        call(*arguments, **options)
    except redis.ResponseError as error:
        return str(error)


def batches(prefix, count):
    """Small batches, because the node is not optimized."""
    return ([f"{prefix}:{number}" for number in range(first, first + 20)] for first in range(0, count, 20))


for protocol in (2, 3):
    client = redis.Redis.from_url(url, ssl_ca_certs=ca, protocol=protocol, decode_responses=True)
    bf = client.bf()
    client.flushall()

    def info(key):
        words = client.execute_command("BF.INFO", key)
        return list(words.values()) if isinstance(words, dict) else [
            words.capacity, words.size, words.filterNum, words.insertedNum, words.expansionRate]

    assert bf.reserve("a", 0.01, 1000) is True
    assert error_of(bf.create, "a", 0.01, 1000) == "item exists"
    assert [bf.add("a", "x"), bf.add("a", "x"), bf.exists("a", "x"), bf.exists("a", "y")] == [1, 0, 1, 0]
    assert type(bf.add("a", "x")) is (bool if protocol == 3 else int)
    assert bf.madd("a", "x", "y", "y", b"\xff", "") == [0, 1, 0, 1, 1]
    assert bf.mexists("a", "y", "z", b"\xff") == [1, 0, 1]
    assert bf.card("a") == 4 and bf.info("a")
    capacity, size, *rest = info("a")
    assert [capacity, rest] == [1000, [1, 4, 2]] and 1200 < size < 2000

    assert [bf.exists("none", "x"), bf.mexists("none", "x", "y"), bf.card("none")] == [0, [0, 0], 0]
    assert error_of(bf.info, "none") == error_of(bf.insert, "none", ["x"], noCreate=True) == "not found"
    assert bf.add("default", "x") == 1 and info("default")[0] == 100
    assert bf.insert("b", ["ITEMS", "x", "y"], capacity=2, error=0.001, expansion=4) == [1, 1, 1]
    assert info("b")[0] == 2 + 8 and info("b")[2:] == [2, 3, 4]

    assert bf.reserve("fixed", 0.001, 2, noScale=True) and info("fixed")[4] is None
    *added, full = bf.madd("fixed", "x", "y", "z", "more")
    assert added == [1, 1] and str(full) == error_of(bf.add, "fixed", "z") == "non scaling filter is full"
    assert bf.card("fixed") == 2

    client.set("string", "x"), client.hset("hash", "field", "x"), client.hset("forged", "bloom", bytes(48))
    for key in ("string", "hash", "forged"):
        assert error_of(bf.add, key, "x").startswith("WRONGTYPE") and error_of(bf.card, key).startswith("WRONGTYPE")
    for rate, capacity in ((0, 1), (1, 1), (0.1, 0), (0.1, -1), (0.1, 2**40)):
        assert error_of(bf.reserve, "invalid", rate, capacity)

for rate, capacity, options in ((0.05, 2000, {"noScale": True}), (0.01, 2000, {}), (0.01, 100, {}), (0.1, 100, {"expansion": 1})):
    key = f"{rate} {capacity} {options}"
    bf.reserve(key, rate, capacity, **options)
    for items in batches("added", 2000):
        bf.madd(key, *items)
    assert all(all(bf.mexists(key, *items)) for items in batches("added", 2000))
    probes = int(200 / rate)
    measured = sum(sum(bf.mexists(key, *items)) for items in batches("other", probes)) / probes
    print(f"{key}: {measured}")
    assert rate / 10 < measured <= rate
