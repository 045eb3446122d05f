package console_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestReplayAsksForTheOriginAndForThePartitionOfANewKey(t *testing.T) {
	b := startBroker(t, secured("num.partitions=1")...)
	run(t, b, "barnabas topic create orders scratch -p 6")
	unplaced := &kgo.Record{Topic: "dlq", Key: []byte("a"), Headers: []kgo.RecordHeader{{Key: "x-original-topic", Value: []byte("orders")}}}
	produce(t, asAlice(t, b), deadLetter("A", "v"), unplaced)
	alice := logIn(t, b, "alice", "secret")

	alice.get("/topics/dlq/replay?record=0/0&target=scratch")
	alice.wants("another target", 200, "dead letter of", "Origin", `name="origin"`)
	alice.lacks("another target", `value="execute"`)
	alice.get("/topics/dlq/replay?record=0/0&target=scratch&origin=orders")
	alice.wants("a named origin", 200, "scratch, partition 2", "--origin orders")

	edit := []string{"record", "0/0", "key", "a", "value", "v", "headers", alice.field("headers")}
	alice.post("/topics/dlq/replay", edit...)
	alice.wants("a new key", 200, "key has changed", "choose a partitioner")
	alice.lacks("a new key", `value="execute"`)
	for partitioner, partition := range map[string]string{"consistent_random": "3", "murmur2_random": "4", "keep": "2"} {
		alice.post("/topics/dlq/replay", append(edit, "partitioner", partitioner)...)
		alice.wants(partitioner, 200, "orders, partition "+partition)
	}

	alice.get("/topics/dlq/replay?record=0/1")
	alice.wants("a dead letter without a partition", 200, "choose a partitioner")
}

func TestKeyIsWrittenOnlyWithAPartitionerOrAPartition(t *testing.T) {
	b := startBroker(t, secured()...)
	run(t, b, "barnabas topic create users -p 6")
	run(t, b, "barnabas topic create single -p 1")
	alice := logIn(t, b, "alice", "secret")
	for _, tt := range []struct{ topic, fields, want string }{
		{"users", "key a", "Choose a partitioner"},
		{"users", "key a partitioner keep", "Choose a partitioner"},
		{"users", "key a partitioner murmur2_random partition 1", "not both"},
		{"users", "key a partitioner consistent_random", "partition 3, offset 0"},
		{"users", "key a partitioner murmur2_random", "partition 4, offset 0"},
		{"users", "key a partitioner fnv1a_random", "--partitioner fnv1a_random"},
		{"users", "key a partition 1", "partition 1, offset"},
		{"users", "", "Written:"},
		{"single", "key a", "Written:"},
	} {
		alice.post("/topics/"+tt.topic+"/write", append(strings.Fields(tt.fields), "delete", "yes")...)
		alice.wants(tt.fields, 200, tt.want)
	}
}
