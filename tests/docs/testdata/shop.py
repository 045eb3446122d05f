# shop.py SETTINGS writes the time to the topic orders 20 times a second, and reads those times from the topic archived.
import signal, sys, time
from confluent_kafka import Consumer, Producer

settings = dict(line.rstrip("\n").split("=", 1) for line in open(sys.argv[1]))
producer = Producer(settings)
consumer = Consumer({**settings, "group.id": "shop", "auto.offset.reset": "earliest"})
consumer.subscribe(["archived"])
stopping = []
signal.signal(signal.SIGTERM, lambda *_: stopping.append(True))


def now():
    return str(time.time_ns() // 1_000_000)


def delivered(error, record):
    print("FAILED" if error else "sent", record.value().decode(), error or now(), flush=True)


while not stopping:
    sent = now()
    producer.produce("orders", key=sent, value=sent, on_delivery=delivered)
    producer.poll(0)
    time.sleep(0.05)
    for record in consumer.consume(1000, 0):
        if record.error():
            print("FAILED", record.error(), flush=True)
        else:
            print("archived", record.value().decode(), record.timestamp()[1])  # when Connect's source has read it
            print("got", record.value().decode(), now(), flush=True)
producer.flush()
consumer.close()
