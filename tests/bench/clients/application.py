"""The load of an application with librdkafka. runClientProgram in application_clients.go has the arguments and the output."""
import os
import sys
import threading
import time

from confluent_kafka import Consumer, Producer

address, topic, codec = sys.argv[1:4]
rate, producers, groups, linger_ms, warm_ms, measure_ms = map(int, sys.argv[4:])
events = sys.stdin.buffer.read().split(b"\n")
measuring = False
acknowledged = 0
latencies = []


def consume(group):
    consumer = Consumer({"bootstrap.servers": address, "group.id": f"{topic}-{group}"})
    consumer.subscribe([topic])
    while True:
        record = consumer.poll(1)
        if record is None:
            continue
        records = [record, *consumer.consume(1000, 0)]
        if measuring:
            now = time.time_ns()
            latencies.extend([now - int.from_bytes(r.key(), "big") for r in records if r.key()])


def count(error, _):
    global acknowledged
    acknowledged += measuring and error is None


def produce():
    config = {"bootstrap.servers": address, "compression.type": codec, "linger.ms": linger_ms, "enable.idempotence": True, "on_delivery": count}
    clients = [Producer(config) for _ in range(producers)]
    for client in clients:
        client.list_topics(topic)
    began = time.monotonic()
    sent = 0
    while True:
        while sent < (time.monotonic() - began) * rate:
            try:
                clients[sent % producers].produce(topic, events[sent * 7 % len(events)], time.time_ns().to_bytes(8, "big"))
            except BufferError:
                break
            sent += 1
            if sent % 1000 == 0:
                break
        for client in clients:
            client.poll(0)
        time.sleep(0.001)


for i in range(groups):
    threading.Thread(target=consume, args=(i,)).start()
threading.Thread(target=produce).start()
time.sleep(warm_ms / 1000)
print("begin", flush=True)
measuring = True
time.sleep(measure_ms / 1000)
measuring = False
ordered = sorted(latencies) or [0]
print(acknowledged, len(latencies), ordered[len(ordered) // 2], ordered[len(ordered) * 99 // 100], flush=True)
os._exit(0)
