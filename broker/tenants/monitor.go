package tenants

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
)

// interval is the time between two measurements, and how long one waits for another broker.
const interval = 5 * time.Second

// collectors is how many brokers ask all others: the live ones with the lowest ids. Each other broker asks one of them.
const collectors = 3

// bytesByPrefix is the stored bytes of tenants, by tenant.Tenant.Prefix.
type bytesByPrefix = map[string]int64

// Monitor knows the rules and the stored bytes of each tenant. Its methods may be called from any goroutine.
type Monitor struct {
	broker   *request.Context
	connect  func(broker int32) kmsg.Requestor
	created  time.Time // as a collector, this broker measures at the multiples of interval after it
	settings tenant.Settings
	changed  chan struct{} // has an element if the rules have changed since Run last looked
	grown    chan struct{} // has an element if the growth of a tenant asks for a measurement

	eachGroup EachGroup // see WatchGroups

	collector collector

	measuring sync.Mutex    // held during a measurement
	others    bytesByPrefix // the last sum of the other brokers
	chosen    int           // index of the collector that is asked first
	warnings  request.RetryLog

	mu     sync.Mutex
	text   string // the value from which the rules come
	rules  *tenant.Rules
	stored bytesByPrefix // in the whole cluster, at the last measurement
	silent int           // brokers that did not respond at the last measurement

	admitted       admissions // since the last measurement began
	admittedBefore admissions // before that; nil once that measurement is published

	meters      map[string]*tenant.Meter // by prefix; replaced as a whole
	writtenThen map[*tenant.Meter]int64  // the meters at the start of the last measurement
	brokers     int                      // that took part in it
}

// New returns a Monitor without rules. The function connect returns the client for another broker.
func New(c *request.Context, connect func(broker int32) kmsg.Requestor) *Monitor {
	return &Monitor{broker: c, connect: connect, created: time.Now(), settings: config.TenantSettings{Current: c.Config},
		changed: make(chan struct{}, 1), grown: make(chan struct{}, 1), collector: collector{peers: map[int32]*peer{}},
		rules: &tenant.Rules{}, admitted: admissions{}}
}

// Apply takes the rules from an image, and reports whether it has new ones. A limit that was raised or removed ends its
// rejections before Apply returns.
func (m *Monitor) Apply(image *metadata.Image) (hasNewRules bool) {
	text := tenant.Stored(image)
	m.mu.Lock()
	if text == m.text {
		m.mu.Unlock()
		return false
	}
	rules, err := tenant.Parse(text, m.settings)
	m.text, m.rules = text, rules
	m.replaceMetersLocked()
	m.publishLocked()
	m.mu.Unlock()
	if err != nil {
		m.broker.Logger.Error("the rules for tenants cannot be read; topics cannot be changed, and stored bytes have no limit", "key", tenant.RulesKey, "err", err)
	}
	select {
	case m.changed <- struct{}{}:
	default:
	}
	return len(rules.Tenants) > 0
}

func (m *Monitor) currentRules() *tenant.Rules {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.rules
}

// Run measures at intervals while there are rules, until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	for ctx.Err() == nil {
		next := m.Measure(ctx)
		var due <-chan time.Time
		if len(m.currentRules().Tenants) > 0 {
			due = time.After(time.Until(next))
		}
		rested := time.After(minInterval)
		select {
		case <-due:
		case <-m.grown:
			select {
			case <-rested:
			case <-ctx.Done():
			}
		case <-m.changed:
		case <-ctx.Done():
		}
	}
}

