package activity

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
)

// Interval is the time between two calls of [Table.Advance].
const Interval = 15 * time.Second

const (
	maxRows          = 4096
	maxPrincipalRows = 3072
	maxOriginRows    = 1024 // an origin is a principal at one host
	// Shared rows, which stand for many clients, may exceed maxRows and maxPrincipalRows by spareRows.
	spareRows = 256

	maxFlows          = 16384
	maxPrincipalFlows = 12288
	maxRowFlows       = 2048

	maxNameBytes     = 128
	maxSoftwareBytes = 32

	// keptIntervals is how long a flow, or a row without connections, stays after its last traffic.
	keptIntervals = 20
	// If an origin has more than maxDeparted rows of short-lived clients, it probably uses a new client id each time. These rows are then
	// merged into one.
	maxDeparted = 16
)

// Table has the clients of a broker. Lock order: Table.mu, then row.mu or Table.troubleMu.
type Table struct {
	// Reviewer must be set before the table is used. If it is nil, a notice does not end as soon as its cause is gone, and does not
	// suggest an ACL.
	Reviewer Reviewer

	interval atomic.Int64 // the number of the present interval; changed with mu held
	flows    atomic.Int64
	// lacksFlowsUntil is set when a flow finds no room in the table. It is the interval in which that flow would have expired. Until
	// then, the table's flows may be incomplete.
	lacksFlowsUntil atomic.Int64
	newFlows        chan struct{}

	mu           sync.Mutex
	rows         map[trafficapi.Name]*row
	origins      map[trafficapi.Name]int // the number of rows of each origin
	principals   map[string]*account
	older, newer time.Time // when the previous and the present interval began

	troubleMu  sync.Mutex
	reconnects reconnects
	failures   [pools]streakPool
}

// account counts the rows and flows of one principal.
type account struct {
	rows  int
	flows atomic.Int64
}

// meter is a counter. Its fields older and newer are the values that it had at the times Table.older and Table.newer. Table.mu guards
// these two fields.
type meter struct {
	atomic.Int64
	older, newer int64
}

// advance begins a new interval, and reports whether the counter has grown in the interval that has ended.
func (m *meter) advance() bool {
	m.older, m.newer = m.newer, m.Load()
	return m.older != m.newer
}

func (m *meter) absorb(other *meter) {
	m.Add(other.Load())
	m.older += other.older
	m.newer += other.newer
}

func (m *meter) rate(seconds float64) float64 { return float64(m.Load()-m.older) / seconds }

// The meters of a row.
const (
	bytesIn = iota
	bytesOut
	produced
	fetched
	crossRack
	requests
	failures
	throttleNanos
	meters
)

// row holds the counters of one client, which is a combination of principal, client id and host. In a shared row, some parts of the name
// are [trafficapi.Many].
type row struct {
	name    trafficapi.Name
	account *account
	meters  [meters]meter
	roles   atomic.Uint32 // see Conn.NoteRole

	arrivals                        atomic.Uint64 // a bit for each listener; see Conn.NoteArrival
	leaderLookup, coordinatorLookup lookup

	rack        atomic.Pointer[string] // expires like the rates, because the operator can assign a network to another rack
	isRackFresh atomic.Bool            // the rack was noted in this interval

	lastError lastError // guarded by Table.troubleMu

	// Guarded by Table.mu.
	example, software, version string
	isNode                     bool
	open, opened               int   // the connections that are open now, and that were ever opened
	created, active            int64 // the intervals in which the row was created, and was last active

	mu        sync.Mutex
	flows     map[flowKey]*flow
	isRemoved bool
}

// rackName returns "" if the rack is unknown, or if the row stands for many hosts.
func (r *row) rackName() string {
	if rack := r.rack.Load(); rack != nil && r.name.Host != trafficapi.Many {
		return *rack
	}
	return ""
}

// flow counts the bytes that one client writes to one topic, or reads from it.
type flow struct {
	flowKey
	bytes  meter
	active int64               // the last interval with traffic
	row    atomic.Pointer[row] // nil once the flow is removed

	isClosed atomic.Pointer[atomic.Bool] // points to Conn.isClosed of a connection that has carried the flow
}

type flowKey struct {
	topic  string
	writes bool
}

// NewTable returns an empty table whose first interval begins now.
func NewTable(now time.Time) *Table {
	return &Table{rows: map[trafficapi.Name]*row{}, origins: map[trafficapi.Name]int{}, principals: map[string]*account{},
		older: now, newer: now, newFlows: make(chan struct{}, 1),
		failures: [pools]streakPool{ofApplications: newStreakPool(384, 30), ofOutages: newStreakPool(128, 5), ofAbsences: newStreakPool(128, 10),
			beforeLogin: newStreakPool(128, 10)}}
}

