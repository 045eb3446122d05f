package stats

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	maxQuestionBytes = 256 << 10
	// MaxPartitions is the maximum number of partitions whose lag an Answer reports for a group. The partitions with the
	// highest lag are chosen.
	MaxPartitions = 200
)

// Question selects the parts of an Answer to return. The comment on each field names the Answer fields that it selects.
// Questions and answers are sent between brokers as JSON.
type Question struct {
	Broker   bool     `json:",omitempty"` // Version and Listeners
	Size     bool     `json:",omitempty"` // Bytes
	Refusals bool     `json:",omitempty"`
	Totals   bool     `json:",omitempty"` // Curves of all topics and groups together
	Topic    string   `json:",omitempty"` // Curves of this topic
	Group    string   `json:",omitempty"` // Curves and Partitions of this group
	Rates    []string `json:",omitempty"` // Rates of these topics
	Census   bool     `json:",omitempty"`
	Search   *Search  `json:",omitempty"` // Found, or Measures if Search.Measure is set
	Readers  string   `json:",omitempty"` // Readers of this topic
	Lags     int      `json:",omitempty"` // Lags of at most this many groups
}

// Answer is what one broker has recorded, limited to what the requesting user may see.
type Answer struct {
	Version   string
	Listeners []Listener
	Bytes     int64 // total size of the broker's replicas; -1 if not requested or not permitted
	Refusals  []Refusal
	Census    *TopicCounts
	Found     []string // names of the topics that Question.Search found
	// Measures has the figure that Search.Measure names, by topic. Topics whose figure is zero are left out. It is nil if the
	// user may not see the figure.
	Measures map[string]int64
	Readers  []string   // groups with a committed offset in the topic, sorted; at most MaxReaders
	Lags     []GroupLag // the groups with the most lag in the last sample, highest first

	Interval time.Duration // time between two consecutive samples of a curve
	Newest   time.Time     // when the last sample was taken
	Curves   map[Metric]Series
	// LiveBrokers is the number of unfenced brokers at each sample. If fewer brokers still have that sample, a sum of their
	// curves lacks a part.
	LiveBrokers Series
	Partitions  []PartitionLag   // omits partitions that have had no lag
	Rates       map[string]int64 // RecordsIn of the last sample, by topic; nil before the first sample
	// Incomplete is set if the history was too full to record some time series. A missing series then does not imply that
	// its values were zero.
	Incomplete bool
}

// Listener is the state of a listener.
type Listener struct {
	Name         string
	Connections  int
	Certificates []Certificate
}

// Certificate is a certificate that a listener presents or trusts.
type Certificate struct {
	Role     string // "key" (the listener's own certificate), "chain" or "trusted"
	Subject  string
	NotAfter time.Time
}

// PartitionLag is the lag of a group in one partition.
type PartitionLag struct {
	protocol.TopicPartition
	Curve Series
}

var errQuestion = protocol.Errorf(protocol.ErrInvalidRequest, "the query cannot be parsed")

// Answer decodes a JSON-encoded [Question] and returns the JSON-encoded [Answer], limited to what the caller may see.
func (r *Recorder) Answer(who *request.Caller, question []byte) ([]byte, error) {
	var q Question
	if len(question) > maxQuestionBytes || json.Unmarshal(question, &q) != nil {
		return nil, errQuestion
	}
	r.EnableHistory()
	a := &Answer{Bytes: -1, Interval: r.opts.Interval}
	if who.MayQuietly(acl.Describe, acl.Cluster()) {
		r.addClusterDetails(a, &q, who)
	}
	if q.Census {
		a.Census = countTopics(r.opts.Context.Image(), who.MayQuietly)
	}
	if q.Search != nil && q.Search.Measure != "" {
		a.Measures = r.measure(q.Search, who.MayQuietly)
	} else if q.Search != nil {
		a.Found = q.Search.find(r.opts.Context.Image(), who.MayQuietly)
	}
	if q.Readers != "" {
		a.Readers = r.readers(q.Readers, who.MayQuietly)
	}
	if q.Lags > 0 {
		a.Lags = r.history.groupLags(min(q.Lags, MaxLags), who.MayQuietly)
	}
	r.history.addToAnswer(a, &q, who.MayQuietly)
	return json.Marshal(a)
}

