package activity

import (
	"fmt"
	"net/netip"
	"testing"
)

// step is what clients do at their n-th turn.
type step func(t *timedTable, n int)

func failLogin(t *timedTable, id string) { t.NoteFailedLogin("", id, netip.IPv6Loopback(), "PLAIN") }

// startProducers gives a transactional id to the clients in turn. Each closes its connection just before the overlap-th start after its own.
// If fencedAge is not negative, a request of the producer that is so many starts old is rejected after each start.
func startProducers(overlap, fencedAge int, ids ...string) step {
	var conns []*Conn
	return func(t *timedTable, n int) {
		if n >= overlap {
			conns[n-overlap].Close()
		}
		conns = append(conns, t.connect(ids[n%len(ids)]))
		conns[n].NoteProducerStart("payments", 7, int16(n))
		if fencedAge >= 0 {
			t.NoteFenced("payments", 7, int16(n-fencedAge))
		}
	}
}

func TestTroubles(t *testing.T) {
	const never = -1
	for _, c := range []struct {
		name          string
		every, within int // seconds
		hasManyIDs    bool
		step          step
	}{
		{"wrong password, Java", 1, 45, false, func(t *timedTable, _ int) { failLogin(t, "app") }},
		{"wrong password, librdkafka", 10, 45, false, func(t *timedTable, _ int) { failLogin(t, "app") }},
		{"wrong password, librdkafka with three brokers", 30, 120, false, func(t *timedTable, _ int) { failLogin(t, "app") }},
		{"wrong password, a new producer each time", 1, 45, true, func(t *timedTable, n int) { failLogin(t, fmt.Sprint("producer-", n)) }},
		{"a command with retries and a typo", 200, never, false, func(t *timedTable, _ int) {
			for range 10 {
				failLogin(t, "barnabas")
			}
		}},
		{"a large record", 60, 0, false, func(t *timedTable, _ int) { t.connect("app").NoteTooLarge("orders", 2, "max.message.bytes", 1) }},
		{"a connection for each record, three brokers", 3, 75, false, func(t *timedTable, _ int) { write(t.connect("app"), 1).Close() }},
		{"a producer for each record", 1, 75, true, func(t *timedTable, n int) { write(t.connect(fmt.Sprint("producer-", n)), 1).Close() }},
		{"a frequent job", 5, never, false, func(t *timedTable, _ int) { write(t.connect("job"), 1).Close() }},
		{"a tool that polls", 1, never, false, func(t *timedTable, _ int) { t.connect("barnabas").Close() }},
		{"200 jobs at once", 60, never, false, func(t *timedTable, _ int) {
			for i := range 200 {
				write(t.connect(fmt.Sprint("job-", i)), 1).Close()
				write(t.connect("rdkafka"), 1).Close()
			}
		}},
		{"30 jobs, each once a minute", 2, never, false, func(t *timedTable, n int) { write(t.connect(fmt.Sprint("job-", n%30)), 1).Close() }},
		{"rivals with the same client id", 5, 45, false, startProducers(2, 1, "app")},
		{"rivals that other brokers reject", 5, 45, false, startProducers(2, -1, "blue", "green")},
		{"deployments that fence the old instance", 90, never, false, startProducers(2, 1, "blue", "green")},
		{"restarts", 2, never, false, startProducers(1, -1, "blue", "green")},
		{"transactions that time out", 2, never, false, startProducers(1, 0, "app")},
		{"reuse for each checkpoint", 1, never, false, startProducers(2, -1, "sink")},
		{"reuse by a pool of producers", 1, never, false, startProducers(1000, -1, "sink-1", "sink-2")},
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
				got := table.Troubles()
				isDue, isNamed := c.within != never && second >= c.within, len(got) == 1 && got[0].HasManyIDs == c.hasManyIDs
				if (c.within == never && len(got) > 0) || (isDue && !isNamed) {
					t.Fatalf("after %d s: %+v", second, got)
				}
			}
			table.pass(maxWindow)
			for _, left := range table.streaks {
				if len(left.byKey)+len(left.bySource) > 0 {
					t.Errorf("left are %+v", left)
				}
			}
		})
	}
}

func TestChangingIDsDoNotHideAnotherCulprit(t *testing.T) {
	table := newTimedTable()
	for round := range 5 {
		for i := range 1000 {
			failLogin(table, fmt.Sprint("producer-", round, i))
		}
		failLogin(table, "billing")
		table.pass(1)
	}
	if got := table.Troubles(); len(got) != 2 || got[1].Client.ClientID != "billing" {
		t.Errorf("got %+v", got)
	}
}

func TestOneSourceDoesNotTakeAllTroubles(t *testing.T) {
	table := newTimedTable()
	for range 5 {
		for i := range 4 * maxTroubles {
			failLogin(table, string(rune('a'+i/2)))
		}
		table.NoteFailedLogin("User:admin", "quiet", netip.MustParseAddr("192.0.2.1"), "PLAIN")
		table.pass(1)
	}
	if got := table.Troubles(); len(got) != maxTroubles || got[1].Client.ClientID != "quiet" {
		t.Errorf("got %+v", got)
	}
}