// NewFlows returns a channel that receives a value when a client begins to write or read a topic.
func (t *Table) NewFlows() <-chan struct{} { return t.newFlows }

// clip returns a copy of the beginning of a client's string, in valid UTF-8.
func clip(s string, most int) string {
	return strings.Clone(strings.ToValidUTF8(s[:min(len(s), most)], "?"))
}

func originOf(n trafficapi.Name) trafficapi.Name {
	n.ClientID = trafficapi.Many
	return n
}

// rowLocked returns the row for a name, or a shared row if the table has no room for another row.
//
// The last quarter of each limit is reserved for lasting connections (isLasting), which have kept their name since an earlier interval.
// Otherwise clients that keep changing their ids could fill the table, and long-lived clients would get no rows.
func (t *Table) rowLocked(name trafficapi.Name, isLasting bool) *row {
	quarters := 3
	if isLasting {
		quarters = 4
	}
	hasRoom := t.hasRoomLocked(name, maxRows/4*quarters, maxPrincipalRows/4*quarters) && t.origins[originOf(name)] < maxOriginRows/4*quarters
	if hasRoom || t.rows[name] != nil {
		return t.ensureRowLocked(name)
	}
	return t.sharedRowLocked(name)
}

func (t *Table) hasRoomLocked(name trafficapi.Name, inAll, forPrincipal int) bool {
	a := t.principals[name.Principal]
	return len(t.rows) < inAll && (a == nil || a.rows < forPrincipal)
}

// sharedRowLocked returns the most specific shared row that exists or has room. It first tries the row for the client's principal and
// host, then the row for its principal, and last the row for all clients.
func (t *Table) sharedRowLocked(client trafficapi.Name) *row {
	name := originOf(client)
	if t.rows[name] == nil && !t.hasRoomLocked(name, maxRows+spareRows/2, maxPrincipalRows+spareRows/4) {
		name.Host = trafficapi.Many
	}
	if t.rows[name] == nil && !t.hasRoomLocked(name, maxRows+spareRows, maxPrincipalRows+spareRows) {
		name.Principal = trafficapi.Many
	}
	r := t.ensureRowLocked(name)
	r.example = client.ClientID
	return r
}

func (t *Table) ensureRowLocked(name trafficapi.Name) *row {
	if r := t.rows[name]; r != nil {
		return r
	}
	if t.principals[name.Principal] == nil {
		t.principals[name.Principal] = new(account)
	}
	r := &row{name: name, account: t.principals[name.Principal], created: t.interval.Load(), active: t.interval.Load()}
	t.rows[name] = r
	t.origins[originOf(name)]++
	r.account.rows++
	return r
}

