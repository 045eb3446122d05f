package console_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

var firstCell = regexp.MustCompile(`<tr><td><a href="[^"]+">([^<]+)<`)

// beginsWith loads a page, and fails the test unless its first rows have these names.
func (p *person) beginsWith(path string, names ...string) {
	p.t.Helper()
	p.get(path)
	var found []string
	for _, m := range firstCell.FindAllStringSubmatch(p.page, len(names)) {
		found = append(found, m[1])
	}
	if fmt.Sprint(found) != fmt.Sprint(names) {
		p.t.Errorf("%s begins with %v, want %v", path, found, names)
	}
}

// The largest topic and the group with the most lag are last by name, and so not on the first page of that order.
func TestListsAreSortedOverAllPages(t *testing.T) {
	b := startBroker(t, secured(fastHistory, "num.partitions=1", "offsets.topic.num.partitions=1")...)
	c := asAlice(t, b)
	var names []string
	for n := range 100 {
		names = append(names, fmt.Sprintf("few-%03d", n))
	}
	admin := kadm.NewClient(c)
	for partitions, names := range map[int32][]string{1: names, 2: {"wide"}} {
		if created, err := admin.CreateTopics(t.Context(), partitions, 1, nil, names...); err != nil || created.Error() != nil {
			t.Fatal(err, created.Error())
		}
	}
	for _, name := range names[:50] {
		behind(t, c, name, "few-000", 0)
	}
	behind(t, c, "treasurers", "treasury", 40)
	behind(t, c, "shippers", "orders", 3)
	produce(t, c, &kgo.Record{Topic: "few-099", Timestamp: time.Now().Add(-9 * time.Minute)})
	b.Restart() // it forgets when that record has arrived, so that its timestamp counts
	behind(t, c, "weekly", "few-099", 0)
	behind(t, c, "treasurers", "orders", 0)
	run(t, b, "barnabas acl create --allow-principal User:bob --operation Describe --topic orders --topic wide --group shippers")
	alice, bob := logIn(t, b, "alice", "secret"), logIn(t, b, "bob", "other")

	alice.beginsWith("/topics?sort=-size", "treasury", "orders", "few-099", "few-000")
	alice.beginsWith("/topics?sort=-partitions", "wide", "few-000")
	alice.beginsWith("/topics?sort=-name", "wide", "treasury", "orders")
	alice.beginsWith("/topics"+alice.link("?skip"), "few-002", "few-001", "few-000")
	alice.until("/", lagIs(47))
	alice.beginsWith("/", "weekly", "treasurers", "shippers")
	alice.beginsWith("/groups?sort=-time", "weekly")
	alice.beginsWith("/groups?sort=-lag", "treasurers", "shippers", "weekly", "few-000")
	alice.beginsWith("/topics/orders", "shippers", "treasurers")
	alice.lacks("the lag in one topic", ">43<")
	alice.get("/topics?sort=color")
	alice.wants("an unknown column", 400, "can be sorted only by")

	for _, path := range []string{"/", "/topics?sort=-rate", "/topics?sort=replicas", "/groups?sort=-lag", "/topics/orders"} {
		bob.get(path)
		bob.wants(path, 200, "orders")
		bob.lacks(path, "treasur", "few-")
	}
	bob.get("/topics?sort=-size")
	bob.wants("an order that reveals sizes", 403, "You lack the permission Describe on the cluster")
}

const paymentSchema = `{"type":"record","name":"Payment","fields":[{"name":"cents","type":"long"},{"name":"note","type":["null","string"]}]}`

// register registers an Avro schema as alice. The broker must have an HTTP listener.
func register(t *testing.T, b *brokertest.Broker, subject, text string) {
	t.Helper()
	registry, err := sr.NewClient(sr.URLs("http://"+b.Address("HTTP")), sr.BasicAuth("alice", "secret"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := registry.CreateSchema(t.Context(), subject, sr.Schema{Schema: text}); err != nil {
		t.Fatal(err)
	}
}

func TestRecordIsWrittenWithItsSchemas(t *testing.T) {
	b := startBroker(t, secured("barnabas.http.listeners=HTTP://127.0.0.1:0")...)
	run(t, b, "barnabas topic create payments -p 7")
	register(t, b, "payments-key", `"long"`)
	register(t, b, "payments-value", paymentSchema)
	alice := logIn(t, b, "alice", "secret")
	write := func(value string) {
		alice.post("/topics/payments/write", "key", "27", "key-schema", "latest", "value", value, "value-schema", "latest", "partitioner", "murmur2_random")
	}
	write(`{"cents":"many"}`)
	alice.wants("a value of another shape", 200, "does not fit version 1 of payments-value", "--key-schema latest --value-schema latest")
	write(`{"cents":3,"note":{"string":"tip"}}`)
	// Clients hash the encoded key.
	partition := kgo.StickyKeyPartitioner(nil).ForTopic("payments").Partition(&kgo.Record{Key: []byte("\x00\x00\x00\x00\x01\x36")}, 7)
	alice.wants("a record", 200, fmt.Sprintf("partition %d, offset 0", partition))
	alice.get(fmt.Sprintf("/topics/payments/records/%d/0/value", partition))
	if alice.page != "\x00\x00\x00\x00\x02\x06\x02\x06tip" {
		t.Errorf("the value is %q", alice.page)
	}
	alice.get("/topics/payments/records?where=value.note%3D%3D'tip'")
	alice.wants("a field in a union", 200, `"cents":3`)
	alice.get("/topics/payments/records?where=value.cents>3")
	alice.wants("no match", 200, "None of 1 record")

	run(t, b, "barnabas topic create plain")
	alice.post("/topics/plain/write", "value", "1", "value-schema", "latest")
	alice.wants("a topic without a schema", 200, "No schema of subject plain-value")
	alice.get("/schema?subject=plain-value")
	alice.wants("no such subject", 404)
}

// The new replica is on a broker that is stopped, so the move cannot end.
func TestRunningMoveIsListed(t *testing.T) {
	brokers := brokertest.StartCluster(t, 3, "barnabas.console.listener=HTTP://127.0.0.1:0", "min.insync.replicas=1")
	from, to := inspect.Broker(brokers[0]).NodeID, inspect.Broker(brokers[2]).NodeID
	c := client(t, brokers[0])
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{from}}}}}
	if resp, err := create.RequestWith(t.Context(), c); err != nil || resp.Topics[0].ErrorCode != 0 {
		t.Fatal(resp, err)
	}
	produce(t, c, &kgo.Record{Topic: "t", Value: []byte(strings.Repeat("x", 100))})
	p := visitor(t, brokers[0])
	p.until("/reassignments", "No partition is being reassigned")
	brokers[2].Stop()
	var move kadm.AlterPartitionAssignmentsReq
	move.Assign("t", 0, []int32{to})
	// The stopped broker may have been the controller.
	testkit.Eventually(t, "the reassignment to be accepted", func() error {
		moved, err := kadm.NewClient(c).AlterPartitionAssignments(t.Context(), move)
		if err != nil {
			return err
		}
		return moved.Error()
	}, testkit.Every(20*time.Millisecond))
	p.until("/reassignments", fmt.Sprintf("<td>%d</td><td>%d</td>", from, to), "</meter> 0%")
}
