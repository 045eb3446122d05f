package activity

import (
	"fmt"
	"testing"
)

// step is what clients do at their n-th turn.
type step func(t *timedTable, n int)

func TestReconnectors(t *testing.T) {
	const never = -1
	for _, c := range []struct {
		name          string
		every, within int // seconds
		hasManyIDs    bool
		step          step
	}{
		{"a connection for each record, three brokers", 3, 75, false, func(t *timedTable, _ int) { write(t.connect("app"), 1).Close(true) }},
		{"a producer for each record", 1, 75, true, func(t *timedTable, n int) { write(t.connect(fmt.Sprint("producer-", n)), 1).Close(true) }},
		{"the broker closes", 1, never, false, func(t *timedTable, _ int) { write(t.connect("app"), 1).Close(false) }},
		{"a frequent job", 5, never, false, func(t *timedTable, _ int) { write(t.connect("job"), 1).Close(true) }},
		{"a tool that polls", 1, never, false, func(t *timedTable, _ int) { t.connect("barnabas").Close(true) }},
		{"200 jobs at once", 60, never, false, func(t *timedTable, _ int) {
			for i := range 200 {
				write(t.connect(fmt.Sprint("job-", i)), 1).Close(true)
				write(t.connect("rdkafka"), 1).Close(true)
			}
		}},
		{"30 jobs, each once a minute", 2, never, false, func(t *timedTable, n int) { write(t.connect(fmt.Sprint("job-", n%30)), 1).Close(true) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			table := newTimedTable()
			for second := range 600 {
				if second%c.every == 0 {
					c.step(table, second/c.every)
				}
				if second%15 == 7 {
					table.pass(1)
				}
				got := table.Reconnectors()
				isDue, isNamed := c.within != never && second >= c.within, len(got) == 1 && got[0].HasManyIDs == c.hasManyIDs
				if (c.within == never && len(got) > 0) || (isDue && !isNamed) {
					t.Fatalf("after %d s: %+v", second, got)
				}
			}
			table.pass(reconnectMemory)
			if left := table.reconnects; len(left.byKey)+len(left.byPrincipal) > 0 {
				t.Errorf("left are %+v", left)
			}
		})
	}
}