// addClusterDetails adds the parts that need Describe on the cluster.
func (r *Recorder) addClusterDetails(a *Answer, q *Question, who *request.Caller) {
	if q.Broker {
		a.Version, a.Listeners = r.opts.Version, r.opts.Listeners()
	}
	if q.Size {
		a.Bytes = 0
		for l := range r.opts.Logs.Logs() {
			a.Bytes += l.Size()
		}
	}
	if !q.Refusals {
		return
	}
	x := r.opts.Context
	for _, f := range r.refusals.all(time.Now()) {
		if !who.MayQuietly(acl.Describe, f.Resource) {
			continue
		}
		switch d := x.Access.Authorize(f.Principal, f.Host, f.Operation, f.Resource); {
		case x.ByProof && f.Operation == acl.ClusterAction:
			f.NoACL = true
		case !d.Refused(), f.Operation == acl.IdempotentWrite && !x.Access.AuthorizeAny(f.Principal, f.Host, acl.Write, acl.TopicResource).Refused():
			f.Allowed = true
		case d.Reason == acl.MatchingACL:
			f.Denial = d.Binding
		}
		f.Principal = f.Principal.WithoutGroups()
		a.Refusals = append(a.Refusals, f)
	}
}

// accessCheck reports whether the requesting user may perform an operation on a resource.
type accessCheck func(acl.Operation, acl.Resource) bool

func (may accessCheck) allowsSeries(k seriesKey) bool {
	if k.topic == "" {
		return may(acl.Describe, acl.Cluster())
	}
	return may(acl.Describe, acl.Topic(k.topic)) && (k.figure != Lag || may(acl.Describe, acl.Group(k.group)))
}

// addToAnswer adds the curves and rates that a question asks for.
func (h *history) addToAnswer(a *Answer, q *Question, may accessCheck) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if h.count == 0 {
		return
	}
	a.Rates = map[string]int64{}
	for _, topic := range q.Rates {
		k := seriesKey{figure: RecordsIn, topic: topic}
		if s := h.series[k]; s != nil && may.allowsSeries(k) {
			a.Rates[topic] = s.values[(h.count-1)%Samples].value()
		}
	}
	var wanted []Metric
	var matches func(seriesKey) bool
	switch {
	case q.Totals:
		wanted, matches = []Metric{BytesIn, BytesOut, RecordsIn, Lag, UnderReplicated}, func(seriesKey) bool { return true }
		if may(acl.Describe, acl.Cluster()) {
			wanted = append(wanted, DiskUsed)
		}
	case q.Topic != "":
		wanted, matches = []Metric{BytesIn, BytesOut, RecordsIn}, func(k seriesKey) bool { return k.topic == q.Topic }
	case q.Group != "":
		wanted, matches = []Metric{Lag}, func(k seriesKey) bool { return k.group == q.Group }
		a.Partitions = h.topLagCurvesLocked(q.Group, may)
	default:
		a.Incomplete = h.series[seriesKey{figure: RecordsIn}] != nil
		return
	}
	a.Newest = h.newest
	a.LiveBrokers = h.zeroCurveLocked()
	if s := h.series[seriesKey{figure: liveBrokers}]; s != nil {
		h.addToCurveLocked(a.LiveBrokers, s)
	}
	a.Curves = map[Metric]Series{}
	for _, f := range wanted {
		a.Curves[f] = h.zeroCurveLocked()
		if rest := (seriesKey{figure: f}); f != DiskUsed && h.series[rest] != nil && !(q.Totals && may.allowsSeries(rest)) {
			a.Incomplete = true
		}
	}
	for k, s := range h.series {
		if c := a.Curves[k.figure]; c != nil && matches(k) && may.allowsSeries(k) {
			h.addToCurveLocked(c, s)
		}
	}
}

// topLagCurvesLocked returns a group's lag curves for up to MaxPartitions partitions, those with the highest current lag.
func (h *history) topLagCurvesLocked(group string, may accessCheck) (all []PartitionLag) {
	var keys []seriesKey
	for k := range h.series {
		if k.group == group && may.allowsSeries(k) {
			keys = append(keys, k)
		}
	}
	newest := func(k seriesKey) float16 { return h.series[k].values[(h.count-1)%Samples] }
	slices.SortFunc(keys, func(a, b seriesKey) int {
		return cmp.Or(cmp.Compare(newest(b), newest(a)), strings.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
	})
	for _, k := range keys[:min(len(keys), MaxPartitions)] {
		c := h.zeroCurveLocked()
		h.addToCurveLocked(c, h.series[k])
		all = append(all, PartitionLag{protocol.TopicPartition{Topic: k.topic, Partition: k.partition}, c})
	}
	return all
}
