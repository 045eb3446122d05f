package drift

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	askTimeout = 5 * time.Second
	// While brokers differ or do not respond, the pause between two rounds doubles from minPause to maxPause. Otherwise it is
	// idlePause: a broker's settings change only when it registers again or the metadata changes, and both start a round.
	minPause  = 100 * time.Millisecond
	maxPause  = 30 * time.Second
	idlePause = 10 * time.Minute
	// spreadPause is the time after which all brokers are asked once more when a dynamic setting has changed. In the first
	// round, a broker may not have applied the change yet.
	spreadPause = 2 * time.Second
)

// Options of a Monitor. All are required.
type Options struct {
	NodeID int32
	// Clustered is false for a standalone broker, which has nothing to compare.
	Clustered bool
	Config    func() *config.Config // the effective settings of this broker
	// Ask connects to another broker and calls [Ask].
	Ask func(ctx context.Context, broker int32) (Settings, error)
	// OnFloor is called after the floor has changed, without a lock held.
	OnFloor func()
}

// Report is the result of the last comparison. It is immutable.
type Report struct {
	Floor       Floor
	Differences []Difference
	// Machines has the machine of each broker that has reported one. That of a broker that is down is the last known one.
	Machines map[int32]Machine
	// Unheard has the brokers whose present settings are not known, with the reason. Brokers that are down are listed only
	// while Waiting is true.
	Unheard map[int32]error
	// Waiting is true from the start until every running broker, and with this one a majority of all brokers, has responded.
	// Until then the floor keeps everything. A broker that is lost for good thus does not suspend retention, unless it is
	// one of two.
	Waiting bool
	// LacksClocks is true while the clocks of too few brokers are known. Nothing expires then.
	LacksClocks bool

	majorityClock reading // zero if no other broker has a clock to compare
}

var (
	errNotAsked = errors.New("it has not responded yet")
	errDown     = errors.New("it is down")
)

// peerState is what is known of another broker. It is kept while the broker is down, and dropped when the broker has left the
// cluster.
type peerState struct {
	settings     Settings         // nil if the broker has never responded
	registration *metadata.Broker // the registration under which it gave the settings
	err          error            // why the last request failed
	clock        reading          // zero if it has reported none
}

// Monitor keeps a [Report] up to date. Any number of goroutines may use it.
type Monitor struct {
	// Constant after New.
	opts    Options
	changed chan struct{}      // has room for one signal: the brokers or their dynamic settings have changed
	refresh chan chan struct{} // Run closes each channel after the next round

	image  atomic.Pointer[metadata.Image]
	report atomic.Pointer[Report]

	mu           sync.Mutex // a leaf lock; never held during a request
	peers        map[int32]peerState
	described    *config.Config
	own          Settings // of described
	ownClock     reading  // from the last round that asked all brokers
	running      bool     // Run has begun, so the image has this broker's registration and all earlier ones
	informed     bool     // the wait that Report.Waiting describes is over
	reconfigured bool     // a dynamic setting of brokers has changed since the last round began
}

// New returns a monitor that has heard from no other broker.
func New(opts Options) *Monitor {
	m := &Monitor{opts: opts, changed: make(chan struct{}, 1), refresh: make(chan chan struct{}), peers: map[int32]peerState{}}
	m.image.Store(metadata.EmptyImage())
	m.report.Store(&Report{})
	if opts.Clustered {
		m.report.Store(&Report{Floor: KeepAll(), Waiting: true, LacksClocks: true})
	}
	return m
}

// Report returns the result of the last comparison.
func (m *Monitor) Report() *Report { return m.report.Load() }

// Apply notes a change of the metadata. Options.Config must already include it.
func (m *Monitor) Apply(d *metadata.Delta, image *metadata.Image) {
	m.image.Store(image)
	reconfigured := slices.ContainsFunc(d.Configs, d.ReconfiguresBrokers)
	if !m.opts.Clustered || (!reconfigured && slices.Equal(d.Before.Brokers(), image.Brokers())) {
		return
	}
	m.update(func() { m.reconfigured = m.reconfigured || reconfigured })
	select {
	case m.changed <- struct{}{}:
	default:
	}
}

