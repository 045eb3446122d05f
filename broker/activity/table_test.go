package activity

import (
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

// timedTable is a table with a fake clock.
type timedTable struct {
	*Table
	now time.Time
}

func newTimedTable() *timedTable { return &timedTable{Table: NewTable(time.Time{})} }

func (t *timedTable) pass(intervals int) {
	for range intervals {
		t.now = t.now.Add(Interval)
		t.Advance(t.now)
	}
}

func named(id string) Identity {
	return Identity{Name: trafficapi.Name{Principal: "User:shop", ClientID: id, Host: "10.0.0.1"}}
}

func (t *timedTable) connect(id string) *Conn {
	c := t.Connect()
	c.Identify(named(id))
	return c
}

func (t *timedTable) busiest() []trafficapi.Client { return trafficapi.SumClients(t.Clients(t.now)) }

func write(c *Conn, bytes int) *Conn {
	c.Begin(protocol.KeyProduce)
	c.CountWrite("orders", bytes)
	c.Finish(protocol.KeyProduce, bytes, 0, 0, false)
	return c
}

func TestRatesFollowTheTrafficAndRowsExpire(t *testing.T) {
	table := newTimedTable()
	c := write(table.connect("app"), 1500)
	c.Finish(protocol.KeyFetch, 150, 3000, 3*time.Second, true)
	table.pass(1)
	want := trafficapi.Client{Name: named("app").Name, Connections: 1, BytesIn: 110, BytesOut: 200, Produced: 100, Fetched: 200,
		Requests: 2.0 / 15, Errors: 1.0 / 15, Throttle: 0.2, IsNew: true}
	if got := table.busiest(); len(got) != 1 || got[0] != want {
		t.Errorf("got %+v", got)
	}
	table.pass(keptIntervals)
	if got := table.busiest()[0]; got.Requests != 0 || table.flows.Load() != 0 {
		t.Errorf("an idle client has %+v, and %d flows", got, table.flows.Load())
	}
	if n := testing.AllocsPerRun(10, func() { write(c, 1) }); n != 0 || table.flows.Load() != 1 {
		t.Errorf("%v allocations for a request, and %d flows", n, table.flows.Load())
	}
	c.Close(true)
	table.pass(keptIntervals + 1)
	if left := len(table.rows) + len(table.origins) + len(table.principals) + int(table.flows.Load()); left != 0 {
		t.Errorf("%d entries are left", left)
	}
}

func TestChangingIDsNeitherEvictNorHide(t *testing.T) {
	for _, ids := range []int{30, 3000} {
		for _, reconnects := range []bool{true, false} {
			table := newTimedTable()
			early, changing := table.connect("early"), table.Connect()
			var late *Conn
			for round := range 3 {
				for i := range ids {
					if reconnects {
						changing.Close(true)
						changing = table.Connect()
					}
					changing.Identify(named(fmt.Sprint("job-", round, "-", i)))
					write(changing, 15)
				}
				if late == nil {
					late = table.connect("late")
				}
				write(early, 150)
				write(late, 150)
				table.pass(1)
			}
			rows := table.busiest()
			labels := []string{rows[0].ClientID, rows[1].ClientID, rows[2].ClientID}
			if !slices.Equal(labels, []string{trafficapi.Many, "early", "late"}) || rows[0].Host != "10.0.0.1" || int(rows[0].BytesIn) < ids-1 {
				t.Errorf("%d ids, reconnects=%t: %+v", ids, reconnects, rows[:3])
			}
			flows, _ := table.TopicClients([]string{"orders"}, table.now)
			if writers, _ := trafficapi.SumTopicClients(flows["orders"]); writers[0].Bytes != rows[0].BytesIn {
				t.Errorf("%d ids, reconnects=%t: the first writer is %+v", ids, reconnects, writers[0])
			}
		}
	}
}

func TestMemoryIsBoundedWith100000ClientIDs(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	long := strings.Repeat("x", 200)
	for _, principals := range []int{1, 100_000} {
		before, table := heap(), newTimedTable()
		for i := range 100_000 {
			id, host := fmt.Sprint(i)+long, netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)})
			c := table.Connect()
			c.Identify(Identity{Name: trafficapi.Name{Principal: fmt.Sprint(i%principals) + long, ClientID: id, Host: host.String()}, Software: id, Version: id})
			c.join(true)
			if i < 2*maxRows {
				for _, topic := range []string{"a", "b", "c", "d"} {
					c.CountRead(topic, 1)
				}
				for _, class := range []Class{Transient, Mistake} {
					c.NoteFailure(Failure{API: "Produce", Code: 29, Class: class, Resource: acl.Topic(id), Reason: id + id,
						Denied: &acl.Action{Resource: acl.Topic(id)}}, table.now)
				}
				table.NoteFailure(Failure{Client: c.identity.Name, Class: Mistake, Listener: "SSL", Reason: id + id}, host)
			}
			write(c, 1).Close(true)
		}
		used := heap() - before
		t.Logf("%d principals: %d rows, %d flows, %d bytes", principals, len(table.rows), table.flows.Load(), used)
		if used > 9e6 {
			t.Errorf("%d bytes", used)
		}
		other := table.connect("other")
		table.pass(1)
		if principals == 1 && write(other, 1).sharesRow {
			t.Error("one principal has taken all rows")
		}
	}
}

// A consumer leaves an idle connection at its leader. The rack of that row must not outlast a change of barnabas.client.racks.
func TestRackExpiresWithTheRates(t *testing.T) {
	table := newTimedTable()
	c := table.connect("app")
	for range 3 {
		c.NoteRack(new("a"))
		table.pass(1)
		if got := table.busiest()[0].Rack; got != "a" {
			t.Errorf("an active client has the rack %q", got)
		}
	}
	table.pass(1)
	if got := table.busiest()[0].Rack; got != "" {
		t.Errorf("the rack is still %q", got)
	}
}
