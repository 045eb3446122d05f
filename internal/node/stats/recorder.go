package stats

import (
	"context"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/fault"
	"github.com/barnabas-broker/barnabas/replication"
)

// maxNameBytes limits the names of groups, resources and principals. Data about longer names is not recorded individually.
const maxNameBytes = 512

// Options of a Recorder. All are required.
type Options struct {
	Version  string        // the version of this program
	Interval time.Duration // time between two samples
	Logs     *log.Manager
	Logger   *slog.Logger
	Image    func() *metadata.Image // returns the newest metadata
	Config   func() *config.Config  // returns the effective settings, including dynamic ones
	// Authorizer decides whether a recorded denial would still be one.
	Authorizer acl.Authorizer
	// HasClusterSecret is true if the cluster secret grants ClusterAction, so that no ACL can.
	HasClusterSecret bool
	// TrafficByTopic returns the counters of each topic on this broker.
	TrafficByTopic func() iter.Seq2[string, *replication.Traffic]
	// Lags calls the given function for every partition of the groups that this broker coordinates. A figure is negative
	// if it is not known.
	Lags func(each func(group string, partition protocol.TopicPartition, lag, seconds int64))
	// IsLoadingGroups reports whether Lags leaves out groups that this broker has not loaded yet.
	IsLoadingGroups func() bool
	// Readers returns the groups that this broker coordinates and that have an offset in a topic. It may repeat them.
	Readers func(topic string) []string
	// Listeners returns the state of the broker's listeners.
	Listeners func() []statsapi.Listener
	// Tenants returns the prefixes that have rules, with what they use.
	Tenants func() []tenant.Status
	// Produces returns the number of Produce requests since the start, and the sum of their times.
	Produces func() (count int64, totalMs float64)
}

// Recorder records one broker's metric history and its authorization failures (denials).
type Recorder struct {
	opts    Options
	history *history
	denials denialLog
	dryRun  *dryRunLog // nil outside a dry run

	wanted chan struct{} // closed by EnableHistory
	begin  sync.Once
}

// New returns a recorder. It records denials immediately, but takes samples only after both Run and EnableHistory have been
// called.
func New(o Options) *Recorder {
	r := &Recorder{opts: o, history: newHistory(), wanted: make(chan struct{})}
	if o.Config != nil {
		r.dryRun = newDryRunLog(o.Config())
	}
	return r
}

// EnableHistory turns on the recording of the history. A broker with a console calls it at startup. On other brokers the first
// question does, so a cluster without a console does no sampling.
func (r *Recorder) EnableHistory() { r.begin.Do(func() { close(r.wanted) }) }

// Run takes samples until ctx ends. The broker must already be serving requests.
func (r *Recorder) Run(ctx context.Context) {
	select {
	case <-r.wanted:
	case <-ctx.Done():
		return
	}
	if err := r.takeSamples(ctx); err != nil {
		r.opts.Logger.Error("the console has stopped recording its history", "err", err)
	}
}

// Register adds the methods that serve the console's queries and `barnabas acl suggest`.
func (r *Recorder) Register(mux *adminapi.Mux) {
	adminapi.Handle(mux, adminapi.Statistics, r.query)
	adminapi.HandlePaged(mux, adminapi.DryRunDenials, r.listDryRunDenials)
}

// Incidents returns nothing: clients do not depend on the recorder.
func (r *Recorder) Incidents() []incident.Incident { return nil }

// WriteMetrics writes nothing: the broker has the metrics of which the recorder takes samples.
func (r *Recorder) WriteMetrics(*exposition.Writer, bool) {}

func (r *Recorder) takeSamples(ctx context.Context) (err error) {
	defer fault.Recover(&err)
	tick := time.NewTicker(r.opts.Interval)
	defer tick.Stop()
	var produces produceMeter
	produces.next(r.opts.Produces())
	before, since := r.traffic(), time.Now()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		counted, now := r.traffic(), time.Now()
		sample := append(rates(before, counted, now.Sub(since)), produces.next(r.opts.Produces()))
		r.history.add(r.appendGaugeReadings(sample))
		before, since = counted, now
	}
}

