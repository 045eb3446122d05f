package controller

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
)

func TestPermissionRevokedLongBeforeASwitchStaysRevoked(t *testing.T) {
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

func TestFenceHasNoLargeEntry(t *testing.T) {
	a := &metadata.ACL{ResourceType: acl.TopicResource, ResourceName: "orders", Operation: acl.Write, Permission: acl.Allow,
		Principal: "User:" + strings.Repeat("x", maxFenceEntryBytes), Host: "*"}
	fences := map[string][]metadata.FenceEntry{"orders": nil}
	d := mirrorDecision{topicMaker: topicMaker{c: &Controller{opts: Options{Now: time.Now}}}}
	d.noteInFence(fences, a, true)
	if len(fences["orders"]) > 0 {
		t.Error("the fence has the entry")
	}
}

func TestReplacedMirrorKeepsTheDroppedTopicsThatTheSourceHas(t *testing.T) {
	old := metadata.Mirror{Name: "m", SourceCluster: "east", RefreshMs: 1000, Dropped: []string{"gone", "orders"}}
	c := &Controller{opts: Options{Now: time.Now, Rand: rand.New(rand.NewPCG(1, 1))}}
	d := mirrorDecision{topicMaker: topicMaker{c: c, m: metadata.EmptyImage()}, mirror: old}
	_, _, err := d.put(metadata.MirrorChange{Mirror: old, Topics: []metadata.MirrorTopicChange{{Name: "orders"}}})
	if err != nil || !slices.Equal(d.mirror.Dropped, []string{"orders"}) {
		t.Errorf("got %v, %v", d.mirror.Dropped, err)
	}
}