// Measure finds the stored bytes of all tenants, and publishes those that are full. It returns when the next measurement is due.
//
// This broker always counts its own part itself, right after it has read its meters and admissions. So a shared or an old sum of
// the other brokers neither hides what this one has accepted, nor counts it twice.
func (m *Monitor) Measure(ctx context.Context) (next time.Time) {
	m.measuring.Lock()
	defer m.measuring.Unlock()
	began, others := time.Now(), m.otherBrokers()
	m.beginAdmissions()
	written := m.readMeters()
	stored := m.LedBytes()
	sum, err := m.sumOf(ctx, others)
	if err == nil {
		m.others = sum.Stored
		next = time.Now().Add(min(time.Duration(sum.NextMs)*time.Millisecond, interval))
	} else {
		sum.Silent, next = len(others), began.Add(interval)
		if ctx.Err() == nil && m.warnings.IsDue() {
			m.broker.Logger.Warn("cannot get the stored bytes of tenants on other brokers; the last sum is used", "err", err)
		}
	}
	for prefix, n := range m.others {
		stored[prefix] += n
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stored, m.silent = stored, sum.Silent
	m.admittedBefore = nil
	m.writtenThen, m.brokers = written, 1+len(others)
	m.publishLocked()
	return next
}

// otherBrokers returns the other live brokers in the order of their ids, or none if there are no rules.
func (m *Monitor) otherBrokers() (ids []int32) {
	if len(m.currentRules().Tenants) == 0 {
		return nil
	}
	for _, b := range m.broker.Image().Brokers() {
		if b.ID != m.broker.NodeID && !b.Fenced {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// sumOf returns the sum of the other brokers. A collector that fails is asked again only after the others have failed too. Collectors
// that are slow do not make this broker ask all others, because that would slow the cluster further. The caller holds m.measuring.
func (m *Monitor) sumOf(ctx context.Context, others []int32) (adminapi.TenantsSum, error) {
	if len(others) < collectors || m.broker.NodeID < others[collectors-1] {
		return m.awaitSum(ctx, m.joinRound(0))
	}
	asking, cancel := context.WithTimeout(ctx, interval)
	defer cancel()
	var failures error
	for tries := 0; tries < collectors && asking.Err() == nil; tries++ {
		id := others[m.chosen]
		sum, err := adminapi.OthersTenantBytes.Call(asking, m.connect(id), adminapi.TenantsAsker{Broker: m.broker.NodeID})
		if err == nil && 2*sum.Silent > len(others) {
			err = fmt.Errorf("it gets no response from %d brokers", sum.Silent)
		}
		if err == nil {
			return sum, nil
		}
		failures = errors.Join(failures, fmt.Errorf("broker %d: %w", id, err))
		m.chosen = (m.chosen + 1) % collectors
	}
	if asking.Err() == nil && errors.Is(failures, adminapi.ErrNotSupported) { // the chosen broker cannot collect, like Apache Kafka
		return m.awaitSum(ctx, m.joinRound(0))
	}
	return adminapi.TenantsSum{}, failures
}

// LedBytes returns the footprint of the partitions that this broker leads, times their replicas, plus their remote
// segments. The sizes of followers are not used, so that a reassignment or a broker that is down does not change the
// figure of a tenant.
func (m *Monitor) LedBytes() bytesByPrefix {
	rules, stored := m.currentRules(), bytesByPrefix{}
	if len(rules.Tenants) == 0 {
		return stored
	}
	for topic := range m.broker.Image().Topics() {
		tenants := rules.Of(topic.Name)
		if len(tenants) == 0 {
			continue
		}
		size := m.ledBytesOf(topic)
		for _, t := range tenants {
			stored[t.Prefix] += size
		}
	}
	m.addGroups(rules, stored)
	return stored
}

func (m *Monitor) ledBytesOf(topic *metadata.Topic) (size int64) {
	for i, p := range topic.Partitions {
		if p.Leader != m.broker.NodeID {
			continue
		}
		if remote := m.broker.Image().RemoteLog(metadata.PartitionID{TopicID: topic.ID, Partition: int32(i)}); remote.Backup == nil {
			for _, o := range remote.Objects {
				size += o.Size + o.Count*log.SegmentOverhead
			}
		}
		if hosted := m.broker.Replicas.Get(topic.Name, int32(i)); hosted != nil {
			if plog, err := hosted.Log(); err == nil {
				size += plog.Footprint() * int64(tenant.Replicas(p))
			}
		}
	}
	return size
}