// produceMeter has the last result of Options.Produces.
type produceMeter struct {
	count   int64
	totalMs float64
}

// next returns the mean time of the requests since the last call.
func (m *produceMeter) next(count int64, totalMs float64) reading {
	mean := reading{seriesKey: seriesKey{figure: produceMicros}}
	if count > m.count {
		mean.value = max(1, int64(1000*(totalMs-m.totalMs))/(count-m.count))
	}
	m.count, m.totalMs = count, totalMs
	return mean
}

// trafficCounters holds a topic's BytesIn, BytesOut and RecordsIn totals since this broker started to host a replica of it.
type trafficCounters [statsapi.RecordsIn + 1]int64

// traffic returns the counters of the topics that have had traffic.
func (r *Recorder) traffic() map[string]trafficCounters {
	all := map[string]trafficCounters{}
	for topic, t := range r.opts.TrafficByTopic() {
		c := trafficCounters{statsapi.BytesIn: t.BytesIn.Load(), statsapi.BytesOut: t.BytesOut.Load(), statsapi.RecordsIn: t.MessagesIn.Load()}
		if c != (trafficCounters{}) {
			all[topic] = c
		}
	}
	return all
}

// rates returns the growth per minute of each counter between two snapshots of the counters.
func rates(before, now map[string]trafficCounters, passed time.Duration) (sample []reading) {
	for topic, c := range now {
		for f, n := range c {
			if old := before[topic][f]; n >= old { // otherwise the counter has been reset
				n -= old
			}
			if n > 0 {
				perMinute := float64(n) / max(passed, time.Millisecond).Minutes()
				sample = append(sample, reading{seriesKey{figure: statsapi.Metric(f), topic: topic}, max(1, int64(perMinute+0.5))})
			}
		}
	}
	return sample
}

// appendGaugeReadings appends the readings that are not rates: under-replicated partitions, lag, live brokers and disk usage.
func (r *Recorder) appendGaugeReadings(sample []reading) []reading {
	image := r.opts.Image()
	for t := range image.Topics() {
		behind := int64(0)
		for _, p := range t.Partitions {
			if isUnderReplicatedOrLeaderless(image, p) {
				behind++
			}
		}
		if behind > 0 {
			sample = append(sample, reading{seriesKey{figure: statsapi.UnderReplicated, topic: t.Name}, behind})
		}
	}
	offsets := image.Topic(metadata.OffsetsTopic)
	lacksCoordinator := offsets != nil && slices.ContainsFunc(offsets.Partitions, func(p *metadata.Partition) bool { return p.Leader < 0 })
	if lacksCoordinator || r.opts.IsLoadingGroups() {
		sample = append(sample, reading{seriesKey{figure: groupGaps}, -1})
	}
	sample = r.appendLagReadings(sample)
	live := int64(0)
	for _, b := range image.Brokers() {
		if image.IsAlive(b.ID) {
			live++
		}
	}
	sample = append(sample, reading{seriesKey{figure: liveBrokers}, live})
	fullest := int64(0)
	for _, d := range r.opts.Logs.Dirs() {
		if d.Total > 0 {
			fullest = max(fullest, (d.Total-d.Usable)*100/d.Total)
		}
	}
	return append(sample, reading{seriesKey{figure: statsapi.DiskUsed}, fullest})
}

// appendLagReadings appends the lags that the history has room for, and the sum of the others.
func (r *Recorder) appendLagReadings(sample []reading) []reading {
	admit, rest := r.history.newLagFilter(), reading{seriesKey: seriesKey{figure: statsapi.Lag}}
	r.opts.Lags(func(group string, tp protocol.TopicPartition, lag, seconds int64) {
		key := seriesKey{figure: statsapi.Lag, partition: tp.Partition, group: group, topic: tp.Topic}
		if lag == 0 || !admit(key) {
			rest.value += max(0, lag)
			return
		}
		sample = append(sample, reading{key, lag}, reading{seriesKey{figure: lagSeconds, partition: tp.Partition, group: group, topic: tp.Topic}, seconds})
	})
	return append(sample, rest)
}
