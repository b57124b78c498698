"""Uses the cluster client of redis-py once for each line of its input: see resharding.rs. It forgets the URL once it knows the nodes."""
import sys

import redis

url, ca = sys.argv[1:]
client = redis.RedisCluster.from_url(url, ssl_ca_certs=ca)
for _ in sys.stdin:
    # As in Redis Cluster, only a redirection tells it of an added shard. These keys are in both halves of the slots.
    client.get("a"), client.get("b")
    print(client.incr("idle"), client.dbsize(target_nodes="primaries"), len(list(client.scan_iter(count=1000))), flush=True)
