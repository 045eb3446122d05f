"""aiokafka behind the line protocol. Apart from its applications it only consumes, and without a group."""
import asyncio
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition

import lines


async def read(topics, count):
    async with AIOKafkaConsumer(*topics, bootstrap_servers=sys.argv[1], auto_offset_reset="earliest") as consumer:
        for _ in range(count):
            r = await consumer.getone()
            lines.put(r.topic, r.partition, r.offset, r.timestamp, r.key, r.value, r.headers)


def consume(group, topics, count, timeout, options):
    asyncio.run(asyncio.wait_for(read(topics, count), timeout))


def write(app):
    async def main():
        loop = asyncio.get_running_loop()
        async with AIOKafkaProducer(bootstrap_servers=app.servers) as producer:
            await asyncio.to_thread(app.write, lambda value: asyncio.run_coroutine_threadsafe(producer.send_and_wait(app.topic, value), loop).result())

    asyncio.run(main())


async def follow(app, *topics, group=None):
    """Without topics it assigns the partition, and without a group it reads from the beginning to the end."""
    partition, end = TopicPartition(app.topic, 0), None
    async with AIOKafkaConsumer(*topics, bootstrap_servers=app.servers, group_id=group) as consumer:
        if not topics:
            consumer.assign([partition])
        if group is None:
            consumer.seek(partition, 0)
            end = (await consumer.end_offsets([partition]))[partition]
        async for r in consumer:
            app.report("ok", r.offset)
            if r.offset + 1 == end:
                return


def subscribe(app):
    asyncio.run(follow(app, app.topic, group=app.name))


def assign(app):
    asyncio.run(follow(app, group=app.name))


def scan(app):
    asyncio.run(follow(app))


lines.serve(None, consume, None, applications=[write, subscribe, assign, scan])
