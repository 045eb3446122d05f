#!/usr/bin/env bash
# confluent-kafka 2.16.2 (Python, librdkafka) with Apache Kafka 4.4.0.
# Surprise: A consumer ignores its committed offset if it gets another partition while it waits for an open transaction.
#
# A transaction has sent an offset for partition 0, so the broker responds with UNSTABLE_OFFSET_COMMIT and the offset -1.
# librdkafka repeats its request only while the assignment is unchanged. After an incremental assignment, it takes the -1
# for "nothing is committed", and applies auto.offset.reset. With the default, latest, it skips records.
#
# Guessed before: the consumer asks again until the transaction has ended, so a broker must have lost the offset.
#
# Seen: the group has committed 5 of 10 records. The consumer starts at 5 if its assignment stays, and else at 0 or 10.
#
# Needs Java 17, Maven, Python and the internet.
set -euo pipefail
dir=$(mktemp -d)
broker=
trap '[ -z "$broker" ] || { kill $broker; wait $broker || true; }; rm -rf "$dir"' EXIT
cd "$dir"
python3 -m venv env
env/bin/pip install --quiet --disable-pip-version-check confluent-kafka==2.16.2
cat > pom.xml <<'XML'
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>example</groupId>
  <artifactId>finding</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka_2.13</artifactId>
      <version>4.4.0</version>
    </dependency>
  </dependencies>
</project>
XML
mvn --quiet --batch-mode dependency:build-classpath -Dmdep.outputFile=classpath > mvn.log 2>&1 || { cat mvn.log; exit 2; }
CLASSPATH=$(cat classpath)
export CLASSPATH
port=$((20000 + RANDOM % 10000))
cat > server.properties <<PROPERTIES
node.id=1
process.roles=broker,controller
listeners=PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$((port + 1))
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:$((port + 1))
log.dirs=$dir/data
num.partitions=2
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
PROPERTIES
java kafka.tools.StorageTool format -t MkU3OEVBNTcwNTJENDM2Qg -c server.properties > format.log 2>&1 || { cat format.log; exit 2; }
java kafka.Kafka server.properties > broker.log 2>&1 &
broker=$!
for _ in $(seq 300); do (: < /dev/tcp/127.0.0.1/$port) 2> /dev/null && break; sleep 1; done

cat > main.py <<'PY'
import sys, time
from confluent_kafka import Consumer, Producer, TopicPartition

client = {"bootstrap.servers": f"127.0.0.1:{sys.argv[1]}"}
writer = Producer(client)
for _ in range(10):
    writer.produce("orders", "order", partition=0)
assert writer.flush(120) == 0
producer = Producer({**client, "transactional.id": "billing"})
producer.init_transactions(120)

for change, reset in ("stays", "latest"), ("grows", "earliest"), ("grows", "latest"):
    consumer = Consumer({**client, "group.id": change + reset, "auto.offset.reset": reset, "enable.auto.commit": False,
                         "enable.partition.eof": True})
    producer.begin_transaction()
    producer.send_offsets_to_transaction([TopicPartition("orders", 0, 5)], consumer.consumer_group_metadata(), 60)
    producer.commit_transaction(60)
    assert consumer.committed([TopicPartition("orders", 0)], 60)[0].offset == 5
    producer.begin_transaction()
    producer.send_offsets_to_transaction([TopicPartition("orders", 0, 7)], consumer.consumer_group_metadata(), 60)
    consumer.incremental_assign([TopicPartition("orders", 0)])
    time.sleep(2)
    if change == "grows":
        consumer.incremental_assign([TopicPartition("orders", 1)])
    time.sleep(5)
    producer.abort_transaction(60)
    while (record := consumer.poll(60)).partition() != 0:
        pass
    print(change, reset, record.offset())
    consumer.close()
PY
seen=$(env/bin/python main.py $port 2> python.log) || { echo "$seen"; cat python.log; exit 2; }
echo "$seen"
[ "$seen" = $'stays latest 5\ngrows earliest 0\ngrows latest 10' ] || { echo "this has changed"; exit 1; }
