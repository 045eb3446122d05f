"""librdkafka, by way of confluent-kafka, behind the line protocol."""
import sys
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

import lines

bootstrap = {"bootstrap.servers": sys.argv[1]}
RECORDS_PER_TRANSACTION = 10


def produce(topic, codec, records, options):
    config = dict(bootstrap, **{"compression.type": codec, "linger.ms": 5, "acks": options.get("acks", "all")})
    if "idempotent" in options:
        config["enable.idempotence"] = options["idempotent"] == "true"
    producer, failed = Producer(config), []
    for r in records:
        more = {} if r.timestamp is None else {"timestamp": r.timestamp}
        producer.produce(topic, value=r.value, key=r.key, headers=r.headers, partition=r.partition,
                         on_delivery=lambda err, _: err and failed.append(err), **more)
    if producer.flush(60) > 0 or failed:
        raise RuntimeError("not delivered: %s" % failed)


def open_consumer(group, **more):
    return Consumer(dict(bootstrap, **{"group.id": group or "none", "enable.auto.commit": False,
                                       "auto.offset.reset": "earliest", "fetch.wait.max.ms": 100, **more}))


def consume(group, topics, count, timeout, options):
    more = {"group.protocol": options["protocol"]} if "protocol" in options else {}
    if "fetch" in options:
        more["fetch.wait.max.ms"] = 500  # the default
    consumer = open_consumer(group, **more)
    try:
        if group is None:
            known = consumer.list_topics(timeout=timeout).topics
            consumer.assign([TopicPartition(t, p, OFFSET_BEGINNING) for t in topics for p in known[t].partitions])
        else:
            consumer.subscribe(topics)
        deadline, seen = time.time() + timeout, 0
        while seen < count:
            if time.time() > deadline:
                raise RuntimeError("read %d of %d records within %s s" % (seen, count, timeout))
            for r in consumer.consume(count - seen, 0.2):
                if r.error():
                    raise RuntimeError(r.error())
                lines.put(r.topic(), r.partition(), r.offset(), r.timestamp()[1], r.key(), r.value(), r.headers() or ())
                seen += 1
        if group is not None:
            consumer.commit(asynchronous=False)
    finally:
        consumer.close()


def create(topic, partitions):
    admin = AdminClient(bootstrap)  # has to live until the response
    for future in admin.create_topics([NewTopic(topic, partitions, 1)]).values():
        future.result()


def transform(group, source, target, count, timeout):
    producer = Producer(dict(bootstrap, **{"transactional.id": group, "linger.ms": 5}))
    consumer = open_consumer(group, **{"isolation.level": "read_committed"})
    try:
        producer.init_transactions(timeout)
        consumer.subscribe([source])
        deadline, done, transaction = time.time() + timeout, 0, 1
        while done < count:
            if time.time() > deadline:
                raise RuntimeError("read %d of %d records within %s s" % (done, count, timeout))
            records = consumer.consume(RECORDS_PER_TRANSACTION, 0.2)
            for r in records:
                if r.error():
                    raise RuntimeError(r.error())
            if not records:
                continue
            first = {}
            producer.begin_transaction()
            for r in records:
                first.setdefault(r.partition(), r.offset())
                producer.produce(target, value=r.value(), key=r.key(), partition=r.partition())
            producer.send_offsets_to_transaction(consumer.position(consumer.assignment()), consumer.consumer_group_metadata())
            if transaction % 3 == 0:
                producer.flush()
                producer.abort_transaction()
                for partition, offset in first.items():
                    consumer.seek(TopicPartition(source, partition, offset))
            else:
                producer.commit_transaction()
                done += len(records)
            transaction += 1
    finally:
        consumer.close()


def write(app):
    producer = Producer(bootstrap)

    def send(value):
        errors = []
        producer.produce(app.topic, value, on_delivery=lambda error, _: errors.append(error))
        producer.flush()
        if errors[0]:
            raise RuntimeError(errors[0])

    app.write(send)


def stray(app):
    producer = Producer(bootstrap)

    def send(value):
        if int(value) % 25 == 1:
            producer.produce("%s.missing.%d" % (app.topic, int(value)), value)
        errors = []
        producer.produce(app.topic, value, on_delivery=lambda error, _: errors.append(error))
        while not errors:  # flush would wait for the missing topic too
            producer.poll(0.1)
        if errors[0]:
            raise RuntimeError(errors[0])

    app.write(send)


def follow(app, begin, **more):
    consumer = Consumer(dict(bootstrap, **{"group.id": app.name}, **more))
    begin(consumer)
    while True:
        r = consumer.poll()
        if not r.error():
            app.report("ok", r.offset())
        elif r.error().code() == KafkaError._PARTITION_EOF:
            return
        elif r.error().fatal():
            raise RuntimeError(r.error())
        else:
            app.report("failed", r.error())


def subscribe(app):
    follow(app, lambda c: c.subscribe([app.topic]))


def assign(app):
    follow(app, lambda c: c.assign([TopicPartition(app.topic, 0)]))


def scan(app):
    follow(app, lambda c: c.assign([TopicPartition(app.topic, 0, OFFSET_BEGINNING)]), **{"enable.partition.eof": True, "enable.auto.commit": False})


lines.serve(produce, consume, create, transform, applications=[write, stray, subscribe, assign, scan])
