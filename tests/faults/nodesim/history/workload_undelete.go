//go:build nodesim

package history

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// runUndelete follows docs/guides/undelete.md: a deleted topic comes back with its records, its settings and its group's position.
func runUndelete(w *world) {
	const setting = "retention.ms=987654321"
	s := w.east
	g := s.createTopic("orders", setting).newGroup(oneIn(2))
	isTransactional := oneIn(3)
	for round := 0; round < 2 && w.hasFaults(); round++ {
		g.work(between(8*time.Second, 25*time.Second), isTransactional)
		deleted := time.Now()
		s.command("topic delete orders --execute", "UNKNOWN_TOPIC_OR_PARTITION")
		time.Sleep(rand.N(15 * time.Second))
		if !s.undelete("orders", deleted) {
			return
		}
		w.count("undeletes")
	}
	g.finish(isTransactional)
	if described := s.command("topic describe orders"); !strings.Contains(described, "987654321") {
		w.fail("the topic has lost %s: %s", setting, described)
	}
}

// undelete returns false if records are gone because a disk was full. The files of deleted topics go first then.
func (s *site) undelete(topic string, deleted time.Time) bool {
	const loss = "may lack records"
	line := "topic undelete " + topic + " --execute"
	wasFull := func(m *machine) bool { return m.fullUntil.After(deleted.Add(-10 * time.Second)) }
	for s.world.hasFaults() {
		if !strings.Contains(s.command(line, loss), loss) {
			return true
		}
		time.Sleep(3 * time.Second)
	}
	if slices.ContainsFunc(s.brokers, wasFull) {
		return !strings.Contains(s.command(line, loss), loss)
	}
	s.command(line)
	return true
}
