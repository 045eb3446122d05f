//go:build long

package zookeeper_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/compat/internal/mixed"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// oldOffset is an offset as clients of 2015 commit it.
type oldOffset struct {
	topic     string
	partition int32
	offset    int64
	metadata  string
}

func commitRequest(group string, offsets []oldOffset) *kmsg.OffsetCommitRequest {
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = group
	for _, o := range offsets {
		request.Topics = append(request.Topics, kmsg.OffsetCommitRequestTopic{Topic: o.topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{
			{Partition: o.partition, Offset: o.offset, Metadata: &o.metadata}}})
	}
	return request
}

func fetchRequest(group string, offsets []oldOffset) *kmsg.OffsetFetchRequest {
	request := kmsg.NewPtrOffsetFetchRequest()
	request.Group = group
	for _, o := range offsets {
		request.Topics = append(request.Topics, kmsg.OffsetFetchRequestTopic{Topic: o.topic, Partitions: []int32{o.partition}})
	}
	return request
}

// responseText formats a broker's response to a request of version 0. Topics and partitions are sorted: the order is that of a hash map.
func responseText(c *mixed.Checker, broker int32, request kmsg.Request) string {
	c.Helper()
	conn, err := peers.Dial(c.Brokers[broker].Addr, "kafka-python")
	if err != nil {
		c.Fatal(err)
	}
	defer conn.Close()
	response := request.ResponseKind()
	if err := conn.Call(request, response); err != nil {
		c.Fatalf("broker %d does not respond to %T: %v", broker, request, err)
	}
	var lines []string
	switch r := response.(type) {
	case *kmsg.OffsetCommitResponse:
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				lines = append(lines, fmt.Sprintf("%s-%d: error %d", t.Topic, p.Partition, p.ErrorCode))
			}
		}
	case *kmsg.OffsetFetchResponse:
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				lines = append(lines, fmt.Sprintf("%s-%d: offset %d, %q, error %d", t.Topic, p.Partition, p.Offset, *p.Metadata, p.ErrorCode))
			}
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// What clients commit with version 0 is in ZooKeeper: a broker of Apache Kafka reads what ours has written and the other way round, and both
// give the same responses.
func TestOffsetsOfOldClientsAreInZooKeeper(t *testing.T) {
	c := startCluster(t, map[string]string{"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "allow.everyone.if.no.acl.found": "true"},
		peers.Apache39OverZK, peers.Barnabas)
	c.CreateTopic("orders", []int32{2, 1}, []int32{1, 2})
	c.CreateTopic("secret", []int32{2, 1})
	for _, acls := range []*kadm.ACLBuilder{
		kadm.NewACLs().Topics("secret").Deny("User:ANONYMOUS").DenyHosts("*").Operations(kadm.OpRead, kadm.OpDescribe),
		kadm.NewACLs().Groups("closed").Deny("User:ANONYMOUS").DenyHosts("*").Operations(kadm.OpRead, kadm.OpDescribe),
	} {
		if _, err := c.Admin.CreateACLs(context.Background(), acls.ResourcePatternType(kadm.ACLPatternLiteral)); err != nil {
			t.Fatal(err)
		}
	}
	for broker := range c.Brokers {
		testkit.Eventually(c.T, "the ACLs to be in force", func() bool {
			return strings.Contains(responseText(c, broker, fetchRequest("closed", []oldOffset{{topic: "orders"}})), "error 30") &&
				strings.Contains(responseText(c, broker, fetchRequest("g", []oldOffset{{topic: "secret"}})), "error 29")
		}, testkit.Within(cluster.WaitTimeout))
	}
	tests := []struct {
		name, group string
		offsets     []oldOffset
	}{
		{"offsets", "readers", []oldOffset{{"orders", 0, 5, ""}, {"orders", 1, 1 << 40, "m"}}},
		{"newer offsets", "readers", []oldOffset{{"orders", 0, 6, ""}}},
		{"a negative offset", "readers", []oldOffset{{"orders", 1, -7, ""}}},
		{"unknown and forbidden topics", "readers", []oldOffset{{"orders", 2, 1, ""}, {"nowhere", 0, 1, ""}, {"secret", 0, 1, ""}, {"orders", 0, 8, ""}}},
		{"a forbidden group", "closed", []oldOffset{{"orders", 0, 1, ""}}},
		{"long metadata", "talkers", []oldOffset{{"orders", 0, 1, strings.Repeat("é", 4096)}, {"orders", 1, 1, strings.Repeat("é", 4097)}}},
		{"a name with a slash", "a/b", []oldOffset{{"orders", 0, 1, ""}}},
		{"a name that is no path", "..", []oldOffset{{"orders", 0, 1, ""}}},
		{"no name", "", []oldOffset{{"orders", 0, 1, ""}}},
		{"nothing", "readers", nil},
	}
	for _, writer := range []int32{1, 2} {
		for _, tt := range tests {
			// Each broker commits to a group of its own, and the other one must see it.
			group := tt.group
			if len(group) > 2 && group != "closed" {
				group += []string{"", "-of-apache", "-of-ours"}[writer]
			}
			committed := responseText(c, writer, commitRequest(group, tt.offsets))
			again := responseText(c, 3-writer, commitRequest(group, tt.offsets))
			// We differ on purpose: a group must be the name of one znode, so that its offsets count in the budget.
			if slices.Contains([]string{"a/b", "..", ""}, tt.group) {
				if writer == 2 && committed != "orders-0: error 24" {
					t.Errorf("%s: our response is not INVALID_GROUP_ID: %s", tt.name, committed)
				}
			} else if committed != again {
				t.Errorf("%s: commit response of broker %d\n%s\nand of broker %d\n%s", tt.name, writer, committed, 3-writer, again)
			}
		}
	}
	for writer, offset := range map[int32]int64{1: 10, 2: 20} {
		one := []oldOffset{{"orders", 0, offset, ""}}
		responseText(c, writer, commitRequest("shared", one))
		if read := responseText(c, 3-writer, fetchRequest("shared", one)); read != fmt.Sprintf(`orders-0: offset %d, "", error 0`, offset) {
			t.Errorf("broker %d has committed %d, and broker %d reads %s", writer, offset, 3-writer, read)
		}
	}
	for _, tt := range append(tests, struct {
		name, group string
		offsets     []oldOffset
	}{"a group without offsets", "nobody", []oldOffset{{"orders", 0, 0, ""}, {"secret", 0, 0, ""}}}) {
		for _, suffix := range []string{"", "-of-apache", "-of-ours"} {
			request := fetchRequest(tt.group+suffix, tt.offsets)
			if apache, ours := responseText(c, 1, request), responseText(c, 2, request); apache != ours {
				t.Errorf("%s: fetch response of Apache Kafka\n%s\nand ours\n%s", tt.name, apache, ours)
			}
		}
	}
}
