"""Uses the cluster client of redis-py once for each line of its input: see resharding.rs. It forgets the URL once it knows the nodes."""
import sys

import redis

url, ca = sys.argv[1:]
client = redis.RedisCluster.from_url(url, ssl_ca_certs=ca)
for _ in sys.stdin:
    print(client.incr("idle"), client.dbsize(target_nodes="primaries"), len(list(client.scan_iter(count=1000))), flush=True)