// Refresh waits until the other brokers have been asked again, or until ctx ends. It returns at once if all agree. A caller
// that acts on a difference thus does not see one that has just been fixed, or miss that of a broker that has just joined.
func (m *Monitor) Refresh(ctx context.Context) {
	if m.Report().allBrokersAgree() {
		return
	}
	done := make(chan struct{})
	select {
	case m.refresh <- done:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

func (r *Report) allBrokersAgree() bool {
	return !r.Waiting && len(r.Differences) == 0 && len(r.Unheard) == 0
}

// Run asks the other brokers until ctx ends. The broker calls it once it is registered and unfenced.
func (m *Monitor) Run(ctx context.Context) {
	if !m.opts.Clustered {
		return
	}
	m.update(func() { m.running, m.ownClock = true, readOwnClock() })
	var waiters []chan struct{}
	backoff := pace.Backoff{First: minPause, Max: maxPause}
	all, disagreements := true, 0
	for {
		reconfigured := m.fetchPeerSettings(ctx, all)
		for _, done := range waiters {
			close(done)
		}
		pause := idlePause
		if !m.Report().allBrokersAgree() || !m.clocksAgree() {
			disagreements++
			pause = backoff.After(disagreements)
		}
		if reconfigured {
			pause = min(pause, spreadPause)
		}
		// Clients can start rounds through Refresh, so there is a rest after each.
		if pace.Sleep(ctx, minPause) != nil {
			return
		}
		waiters, all = nil, true
		select {
		case <-ctx.Done():
			return
		case <-m.changed:
			all, disagreements = reconfigured, 0
		case done := <-m.refresh:
			waiters = append(m.takeWaiters(), done)
		case <-time.After(pause - minPause):
		}
	}
}

// takeWaiters returns the channels of all calls of Refresh that are waiting, so that one round serves them all.
func (m *Monitor) takeWaiters() (waiters []chan struct{}) {
	for {
		select {
		case done := <-m.refresh:
			waiters = append(waiters, done)
		default:
			return waiters
		}
	}
}

// fetchPeerSettings asks the running brokers whose settings may have changed, or all of them. It reports whether a dynamic setting had
// changed since the round before.
func (m *Monitor) fetchPeerSettings(ctx context.Context, all bool) (reconfigured bool) {
	m.mu.Lock()
	reconfigured, m.reconfigured = m.reconfigured, false
	known := maps.Clone(m.peers)
	m.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var asking sync.WaitGroup
	for _, b := range m.image.Load().Brokers() {
		p := known[b.ID]
		if b.ID == m.opts.NodeID || b.Fenced || (!all && !reconfigured && p.registration == b) {
			continue
		}
		asking.Go(func() {
			asked := time.Now()
			settings, err := m.opts.Ask(ctx, b.ID)
			p.err = err
			if err == nil {
				p.settings, p.registration = settings, b
				p.clock = settings.clock(asked)
			}
			m.mu.Lock()
			defer m.mu.Unlock()
			m.peers[b.ID] = p
		})
	}
	asking.Wait()
	m.update(func() {
		if all {
			m.ownClock = readOwnClock()
		}
	})
	return reconfigured
}

// update calls change with mu held, and makes a new report.
func (m *Monitor) update(change func()) {
	m.mu.Lock()
	change()
	before := m.Report()
	now := before
	if m.running {
		now = m.compareLocked(m.image.Load())
		m.report.Store(now)
	}
	m.mu.Unlock()
	if now.Floor != before.Floor {
		m.opts.OnFloor()
	}
}

// ownSettingsLocked describes each configuration only once, because that costs more than the rest of a comparison.
func (m *Monitor) ownSettingsLocked() Settings {
	if c := m.opts.Config(); c != m.described {
		m.described, m.own = c, Of(c)
	}
	return m.own
}

func (m *Monitor) compareLocked(image *metadata.Image) *Report {
	// With ZooKeeper a broker that is down has no registration, and only its replicas show that it belongs to the cluster.
	replicas := sync.OnceValue(func() map[int32]int { return countReplicas(image) })
	maps.DeleteFunc(m.peers, func(id int32, _ peerState) bool { return image.Broker(id) == nil && replicas()[id] == 0 })

	r := &Report{Unheard: map[int32]error{}, Machines: map[int32]Machine{}}
	for _, b := range image.Brokers() {
		if p := m.peers[b.ID]; b.ID != m.opts.NodeID && !b.Fenced && p.registration != b {
			r.Unheard[b.ID] = p.err
			if p.err == nil {
				r.Unheard[b.ID] = errNotAsked
			}
		}
	}
	own := m.ownSettingsLocked()
	brokers := map[int32]Settings{m.opts.NodeID: own}
	for id, p := range m.peers {
		if p.settings != nil {
			brokers[id] = withClusterValues(p.settings, own)
			r.Floor.raise(brokers[id])
		}
	}
	r.Differences = Compare(brokers, replicas)
	for id, s := range brokers {
		if v := s[keyMachine]; v.Text != "" {
			r.Machines[id] = Machine{Name: v.Text, IsStated: v.Source != kmsg.ConfigSourceDefaultConfig}
		}
	}
	r.majorityClock, r.LacksClocks = m.compareClocksLocked(image, replicas())
	if m.informed {
		return r
	}

	down := slices.Collect(maps.Keys(replicas()))
	for _, b := range image.Brokers() {
		down = append(down, b.ID)
	}
	slices.Sort(down)
	down = slices.DeleteFunc(slices.Compact(down), func(id int32) bool { return brokers[id] != nil || image.IsAlive(id) })
	r.Waiting = !image.IsAlive(m.opts.NodeID) || len(r.Unheard) > 0 || len(down) >= len(brokers)
	// A broker that is alone waits again when others join: they may be the cluster whose records it is about to get.
	m.informed = !r.Waiting && len(brokers) > 1
	if r.Waiting {
		r.Floor.raise(withClusterValues(unreachablePeerPlaceholder(), own))
		for _, id := range down {
			r.Unheard[id] = errDown
		}
	}
	return r
}

// withClusterValues returns the settings of another broker with the values that are set for the cluster, as own has them.
// Such a value holds for a broker that is down too, so it takes effect without that broker's response.
func withClusterValues(other, own Settings) Settings {
	s := maps.Clone(other)
	for key, v := range other {
		if own[key].Source == clusterWide && v.Source != perBroker {
			s[key] = own[key]
		}
	}
	return s
}

func countReplicas(image *metadata.Image) map[int32]int {
	counts := map[int32]int{}
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			for _, id := range p.Replicas {
				counts[id]++
			}
		}
	}
	return counts
}
