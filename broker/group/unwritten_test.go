package group

import (
	"fmt"
	"strings"
	"testing"
)

// A member leaves while nothing can be written, in a group that is larger than a batch may be. When writes succeed again,
// nothing is left of the member, and it can come back.
func TestFailedWriteIsMadeUpFor(t *testing.T) {
	const size = 100
	kinds := map[string]func(*testing.T) (s *consumers, beat func(member int, leaves bool) int16){
		"consumer": func(t *testing.T) (*consumers, func(int, bool) int16) {
			s, members := newConsumers(t, map[string]int32{"jobs": 2 * size}), [size]*client{}
			for i := range members {
				members[i] = &client{id: fmt.Sprintf("member%d.", i), names: []string{"jobs"}}
			}
			return s, func(i int, leaves bool) int16 {
				if leaves {
					members[i].epoch = epochLeave
				}
				code := s.beat(members[i]).ErrorCode
				if code != 0 || leaves {
					members[i].epoch = epochJoin
				}
				return code
			}
		},
		"share": func(t *testing.T) (*consumers, func(int, bool) int16) {
			s, members := newSharers(t, map[string]int32{"jobs": 2 * size}), [size]*client{}
			for i := range members {
				members[i] = &client{id: fmt.Sprintf("member%d.", i), names: []string{"jobs"}}
			}
			return s.consumers, func(i int, leaves bool) int16 {
				if leaves {
					members[i].epoch = epochLeave
				}
				code := s.beat(members[i]).ErrorCode
				if code != 0 || leaves {
					members[i].epoch = epochJoin
				}
				return code
			}
		},
		"streams": func(t *testing.T) (*consumers, func(int, bool) int16) {
			s, members := newStreamsApp(t, 0, map[string]int32{"words": 2 * size}), [size]*instance{}
			for i := range members {
				members[i] = newInstance(fmt.Sprintf("member%d.", i), "p")
			}
			return s, func(i int, leaves bool) int16 {
				if leaves {
					members[i].epoch = epochLeave
				}
				code := s.beatStreams(members[i]).ErrorCode
				if code != 0 || leaves {
					members[i].epoch = epochJoin
				}
				return code
			}
		},
	}
	for kind, begin := range kinds {
		t.Run(kind, func(t *testing.T) {
			s, beat := begin(t)
			var code int16
			rounds := func(first int) {
				for range 20 {
					code = 0
					for i := first; i < size; i++ {
						code = max(code, beat(i, false))
					}
					s.nowMs += 500
				}
			}
			rounds(0)
			for _, r := range s.log {
				s.maxBytes += (len(r.key) + len(r.value)) / 2
			}
			s.fails = true
			beat(0, true)
			s.fails = false
			rounds(1)
			if code != 0 {
				t.Errorf("heartbeats still get %d", code)
			}
			for key := range s.log {
				if strings.Contains(key, "member0.") {
					t.Errorf("%q of the member that has left is still there", key)
				}
			}
			if code := beat(0, false); code != 0 {
				t.Errorf("the member that comes back gets %d", code)
			}
		})
	}
}
