package controller

import (
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
)

func TestRightThatWasRevokedLongBeforeASwitchStaysAway(t *testing.T) {
	switchedMs := 2 * metadata.MaxFenceAge.Milliseconds()
	old := metadata.FenceEntry{Principal: "User:shop", Host: "old", Operation: acl.Write, AtMs: 1}
	fence := metadata.FenceEntry{Principal: "User:shop", Host: "*", Operation: acl.Write, AtMs: switchedMs - 1}
	topic := &metadata.Topic{Name: "orders",
		Mirror: &metadata.TopicMirror{SwitchedMs: switchedMs, Fence: []metadata.FenceEntry{old, fence}}}
	d := mirrorDecision{topicMaker: topicMaker{m: metadata.EmptyImage()}}
	records, rest := d.restoreWrites(topic, []string{"User:shop"})
	if len(records) != 1 || records[0].(*metadata.ACLRecord).Host != "*" {
		t.Errorf("got the records %v", records)
	}
	if len(rest) != 1 || rest[0] != old {
		t.Errorf("the fence keeps %v", rest)
	}
}
