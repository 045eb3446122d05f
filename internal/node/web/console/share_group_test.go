package console_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestShareGroupHasLagAndNoReset(t *testing.T) {
	c, alice := withTopic(t, fastHistory)
	alter := kmsg.NewPtrAlterShareGroupOffsetsRequest()
	alter.GroupID = "workers"
	alter.Topics = []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "t", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 1}}}}
	if resp, err := alter.RequestWith(t.Context(), c); err != nil || resp.ErrorCode != 0 {
		t.Fatal(resp, err)
	}
	alice.get("/group?id=workers")
	alice.wants("the group", 200, "<dt>Lag</dt><dd>2</dd>", "<dd>share</dd>")
	alice.wants("the link to the record", 200, "/topics/t/records?", "at=1", "from=offset", "partition=0")
	alice.lacks("the group", "<dt>Lag in time</dt><dd>–", "<dt>Lag in time</dt><dd>0s")
	alice.until("/group?id=workers", lagIs(2), "at most 2<")
	alice.until("/", lagIs(2), "Groups that are furthest behind", "workers")
	alice.until("/topics/t", "/group?id=workers")
	alice.post("/group/reset", "id", "workers", "to", "earliest")
	alice.wants("a reset", 200, "it is a share group")
	alice.get("/group?id=missing")
	alice.wants("no group", 400, "There is no group missing")
}
