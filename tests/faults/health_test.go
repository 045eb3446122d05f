//go:build peers

package faults

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// recovery is the time after a fault in which its broker does not count as healthy. A controller that is elected in that time
// has not heard the broker yet, and TCP may still wait to send again.
const recovery = 5 * time.Second

var (
	fencingLine  = regexp.MustCompile(`Fencing broker (\d+) because (?:its session has timed out|it has closed its connections|its metadata stays behind)`)
	demotionLine = regexp.MustCompile(`demoting a broker .*?\bbroker\W+(\d+)`)
	lastHeard    = regexp.MustCompile(`lastHeard\W+([0-9T:-]+Z)`)
)

// healthWatch knows when each broker last had a fault, and finds fencings and demotions that no fault explains. Unlike
// [fencingWatch], it also judges the other brokers during a fault, and the time between faults. The zero value is ready for use.
type healthWatch struct {
	harmed    []int32             // by the fault that lasts now
	healedAt  map[int32]time.Time // the end of the last fault of each broker
	read      map[int32]int64     // bytes of each node's log that have been judged
	readAt    time.Time
	explained int // fencings and demotions of brokers that had a fault
}

// harm notes that the present fault happens to these brokers.
func (w *healthWatch) harm(ids ...int32) { w.harmed = append(w.harmed, ids...) }

// heal notes the end of the present fault.
func (w *healthWatch) heal(at time.Time) {
	if w.healedAt == nil {
		w.healedAt = map[int32]time.Time{}
	}
	for _, id := range w.harmed {
		w.healedAt[id] = at
	}
	w.harmed = nil
}

// judge fails if a line of a controller's log says that it has fenced or demoted a healthy broker. No fault may last at that time.
func (w *healthWatch) judge(line []byte) error {
	match := fencingLine.FindSubmatch(line)
	if match == nil {
		match = demotionLine.FindSubmatch(line)
	}
	if match == nil {
		return nil
	}
	id, err := strconv.ParseInt(string(match[1]), 10, 32)
	if err != nil {
		return err
	}
	silentSince := w.readAt // only the line of a timeout has a time
	if heard := lastHeard.FindSubmatch(line); heard != nil {
		if silentSince, err = time.Parse(time.RFC3339, string(heard[1])); err != nil {
			return err
		}
	}
	healedAt, hadFault := w.healedAt[int32(id)]
	if !hadFault || silentSince.Sub(healedAt) > recovery {
		return fmt.Errorf("the healthy broker %d has been fenced or demoted: %s", id, bytes.TrimSpace(line))
	}
	w.explained++
	return nil
}

// checkHealthy judges what the nodes have logged since its last call. It does so only in runs with a distance: the others
// must also pass on a machine that is too busy to let each broker send its heartbeats.
func (r *run) checkHealthy() error {
	if !r.HasDistance() {
		return nil
	}
	w, now := &r.health, time.Now()
	if w.read == nil {
		w.read = map[int32]int64{}
	}
	for _, n := range slices.Concat(r.c.Nodes(), r.c.ControllerNodes()) {
		logged, err := readLog(n, w.read[n.ID])
		if err != nil {
			return err
		}
		logged = logged[:bytes.LastIndexByte(logged, '\n')+1] // the last line may not be whole yet
		w.read[n.ID] += int64(len(logged))
		for line := range bytes.Lines(logged) {
			if err := w.judge(line); err != nil {
				return fmt.Errorf("node %d: %w", n.ID, err)
			}
		}
	}
	w.readAt = now
	return nil
}

// harmAllIfController notes a fault of the link to n. If n leads the metadata, the heartbeats of all brokers use that link.
func (r *run) harmAllIfController(n *cluster.Node) error {
	if !r.HasDistance() {
		return nil
	}
	controller, err := r.c.Controller()
	if controller == n {
		for _, other := range r.c.Nodes() {
			r.health.harm(other.ID)
		}
	}
	return err
}

func TestOnlyBrokersWithFaultsMayBeFenced(t *testing.T) {
	healed := time.Date(2026, 1, 1, 10, 0, 0, 0, time.UTC)
	const timedOut, refuses = " because its session has timed out lastHeard=2026-01-01T", " because it has closed its connections and refuses new ones"
	for _, tt := range []struct {
		line   string
		readAt time.Duration // after the fault
		fails  bool
	}{
		{"Fencing broker 1" + timedOut + "09:59:50Z", 0, false},
		{"Fencing broker 1" + timedOut + "10:00:04Z", time.Minute, false},
		{"Fencing broker 1" + timedOut + "10:00:06Z", 0, true},
		{"Fencing broker 2" + timedOut + "09:59:50Z", 0, true},
		{"Fencing broker 1" + refuses, -time.Second, false},
		{"Fencing broker 1" + refuses, time.Minute, true},
		{"Fencing broker 2" + refuses, -time.Second, true},
		{"Fencing broker 2 because it shuts down", 0, false},
		{"Fencing broker 2 because its metadata stays behind", 0, true},
		{"demoting a broker that makes no progress broker=1", 0, false},
		{"demoting a broker that makes no progress broker=2", 0, true},
	} {
		w := healthWatch{readAt: healed.Add(tt.readAt)}
		w.harm(1)
		w.heal(healed)
		if err := w.judge([]byte(tt.line)); (err != nil) != tt.fails {
			t.Errorf("%q, with the log last read at %v: %v", tt.line, tt.readAt, err)
		}
	}
}
