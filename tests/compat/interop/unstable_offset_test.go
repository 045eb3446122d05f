//go:build peers

package interop

import (
	"os"
	"os/exec"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// growingPythonConsumer gets a second partition while a transaction has an offset for its first. It prints where it starts.
const growingPythonConsumer = `
import sys, time
from confluent_kafka import Consumer, Producer, TopicPartition
client = {"bootstrap.servers": sys.argv[1]}
consumer = Consumer({**client, "group.id": "billing", "enable.auto.commit": False, "enable.partition.eof": True})
producer = Producer({**client, "transactional.id": "billing"})
producer.init_transactions(120)
producer.begin_transaction()
for _ in range(10):
    producer.produce("orders", "order", partition=0)
producer.commit_transaction(120)
consumer.commit(offsets=[TopicPartition("orders", 0, 5)], asynchronous=False)
producer.begin_transaction()
producer.send_offsets_to_transaction([TopicPartition("orders", 0, 7)], consumer.consumer_group_metadata(), 120)
for partition in 0, 1:
    consumer.incremental_assign([TopicPartition("orders", partition)])
time.sleep(2)  # longer than retry.backoff.max.ms
producer.abort_transaction(120)
while (record := consumer.poll(120)).partition() != 0:
    pass
print(record.offset())
`

// On Apache Kafka 4.4.0, such a consumer skips to the end.
func TestLibrdkafkaKeepsItsOffsetBehindAnOpenTransaction(t *testing.T) {
	tools.Need(t, "python3", "pip")
	pythonPath, err := peers.CacheFor(t).Librdkafka()
	if err != nil {
		t.Fatal(err)
	}
	b := brokertest.Start(t, "num.partitions=2", "auto.create.topics.enable=true")
	consumer := exec.CommandContext(t.Context(), "python3", "-c", growingPythonConsumer, b.Address())
	consumer.Env, consumer.Stderr = append(os.Environ(), "PYTHONPATH="+pythonPath), t.Output()
	if out, err := consumer.Output(); err != nil || string(out) != "5\n" {
		t.Errorf("the consumer starts at %q, want 5: %v", out, err)
	}
}
