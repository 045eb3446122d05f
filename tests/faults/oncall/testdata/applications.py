"""applications.py ADDRESSES USER PASSWORD runs the clients that doc.go describes, with librdkafka."""
import itertools
import logging
import os
import sys
import threading
import time
import traceback

from confluent_kafka import AcknowledgeType, Consumer, KafkaException, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient


class Client:
    def __init__(self, client_id, topic, group, protocol, *settings):
        self.overrides = dict(setting.split("=") for setting in settings)
        self.topic, self.group, self.protocol = topic, group, protocol
        self.stopped = threading.Event()
        self.settings = {"bootstrap.servers": sys.argv[1], "client.id": client_id, "security.protocol": "SASL_PLAINTEXT",
                         "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": sys.argv[2], "sasl.password": sys.argv[3], "log_level": 0}

    def produce(self, pause=2, size=100, more={}, fields=lambda: {}):
        producer = Producer(self.settings | more | self.overrides)
        while not self.stopped.wait(pause):
            producer.produce(self.topic, b"x" * size, **fields())
            producer.poll(0)

    def backfill(self):
        """Writes records with their original times, six days ago."""
        self.produce(pause=0.5, fields=lambda: {"timestamp": int((time.time() - 6 * 86400) * 1000)})

    def seconds(self):
        self.produce(pause=0.5, fields=lambda: {"timestamp": int(time.time())})

    def hot(self):
        self.produce(pause=1 / 12, fields=lambda: {"key": "star"})

    def spread(self):
        keys = itertools.count()
        self.produce(pause=1 / 12, fields=lambda: {"key": str(next(keys))})

    def call(self, pause=10):
        """Creates a producer for each of its rare calls."""
        while True:
            producer = Producer(self.settings)
            producer.produce(self.topic, b"x")
            producer.flush()
            del producer
            if self.stopped.wait(pause):
                return

    def rare(self):
        self.call(pause=540)

    def probe(self):
        """Checks the cluster's health by its metadata, on a new connection each time."""
        while not self.stopped.wait(10):
            try:
                AdminClient(self.settings).list_topics(timeout=10)
            except KafkaException:
                pass  # a broker restarts

    def flood(self):
        self.produce(pause=0.1, size=100_000)

    def oversized(self):
        self.produce(pause=10, size=1_100_000, more={"message.max.bytes": 2_000_000})

    def password(self):
        self.produce(more={"sasl.password": "outdated"})

    def reconnect(self):
        self.call(pause=0.2)

    def transact(self, pause=2, timeout_ms=60_000, commits=True):
        producer = Producer(self.settings | {"transactional.id": self.group, "transaction.timeout.ms": timeout_ms})
        producer.init_transactions()
        while not self.stopped.is_set():
            producer.begin_transaction()
            producer.produce(self.topic, b"x")
            producer.flush()
            self.stopped.wait(pause)
            if commits:
                producer.commit_transaction()
            else:
                producer.abort_transaction()

    def abort(self):
        self.transact(commits=False)

    def hang(self):
        self.transact(pause=None, timeout_ms=900_000)

    def twin(self):
        self.settings["logger"] = logging.Logger("silent", logging.CRITICAL + 1)
        while not self.stopped.wait(3):
            try:
                self.transact()
            except (KafkaException, SystemError):
                pass  # it is fenced, and starts again

    def subscribe(self, more, **callbacks):
        group = {"group.id": self.group, "group.protocol": self.protocol, "auto.offset.reset": "earliest"}
        consumer = Consumer(self.settings | group | more | self.overrides)
        consumer.subscribe([self.topic], **callbacks)
        return consumer

    def consume(self, handle=lambda consumer, record: True, more={}):
        """handle returns whether the record is done."""
        consumer = self.subscribe({"enable.auto.offset.store": False} | more)
        while not self.stopped.is_set():
            record = consumer.poll(1)
            if record is not None and not record.error() and handle(consumer, record):
                try:
                    consumer.store_offsets(record)
                except KafkaException:
                    pass  # another member has the partition now
        consumer.close()

    def sink(self, every=600):
        """Commits every ten minutes, and neither at a rebalance nor at its stop."""
        committed = time.time() // every

        def handle(consumer, record):
            nonlocal committed
            try:
                if time.time() // every != committed:
                    consumer.commit(asynchronous=False)
                    committed = time.time() // every
            except KafkaException:
                pass  # the group rebalances; the next record tries again
            return True
        self.consume(handle, {"enable.auto.commit": False})

    def quarterly(self):
        self.sink(every=900)

    def database(self):
        """Keeps its offset elsewhere. It has committed once, before it changed to that."""
        stored = None

        def seek(consumer, partitions):
            for p in partitions:
                p.offset = stored or p.offset
            consumer.assign(partitions)
        consumer = self.subscribe({"enable.auto.commit": False}, on_assign=seek)
        while not self.stopped.is_set():
            record = consumer.poll(1)
            if record is not None and not record.error():
                if stored is None:
                    consumer.commit(record)
                stored = record.offset() + 1
        consumer.close()

    def long(self):
        """Takes eight minutes for each record."""
        self.consume(lambda consumer, record: not self.stopped.wait(480), {"max.poll.interval.ms": 600_000})

    def purge(self):
        """Deletes what it has read."""
        admin = AdminClient(self.settings)

        def handle(consumer, record):
            if record.offset() % 10 == 0:
                admin.delete_records([TopicPartition(self.topic, record.partition(), record.offset() + 1)])
            return True
        self.consume(handle)

    def crawl(self):
        """Processes five records a second, and fetches little ahead."""
        little = {"queued.min.messages": 10, "max.partition.fetch.bytes": 2000, "fetch.queue.backoff.ms": 100}
        self.consume(lambda consumer, record: not self.stopped.wait(0.2), little)

    def revive(self):
        """Starts again after a fatal error, as under Kubernetes."""
        self.settings["logger"] = logging.Logger("silent", logging.CRITICAL + 1)
        while not self.stopped.wait(3):
            consumer = self.subscribe({})
            try:
                while not self.stopped.is_set():
                    record = consumer.poll(1)
                    if record is not None and record.error():
                        break
                consumer.close()
            except (KafkaException, SystemError):
                pass  # it is fenced

    def delay(self):
        """Waits 15 minutes after a record's timestamp, as a retry topic of Spring does: it seeks back, pauses, and keeps polling."""
        consumer = self.subscribe({"enable.auto.commit": False})
        due = 0
        while not self.stopped.is_set():
            if due and time.time() >= due:
                consumer.resume(consumer.assignment())
                due = 0
            record = consumer.poll(1)
            if record is None or record.error():
                continue
            if time.time() < record.timestamp()[1] / 1000 + 900:
                due = record.timestamp()[1] / 1000 + 900
                consumer.pause(consumer.assignment())
                consumer.seek(TopicPartition(record.topic(), record.partition(), record.offset()))
            else:
                consumer.commit(record)
        consumer.close()

    def cache(self):
        self.consume(more={"enable.auto.commit": False})

    def job(self, pause=420, commits=True, length=20, next_group=lambda: {}):
        """Works off what has arrived, and ends."""
        while True:
            consumer, began = self.subscribe({"enable.auto.commit": commits} | next_group()), time.time()
            while time.time() < began + length:
                consumer.poll(1)
            consumer.close()
            if self.stopped.wait(pause):
                return

    def minutely(self):
        self.job(pause=40)

    def scaled(self):
        """Follows its topic for twelve minutes, and is then scaled to zero."""
        self.job(pause=600, length=720)

    def hosts(self):
        """Has a group for each host, and gets a new host every twelve minutes."""
        hosts = itertools.count(193)
        self.job(pause=1, length=720, next_group=lambda: {"group.id": f"{self.group}-ip-10-0-3-{next(hosts)}"})

    def reload(self):
        self.job(pause=40, commits=False)

    def export(self):
        """Asks for a group's offset and the end of its partition, on a new connection each time."""
        while not self.stopped.wait(30):
            consumer = Consumer(self.settings | {"group.id": self.group})
            try:
                consumer.committed([TopicPartition(self.topic, 0)], 10)
                consumer.get_watermark_offsets(TopicPartition(self.topic, 0), 10)
            except KafkaException:
                pass  # a broker restarts
            consumer.close()

    def slow(self):
        more = {"session.timeout.ms": 10_000} if self.protocol == "classic" else {}
        self.consume(lambda consumer, record: not self.stopped.wait(15), more | {"max.poll.interval.ms": 10_000})

    def retry(self):
        def handle(consumer, record):
            if record.value() != b"bad":
                return True
            self.stopped.wait(1)
            consumer.seek(TopicPartition(record.topic(), record.partition(), record.offset()))
        self.consume(handle)

    def block(self):
        self.consume(lambda consumer, record: record.value() != b"bad" or self.stopped.wait())

    def work(self):
        consumer = ShareConsumer(self.settings | {"group.id": self.group, "share.acknowledgement.mode": "explicit"})
        consumer.subscribe([self.topic])
        while not self.stopped.is_set():
            for job in consumer.poll(1):
                consumer.acknowledge(job, AcknowledgeType.RELEASE if job.value() == b"bad" else AcknowledgeType.ACCEPT)
        consumer.close()


def fail(failure):
    print("client", failure.thread.name, "has failed:", file=sys.stderr)
    traceback.print_exception(failure.exc_value)
    os._exit(1)


threading.excepthook = fail
clients = {}
for line in sys.stdin:
    role, client_id, *arguments = line.split()
    if role == "stop":
        clients.pop(client_id).stopped.set()
    else:
        clients[client_id] = Client(client_id, *arguments)
        threading.Thread(target=getattr(clients[client_id], role), name=client_id).start()
os._exit(0)
