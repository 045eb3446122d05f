package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	slowRequest   = 200 * time.Millisecond // a request that takes longer may explain a wait
	pace          = 500 * time.Millisecond // see Cluster.Pace
	maxWaitsShown = 6
	maxNotesShown = 8 // of one wait
)

// Waits notes how long producers wait for acknowledgements, and what their clients see in that time. It is safe for
// concurrent use. It notes nothing before the first call of [Cluster.TakeWaits].
type Waits struct {
	handed sync.Map // when each record that is not acknowledged yet was given to its client, by *kgo.Record

	mu      sync.Mutex
	since   time.Time          // waits that began earlier are ignored; zero until the measuring begins
	longest map[waiter]wait    // since TakeWaits
	notes   map[string][]note  // by client
	leaders map[string][]int32 // the brokers that have acknowledged records since TakeWaits, in order, by partition
}

// waiter is a client, and what it waits for: a partition, or the end of a transaction.
type waiter struct{ client, what string }

type wait struct {
	waiter
	began time.Time
	took  time.Duration
}

// note is a line of a client's log, or a request that was slow or failed.
type note struct {
	at   time.Time
	text string
}

// Pace pauses a client that would else repeat its work as fast as it can, if Paced, Planned or Tiering is set. Such a client
// uses up the CPUs that all nodes share. The waits would then be those for a CPU, whatever the brokers do.
func (c *Cluster) Pace() {
	if c.Paced || c.Planned || c.Store != nil {
		time.Sleep(pace)
	}
}

// Note records that a client has waited from began until now, with success.
func (w *Waits) Note(client, what string, began time.Time) {
	this := wait{waiter: waiter{client, what}, began: began, took: time.Since(began)}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.since.IsZero() && began.After(w.since) && this.took > w.longest[this.waiter].took {
		w.longest[this.waiter] = this
	}
}

func (w *Waits) addNote(client, text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.since.IsZero() {
		w.notes[client] = append(w.notes[client], note{time.Now(), text})
	}
}

// TakeWaits returns the longest wait that has ended since the last call, and a report. The report explains the waits that
// are longer than the limit, and always the longest one. Only the goroutine of Start may call it.
func (c *Cluster) TakeWaits(limit time.Duration) (longest time.Duration, report string) {
	w := &c.Waits
	w.mu.Lock()
	defer w.mu.Unlock()
	var b strings.Builder
	waits := slices.SortedFunc(maps.Values(w.longest), func(a, b wait) int { return cmp.Compare(b.took, a.took) })
	for i, one := range waits {
		if i > 0 && (limit == 0 || one.took <= limit) {
			break
		}
		if i == maxWaitsShown {
			b.WriteString("   more producers waited longer than the limit\n")
			break
		}
		longest = max(longest, one.took)
		fmt.Fprintf(&b, "   %s waited %v for %s from %s", one.client, one.took.Round(time.Millisecond), one.what, one.began.Format("15:04:05.000"))
		before := "; acknowledged by"
		for _, id := range w.leaders[one.what] {
			fmt.Fprintf(&b, "%s broker %d (now %s)", before, id, c.nodes[id-1].Kind)
			before = ", then"
		}
		b.WriteString("\n")
		if limit > 0 && one.took > limit {
			b.WriteString(one.explain(w.notes[one.client]))
		}
	}
	if w.since.IsZero() {
		w.since = time.Now()
	}
	w.longest, w.notes, w.leaders = map[waiter]wait{}, map[string][]note{}, map[string][]int32{}
	return longest, b.String()
}

// explain lists the notes that were made during the wait, each text once.
func (one wait) explain(notes []note) string {
	var first []note
	counts := map[string]int{}
	for _, n := range notes {
		if after := n.at.Sub(one.began); after >= 0 && after <= one.took {
			counts[n.text]++
			if counts[n.text] == 1 {
				first = append(first, n)
			}
		}
	}
	var b strings.Builder
	for _, n := range first[:min(len(first), maxNotesShown)] {
		fmt.Fprintf(&b, "      +%v, %dx: %.220s\n", n.at.Sub(one.began).Round(time.Millisecond), counts[n.text], n.text)
	}
	if len(first) > maxNotesShown {
		b.WriteString("      clients.log has more\n")
	}
	return b.String()
}

// watched is the logger and the hooks of one client.
type watched struct {
	kgo.Logger
	name  string
	waits *Waits
}

// Log implements kgo.Logger.
func (c watched) Log(level kgo.LogLevel, message string, pairs ...any) {
	c.Logger.Log(level, message, pairs...)
	c.waits.addNote(c.name, fmt.Sprint(message, " ", pairs))
}

// OnProduceRecordBuffered implements kgo.HookProduceRecordBuffered.
func (c watched) OnProduceRecordBuffered(r *kgo.Record) { c.waits.handed.Store(r, time.Now()) }

// OnProduceRecordUnbuffered implements kgo.HookProduceRecordUnbuffered. The ledgers deal with records that fail.
func (c watched) OnProduceRecordUnbuffered(r *kgo.Record, err error) {
	if began, ok := c.waits.handed.LoadAndDelete(r); ok && err == nil {
		c.waits.Note(c.name, fmt.Sprintf("%s-%d", r.Topic, r.Partition), began.(time.Time))
	}
}

// OnProduceBatchWritten implements kgo.HookProduceBatchWritten.
func (c watched) OnProduceBatchWritten(broker kgo.BrokerMetadata, topic string, partition int32, _ kgo.ProduceBatchMetrics) {
	w, name := c.waits, fmt.Sprintf("%s-%d", topic, partition)
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.since.IsZero() && !slices.Contains(w.leaders[name], broker.NodeID) {
		w.leaders[name] = append(w.leaders[name], broker.NodeID)
	}
}

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (c watched) OnBrokerE2E(broker kgo.BrokerMetadata, key int16, e kgo.BrokerE2E) {
	if took := e.DurationE2E(); e.Err() != nil || (took > slowRequest && key != kmsg.Fetch.Int16()) {
		c.waits.addNote(c.name, fmt.Sprintf("%s to broker %s (port %d) took %v, error: %v", kmsg.NameForKey(key), kgo.NodeName(broker.NodeID), broker.Port,
			took.Round(10*time.Millisecond), e.Err()))
	}
}

// observe returns the options with which a client writes to the common log and, with Options.Planned, has its waits noted.
func (c *Cluster) observe(name string) []kgo.Opt {
	logger := kgo.BasicLogger(c.clientLog, kgo.LogLevelInfo, func() string { return time.Now().Format("15:04:05.000 ") + name + " " })
	if !c.Planned {
		return []kgo.Opt{kgo.WithLogger(logger)}
	}
	client := watched{Logger: logger, name: name, waits: &c.Waits}
	return []kgo.Opt{kgo.WithLogger(client), kgo.WithHooks(client)}
}
