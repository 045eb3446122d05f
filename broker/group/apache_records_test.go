package group

import (
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Apache Kafka writes records of a consumer group that we do not use. Compaction keeps them if the group is deleted without them.
// Apache Kafka then loads them as a consumer group, and refuses the records of a later share or streams group with that id.
func TestDeletedConsumerGroupLeavesNoRecordsOfApache(t *testing.T) {
	s := newConsumers(t, map[string]int32{"orders": 1})
	s.save([]*write{{records: []record{
		{memberKey(keyConsumerTopics, "g", ""), []byte{0, 0, 1, 0}},
		{protocol.AppendString(memberKey(keyConsumerRegexp, "g", ""), false, "ord.*"), append([]byte{0, 0, 1}, make([]byte, 17)...)},
	}}}, func(any) {})
	m := &client{id: "a", names: []string{"orders"}}
	s.beat(m)
	m.epoch = epochLeave
	s.beat(m)
	s.reload()
	s.step(deleteGroupEvent{groupID: "g", done: func(code protocol.ErrorCode) { wantCode(t, "deletion", code, protocol.None) }})
	for _, key := range s.order {
		t.Errorf("the record with the key %q is left", key)
	}
}