// removeLocked removes a row without connections, and returns its flows.
func (t *Table) removeLocked(r *row) (flows []*flow) {
	origin := originOf(r.name)
	delete(t.rows, r.name)
	t.origins[origin]--
	if t.origins[origin] == 0 {
		delete(t.origins, origin)
	}
	r.account.rows--
	if r.account.rows == 0 {
		delete(t.principals, r.name.Principal)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, f := range r.flows {
		t.releaseFlow(f)
		flows = append(flows, f)
	}
	r.flows, r.isRemoved = nil, true
	return flows
}

// flowOf returns a flow of a row, or nil if there is no room for it.
func (t *Table) flowOf(r *row, key flowKey) *flow {
	r.mu.Lock()
	defer r.mu.Unlock()
	if f := r.flows[key]; f != nil || r.isRemoved {
		return f
	}
	select {
	case t.newFlows <- struct{}{}:
	default:
	}
	isFull := len(r.flows) >= maxRowFlows || r.account.flows.Load() >= maxPrincipalFlows || t.flows.Load() >= maxFlows
	if isFull {
		t.lacksFlowsUntil.Store(t.interval.Load() + keptIntervals)
		return nil
	}
	if r.flows == nil {
		r.flows = map[flowKey]*flow{}
	}
	f := &flow{flowKey: key, active: t.interval.Load()}
	f.row.Store(r)
	r.flows[key] = f
	r.account.flows.Add(1)
	t.flows.Add(1)
	return f
}

func (t *Table) releaseFlow(f *flow) {
	f.row.Swap(nil).account.flows.Add(-1)
	t.flows.Add(-1)
}

// Advance begins the next interval, and removes what has expired.
func (t *Table) Advance(now time.Time) {
	t.advanceStreaks()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.older, t.newer = t.newer, now
	ended := t.interval.Add(1) - 1
	isCrowded := len(t.rows) > maxRows/2
	departed := map[trafficapi.Name][]*row{}
	for _, r := range t.rows {
		t.advanceRowLocked(r, ended)
		switch idle := ended - r.active; {
		case r.open > 0:
			t.noteSilenceLocked(r, ended)
		case idle >= keptIntervals, idle > 0 && isCrowded:
			t.removeLocked(r)
		case r.isShortLived():
			departed[originOf(r.name)] = append(departed[originOf(r.name)], r)
		}
	}
	for _, rows := range departed {
		if len(rows) > maxDeparted {
			t.mergeLocked(rows)
		}
	}
}

func (t *Table) advanceStreaks() {
	t.troubleMu.Lock()
	defer t.troubleMu.Unlock()
	t.reconnects.advance()
	for i := range t.failures {
		t.failures[i].advance(t.interval.Load() + 1)
	}
}

// isShortLived is false for a client that comes back under the same id. One instance of a client needs up to four connections.
func (r *row) isShortLived() bool {
	return r.opened <= 4 && r.active-r.created <= 1 && r.name.ClientID != trafficapi.Many
}

func (t *Table) advanceRowLocked(r *row, ended int64) {
	wasRackNoted := r.isRackFresh.Swap(false)
	if !wasRackNoted {
		r.rack.Store(nil)
	}
	for i := range r.meters {
		if r.meters[i].advance() {
			r.active = ended
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	before := len(r.flows)
	for key, f := range r.flows {
		if f.bytes.advance() {
			f.active = ended
		} else if ended-f.active >= keptIntervals {
			t.releaseFlow(f)
			delete(r.flows, key)
		}
	}
	if len(r.flows) < before { // a map does not shrink
		r.flows = maps.Collect(maps.All(r.flows))
	}
}

// mergeLocked moves the counts of rows into the row of their origin.
func (t *Table) mergeLocked(rows []*row) {
	for _, r := range rows {
		flows := t.removeLocked(r)
		shared := t.sharedRowLocked(r.name)
		shared.software, shared.version, shared.active = r.software, r.version, t.interval.Load()
		shared.arrivals.Or(r.arrivals.Load())
		shared.rack.CompareAndSwap(nil, r.rack.Load())
		t.troubleMu.Lock()
		if r.lastError.atMs > shared.lastError.atMs {
			shared.lastError = r.lastError
		}
		t.troubleMu.Unlock()
		for i := range r.meters {
			shared.meters[i].absorb(&r.meters[i])
		}
		for _, f := range flows {
			if sum := t.flowOf(shared, f.flowKey); sum != nil {
				sum.bytes.absorb(&f.bytes)
				sum.active = max(sum.active, f.active)
			}
		}
	}
}

// Clients returns all rows, in no order.
func (t *Table) Clients(now time.Time) []trafficapi.Client {
	t.mu.Lock()
	defer t.mu.Unlock()
	seconds := max(1, now.Sub(t.older).Seconds())
	all := make([]trafficapi.Client, 0, len(t.rows))
	for _, r := range t.rows {
		rate := func(meter int) float64 { return r.meters[meter].rate(seconds) }
		all = append(all, trafficapi.Client{Name: r.name, Example: r.example, Software: r.software, Version: r.version, IsNode: r.isNode,
			Connections: r.open, BytesIn: rate(bytesIn), BytesOut: rate(bytesOut), Produced: rate(produced), Fetched: rate(fetched),
			Rack: r.rackName(), CrossRack: rate(crossRack),
			Requests: rate(requests), Errors: rate(failures), Throttle: rate(throttleNanos) / 1e9, IsNew: r.active == r.created, LastError: t.lastErrorOf(r)})
	}
	return all
}

// TopicClients returns the writers and readers of topics, in no order, and reports whether some may have found no room.
func (t *Table) TopicClients(topics []string, now time.Time) (byTopic map[string][]trafficapi.TopicClient, isPartial bool) {
	byTopic = map[string][]trafficapi.TopicClient{}
	for _, topic := range topics {
		byTopic[topic] = nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	seconds := max(1, now.Sub(t.older).Seconds())
	for _, r := range t.rows {
		r.mu.Lock()
		for _, f := range r.flows {
			if list, isWanted := byTopic[f.topic]; isWanted {
				byTopic[f.topic] = append(list, trafficapi.TopicClient{Name: r.name, Writes: f.writes, Bytes: f.bytes.rate(seconds),
					IsConnected: !r.isNode && f.isConnected()})
			}
		}
		r.mu.Unlock()
	}
	return byTopic, t.interval.Load() < t.lacksFlowsUntil.Load()
}
