//go:build long

package oncall

import (
	"flag"
	"testing"
	"time"
)

var duration = flag.Duration("d", time.Hour, "how long TestHealthyLoadRaisesNoIncident runs")

// Every five minutes all groups restart their members, one after the other. A member comes back with the same client id.
func TestHealthyLoadRaisesNoIncident(t *testing.T) {
	s := startScene(t)
	checks, restarts := 0, 0
	watch := func(d time.Duration) {
		for end := time.Now().Add(d); time.Now().Before(end); checks++ {
			time.Sleep(10 * time.Second)
			if now := s.status(); !now.Healthy || len(now.Notices) > 0 {
				t.Errorf("at %s: %+v", time.Now().Format(time.TimeOnly), now)
			}
		}
	}
	committed := map[string]int64{}
	for end := time.Now().Add(*duration); time.Now().Before(end); {
		next := time.Now().Add(5 * time.Minute)
		watch(time.Minute)
		for i := range membersOfService {
			for _, v := range s.services {
				v.send("stop", v.member(i))
			}
			watch(10 * time.Second)
			for _, v := range s.services {
				v.startMember(i)
				restarts++
			}
			watch(20 * time.Second)
		}
		watch(time.Until(next))
		t.Logf("%d checks, %d restarts of members, offsets committed up to %d in all", checks, restarts, s.checkProgress(committed))
	}
	for _, line := range s.loggedIncidents() {
		t.Errorf("a broker has logged: %s", line)
	}
}

// checkProgress fails the test unless each consumer group is beyond its sum of offsets in committed. It updates these sums, and
// returns their total.
func (s *scene) checkProgress(committed map[string]int64) (total int64) {
	for _, v := range s.services {
		if v.role != "consume" {
			continue
		}
		offsets, err := s.Admin.FetchOffsets(s.t.Context(), v.topic)
		s.must(err)
		var sum int64
		for _, o := range offsets[v.topic] {
			sum += o.At
		}
		if sum <= committed[v.topic] {
			s.t.Errorf("group %s has made no progress", v.topic)
		}
		committed[v.topic] = sum
		total += sum
	}
	return total
}
