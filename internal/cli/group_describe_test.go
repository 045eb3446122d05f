package cli_test

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestGroupCommandsFailIfTheyLeaveSomethingOut(t *testing.T) {
	t.Parallel()
	o := oneBroker(t, "offsets.topic.num.partitions=1")
	o.run(0, "topic", "create", "t", "-p", "2")
	o.run(0, "group", "reset-offsets", "g", "-t", "t", "--to-earliest", "--execute")
	rule := o.brokers[0].AddRule(brokertest.Rule{API: "ListOffsets", Topic: "t", Error: "KAFKA_STORAGE_ERROR"})
	for _, command := range []string{"describe", "offsets"} {
		got := o.try("group " + command + " g")
		if got.code != 1 || !strings.Contains(got.stdout, "COMMITTED") || !strings.Contains(got.stderr, "the lag of group g in t-0 and 1 more partition") {
			t.Errorf("group %s: %+v", command, got)
		}
	}
	o.brokers[0].RemoveRules(rule)
	o.run(0, "group", "describe", "g")
}

func TestCommandsShowTheLagOfAShareGroup(t *testing.T) {
	b := brokertest.Start(t)
	b.CreateTopics(brokertest.Topic{Name: "t", Partitions: 1, Records: make([]brokertest.Record, 3)})
	c, err := kgo.NewClient(kgo.SeedBrokers(b.Address()))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	alter := kmsg.NewPtrAlterShareGroupOffsetsRequest()
	alter.GroupID = "workers"
	alter.Topics = []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "t", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 1}}}}
	if resp, err := alter.RequestWith(t.Context(), c); err != nil || resp.ErrorCode != 0 {
		t.Fatal(resp, err)
	}
	o := newOperator(t, []*brokertest.Broker{b})
	o.expect("total lag 2", o.run(0, "group", "describe", "workers"))
	o.expect(`"lag": 2`, o.run(0, "group", "offsets", "workers", "-o", "json"))
	o.expect(`"lag":2`, o.run(0, "top", "-n", "1", "-o", "json"))

	o.run(0, "group", "reset-offsets", "workers", "--all-topics", "--to-earliest", "--execute")
	o.expect("total lag 3", o.run(0, "group", "describe", "workers"))
	o.run(0, "group", "reset-offsets", "new", "--share", "-t", "t", "--to-offset", "2", "--execute")
	o.run(0, "group", "reset-offsets", "new", "--share", "--all-topics", "--shift-by", "-1", "--execute")
	o.expect("total lag 2", o.run(0, "group", "describe", "new"))
	o.run(0, "group", "reset-offsets", "classic", "-t", "t", "--to-earliest", "--execute")
	o.expect("it is no share group", o.run(1, "group", "reset-offsets", "classic", "--share", "-t", "t", "--to-earliest"))
}
