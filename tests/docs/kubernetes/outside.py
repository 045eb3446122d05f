"""Writes and reads as the user shop until its input ends. It fails if a record is rejected or lost. Outside.java does the same."""
import pathlib
import sys
import threading
import time

from confluent_kafka import Consumer, Producer

settings = {
    "bootstrap.servers": sys.argv[1],
    "security.protocol": "SASL_SSL",
    "ssl.ca.location": "ca.crt",
    "sasl.mechanism": "SCRAM-SHA-512",
    "sasl.username": "shop",
    "sasl.password": pathlib.Path("password").read_text(),
    "log_level": 2,  # each restart of a broker would be logged
}
producer = Producer({**settings, "enable.idempotence": True})
consumer = Consumer({**settings, "group.id": "shop.librdkafka", "auto.offset.reset": "earliest"})
consumer.subscribe(["shop.orders"])
acknowledged, read, rejected = set(), set(), []


def delivered(error, record):
    if error:
        rejected.append(error)
    else:
        acknowledged.add(record.value())


def consume(seconds):
    read.update(record.value() for record in consumer.consume(1000, seconds) if not record.error())


producer.produce("shop.orders", "librdkafka-first", on_delivery=delivered)
producer.flush(60)
if not acknowledged:
    sys.exit(f"librdkafka cannot write: {rejected}")
print("writing", flush=True)
reader = threading.Thread(target=sys.stdin.read)
reader.start()
n = 0
while reader.is_alive():
    n += 1
    producer.produce("shop.orders", f"librdkafka-{n}", f"{n}", on_delivery=delivered)
    producer.poll(0)
    consume(0)
    time.sleep(0.05)
producer.flush()
for _ in range(120):
    if acknowledged <= read:
        break
    consume(1)
consumer.close()
lost = acknowledged - read
print(f"librdkafka: {len(acknowledged)} acknowledged, {len(rejected)} rejected, {len(lost)} lost", *rejected[:1])
sys.exit(1 if rejected or lost else 0)
