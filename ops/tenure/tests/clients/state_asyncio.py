"""Like state.py, with the asyncio client of redis-py, which has the same name and other code. It has no cache, and so tracks no keys."""
import asyncio
import sys

import redis.asyncio as redis

url, ca, name = sys.argv[1:]
client = redis.from_url(url.removesuffix("/0") + "/1", ssl_ca_certs=ca, client_name=name, decode_responses=True)
subscriber = client.pubsub(ignore_subscribe_messages=True)


async def repeat(step):
    while True:
        try:
            await step()
        except redis.RedisError as error:
            print(f"error {step.__name__}: {error}", flush=True)
        await asyncio.sleep(0.05)


async def write():
    await client.sadd("writers", f"1 {name}")
    print(f"wrote as {await client.client_getname()}\ncached {await client.get('cached')}", flush=True)


async def listen():
    async for message in subscriber.listen():
        print(f"heard {message['channel']} {message['data']}", flush=True)


async def subscribe():
    while step := (await asyncio.to_thread(sys.stdin.readline)).strip():
        await subscriber.subscribe(f"channel:{step}")
        await subscriber.psubscribe(f"pattern:{step}*")
        await subscriber.ssubscribe(f"shard:{step}")
    sys.exit()


async def main():
    await asyncio.gather(repeat(write), repeat(listen), subscribe())


asyncio.run(main())
