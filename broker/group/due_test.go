package group

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// TestRequestComesBeforeTheTimer has requests arrive exactly when the session of the only member is over, and the
// timer, as on a busy machine, later.
func TestRequestComesBeforeTheTimer(t *testing.T) {
	jobs := map[string]int32{"jobs": 2}
	kinds := map[string]func(t *testing.T) *sharers{
		"classic": func(t *testing.T) *sharers {
			s, m := newSharers(t, jobs), &classicClient{names: []string{"jobs"}, joins: true}
			for s.turn(m); m.joins || m.syncs || m.waits; s.turn(m) {
				g := s.core.groups["g"]
				if m.waits {
					s.nowMs = g.armedMs
					s.step(tickEvent{groupID: "g", atMs: g.armedMs})
				}
			}
			return s
		},
		"consumer": func(t *testing.T) *sharers {
			s := newSharers(t, jobs)
			s.consumers.beat(&client{id: "a", names: []string{"jobs"}})
			return s
		},
		"share": func(t *testing.T) *sharers {
			s := newSharers(t, jobs)
			s.beat(&client{id: "a", names: []string{"jobs"}})
			return s
		},
		"streams": func(t *testing.T) *sharers {
			s := newSharers(t, map[string]int32{"words": 2})
			s.beatStreams(newInstance("a", "p"))
			return s
		},
	}
	requests := map[string]func(s *sharers) bool{
		"DeleteGroups": func(s *sharers) bool {
			code := protocol.ErrorCode(-1)
			s.step(deleteGroupEvent{groupID: "g", done: func(c protocol.ErrorCode) { code = c }})
			s.finishWork()
			return code == protocol.None
		},
		"ListGroups": func(s *sharers) bool {
			var list []kmsg.ListGroupsResponseGroup
			s.step(readOnlyEvent{every: true, look: func(c *core) { list = c.list(nil, nil, nil) }})
			return len(list) == 1 && list[0].GroupState == "Empty"
		},
		"a description": func(s *sharers) bool {
			members := -1
			s.step(readOnlyEvent{groupID: "g", look: func(c *core) {
				if sg := c.shares["g"]; sg != nil {
					members = len(sg.members)
					return
				}
				g := c.groups["g"]
				members = len(g.members)
				if g.consumer != nil {
					members += len(g.consumer.members)
				}
				if g.streams != nil {
					members += len(g.streams.members)
				}
			}})
			return members == 0
		},
	}
	for kind, begin := range kinds {
		for name, ask := range requests {
			t.Run(kind+"/"+name, func(t *testing.T) {
				s := begin(t)
				if ask(s) {
					t.Fatal("the member is not there before the end of its session")
				}
				if sg := s.core.shares["g"]; sg != nil {
					s.nowMs = sg.armedMs
				} else {
					s.nowMs = s.core.groups["g"].nextDeadline()
				}
				if !ask(s) {
					t.Error("the member is still there")
				}
			})
		}
	}
}

// TestOffsetDeleteComesBeforeTheTimer is the same for OffsetDelete, which a subscribed member forbids.
func TestOffsetDeleteComesBeforeTheTimer(t *testing.T) {
	s := newConsumers(t, map[string]int32{"jobs": 2})
	s.beat(&client{id: "a", names: []string{"jobs"}})
	remove := func() protocol.ErrorCode {
		offsets := []partitionOffset{{partition: partitionKey{"jobs", 0}}}
		s.step(deleteOffsetsEvent{groupID: "g", offsets: offsets, done: func(protocol.ErrorCode) {}})
		return offsets[0].code
	}
	wantCode(t, "with the member", remove(), protocol.ErrGroupSubscribedToTopic)
	s.nowMs = s.core.groups["g"].nextDeadline()
	wantCode(t, "without it", remove(), protocol.None)
}
