package group

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/base/pattern"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Each pattern is tried once with each name, and what does not fit into the steps of one request is done by the next.
func TestPatternsAreMatchedInSteps(t *testing.T) {
	var names, want []string
	for i := range 100 {
		names = append(names, fmt.Sprintf("clicks-%02d", i))
	}
	want = append(want, names[10:20]...)
	p, err := pattern.Compile("clicks-1.")
	if err != nil {
		t.Fatal(err)
	}
	patterns, known := map[string]*pattern.Pattern{"p": p}, new(patternMatchCache)
	match := func(names []string, most int) (found patternMatch, used int) {
		steps := most
		found = known.match(patterns, slices.Clone(names), &steps)["p"]
		return found, most - steps
	}
	first, all := match(names, 1<<30)
	if !first.complete || !slices.Equal(first.names, want) {
		t.Fatalf("%+v", first)
	}
	if again, used := match(names, 1); used != 0 || !again.complete || !slices.Equal(again.names, want) {
		t.Errorf("the second time takes %d steps and finds %+v", used, again)
	}
	if grown, used := match(append(names, "clicks-1x"), 1<<30); used > all/50 || len(grown.names) != 11 {
		t.Errorf("one more name takes %d steps of %d, and %d topics are found", used, all, len(grown.names))
	}

	known = new(patternMatchCache)
	rounds, total := 0, 0
	for found := (patternMatch{}); !found.complete; rounds++ {
		var used int
		found, used = match(names, all/10)
		total += used
		if used > all/10+all/50 {
			t.Errorf("one request takes %d steps, and %d are allowed", used, all/10)
		}
	}
	if rounds < 9 || rounds > 11 || total != all {
		t.Errorf("it takes %d rounds and %d steps, want 10 and %d", rounds, total, all)
	}
}

func TestRememberedPatternsAreBounded(t *testing.T) {
	known := new(patternMatchCache)
	p, err := pattern.Compile("a")
	if err != nil {
		t.Fatal(err)
	}
	steps := 1 << 30
	for i := range 20 {
		names := make([]string, 1000)
		for n := range names {
			names[n] = fmt.Sprint(i, "-", n) // topics come and go
		}
		for n := range 100 {
			known.match(map[string]*pattern.Pattern{fmt.Sprint(i, "-", n): p}, names[:10], &steps)
		}
		known.match(map[string]*pattern.Pattern{"p": p}, names, &steps)
	}
	if len(known.patterns) > maxTopicPatterns || len(known.numbers) > 4*1000+10_000+1000 {
		t.Errorf("%d patterns and %d names are remembered", len(known.patterns), len(known.numbers))
	}
}

// After a takeover not all topics have been tried with the pattern of a member in its first heartbeat. It keeps its partitions.
func TestMemberKeepsPartitionsWhilePatternIsMatched(t *testing.T) {
	s := newConsumers(t, map[string]int32{"clicks-1": 2, "clicks-2": 2})
	m := &client{id: "a", pattern: ptr("clicks-.*")}
	s.finishChange(m)
	s.reload()
	beat := func(topics Topics) *kmsg.ConsumerGroupHeartbeatResponse {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.MemberEpoch = 1, "g", m.id, m.epoch
		var resp *kmsg.ConsumerGroupHeartbeatResponse
		s.step(consumerHeartbeatEvent{req: req, topics: topics, done: func(r *kmsg.ConsumerGroupHeartbeatResponse) { resp = r }})
		return resp
	}
	some := map[string]patternMatch{"clicks-.*": {names: []string{"clicks-1"}}}
	for _, topics := range []Topics{matchedTopics{Topics: s.topics, matchedVersion: 1, found: some},
		matchedTopics{Topics: s.topics, matchedVersion: -1, found: nil}} {
		if resp := beat(topics); resp.ErrorCode != 0 || resp.MemberEpoch != m.epoch || resp.Assignment != nil {
			t.Errorf("the member in epoch %d gets %+v", m.epoch, resp)
		}
	}
	s.topics = fixedTopics{2, map[string]int32{"clicks-1": 2, "clicks-2": 2, "clicks-3": 2}}
	all := map[string]patternMatch{"clicks-.*": {names: []string{"clicks-1", "clicks-2", "clicks-3"}, complete: true}}
	if resp := beat(matchedTopics{Topics: s.topics, matchedVersion: 2, found: all}); resp.Assignment == nil || len(resp.Assignment.Topics) != 3 {
		t.Errorf("when all topics have been tried the member gets %+v", resp)
	}
}

// A Coordinator matches patterns before it asks the core.
func TestCoordinatorMatchesPatterns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testCoordinator(t, newMemoryStorage(1), Config{})
		topics, epoch := fixedTopics{1, map[string]int32{"a1": 1, "b1": 1}}, epochJoin
		for _, want := range []int{1, 2} {
			req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
			req.Version, req.Group, req.MemberID, req.MemberEpoch = 1, "g", "m", epoch
			if epoch == epochJoin {
				req.RebalanceTimeoutMillis, req.SubscribedTopicRegex, req.Topics = 60_000, ptr("a.*"), []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			}
			s := &slot[kmsg.ConsumerGroupHeartbeatResponse]{t: t}
			c.ConsumerGroupHeartbeat(testContext, req, topics, s.set)
			resp := s.get()
			if resp.ErrorCode != 0 || resp.Assignment == nil || len(resp.Assignment.Topics) != want {
				t.Errorf("%v, %+v, want %d topics", protocol.ErrorCode(resp.ErrorCode), resp.Assignment, want)
			}
			epoch = resp.MemberEpoch
			topics = fixedTopics{2, map[string]int32{"a1": 1, "a2": 1, "b1": 1}}
		}
		if len(c.patterns.patterns) != 1 {
			t.Errorf("%d patterns were matched outside the core", len(c.patterns.patterns))
		}
	})
}
