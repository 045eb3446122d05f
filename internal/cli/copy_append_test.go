package cli_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

// The target has two records. One group has read both there, one the first, and one none.
func TestCopyAppendMovesNoGroupPastUnreadRecords(t *testing.T) {
	source := newOperator(t, []*brokertest.Broker{brokertest.Start(t, "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0")})
	target := newOperator(t, []*brokertest.Broker{brokertest.Start(t, "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0")})
	for _, o := range []*operator{source, target} {
		o.run(0, "topic", "create", "orders", "-p", "1")
		o.run(0, "produce", "orders", "a", "b")
	}
	for _, group := range []string{"both", "first", "none"} {
		source.run(0, "consume", "orders", "--group", group, "--from-beginning", "--max", "1")
	}
	target.run(0, "consume", "orders", "--group", "both", "--from-beginning", "--max", "2")
	target.run(0, "consume", "orders", "--group", "first", "--from-beginning", "--max", "1")

	out := source.run(0, "copy", "orders", "--to", target.bootstrap, "--append", "--groups", "--timeout", "1m")
	source.expect("warning: orders had records that these groups have not read: first, none;", out)
	for group, offset := range map[string]string{"both": "3", "first": "1", "none": "0"} {
		target.await(`(?m)^.*orders +0 +`+offset+` +4 `, "group", "offsets", group)
	}
}
