package stats

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

// query implements [adminapi.Statistics]. The response is limited to what the caller may see.
func (r *Recorder) query(_ context.Context, filter adminapi.Filter, q statsapi.Question) (*statsapi.Response, error) {
	may := accessCheck(filter)
	r.EnableHistory()
	a := &statsapi.Response{Bytes: -1, Interval: r.opts.Interval}
	if may(acl.Describe, acl.Cluster()) {
		r.addClusterDetails(a, &q, may)
	}
	if q.Census {
		a.Census = countTopics(r.opts.Image(), may)
	}
	if q.Search != nil && q.Search.Measure != "" {
		a.Measures = r.measure(q.Search, may)
	} else if q.Search != nil {
		a.Found = findTopics(q.Search, r.opts.Image(), may)
	}
	a.Marks = r.marks(q.Marks, may)
	if q.Readers != "" {
		a.Readers = r.readers(q.Readers, may)
	}
	if q.Lags > 0 {
		a.Lags = r.history.groupLags(min(q.Lags, statsapi.MaxLags), q.ByRecords, may)
	}
	r.history.addToResponse(a, &q, may)
	return a, nil
}

// addClusterDetails adds the parts that need Describe on the cluster.
func (r *Recorder) addClusterDetails(a *statsapi.Response, q *statsapi.Question, may accessCheck) {
	if q.Broker {
		a.Version, a.Listeners = r.opts.Version, r.opts.Listeners()
	}
	if q.Size {
		a.Bytes = 0
		for l := range r.opts.Logs.Logs() {
			a.Bytes += l.Size()
		}
	}
	if q.Tenants && may(acl.DescribeConfigs, acl.Cluster()) {
		a.Tenants = r.opts.Tenants()
	}
	if !q.Denials {
		return
	}
	authorizer := r.opts.Authorizer
	for _, f := range r.denials.all(time.Now()) {
		if !may(acl.Describe, f.Resource) {
			continue
		}
		switch d := authorizer.Authorize(f.Principal, f.Host, f.Operation, f.Resource); {
		case r.opts.HasClusterSecret && f.Operation == acl.ClusterAction:
			f.NoACL = true
		case !d.Denied(), f.Operation == acl.IdempotentWrite && !authorizer.AuthorizeAny(f.Principal, f.Host, acl.Write, acl.TopicResource).Denied():
			f.Allowed = true
		case d.Reason == acl.MatchingACL:
			f.Denial = d.Binding
		}
		f.Principal = f.Principal.WithoutGroups()
		a.Denials = append(a.Denials, f)
	}
}

// accessCheck reports whether the requesting user may perform an operation on a resource.
type accessCheck func(acl.Operation, acl.Resource) bool

func (may accessCheck) allowsSeries(k seriesKey) bool {
	if k.topic == "" {
		return may(acl.Describe, acl.Cluster())
	}
	return may(acl.Describe, acl.Topic(k.topic)) && (k.figure != statsapi.Lag || may(acl.Describe, acl.Group(k.group)))
}

// addToResponse adds the curves and rates that a question asks for.
func (h *history) addToResponse(a *statsapi.Response, q *statsapi.Question, may accessCheck) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if h.count == 0 {
		return
	}
	a.Rates = map[string]int64{}
	for _, topic := range q.Rates {
		k := seriesKey{figure: statsapi.RecordsIn, topic: topic}
		if s := h.series[k]; s != nil && may.allowsSeries(k) {
			a.Rates[topic] = s.newest
		}
	}
	var wanted []statsapi.Metric
	var matches func(seriesKey) bool
	switch {
	case q.Totals:
		wanted, matches = []statsapi.Metric{statsapi.BytesIn, statsapi.BytesOut, statsapi.RecordsIn,
			statsapi.Lag, statsapi.UnderReplicated}, func(seriesKey) bool { return true }
		if may(acl.Describe, acl.Cluster()) {
			wanted = append(wanted, statsapi.DiskUsed)
		}
	case q.Topic != "":
		wanted, matches = []statsapi.Metric{statsapi.BytesIn, statsapi.BytesOut, statsapi.RecordsIn}, func(k seriesKey) bool { return k.topic == q.Topic }
	case q.Group != "":
		wanted, matches = []statsapi.Metric{statsapi.Lag}, func(k seriesKey) bool { return k.group == q.Group }
		a.Partitions = h.topLagCurvesLocked(q.Group, may)
	default:
		a.Incomplete = h.series[seriesKey{figure: statsapi.RecordsIn}] != nil
		return
	}
	a.Newest = h.newest
	if s := h.series[seriesKey{figure: produceMicros}]; s != nil && q.Totals && may(acl.Describe, acl.Cluster()) {
		a.ProduceMicros = h.zeroCurveLocked()
		h.addToCurveLocked(a.ProduceMicros, s)
	}
	if s := h.series[seriesKey{figure: groupGaps}]; s != nil {
		a.GroupGaps = h.addGapsLocked(nil, s)
	}
	a.LiveBrokers = h.zeroCurveLocked()
	if s := h.series[seriesKey{figure: liveBrokers}]; s != nil {
		h.addToCurveLocked(a.LiveBrokers, s)
	}
	a.Curves = map[statsapi.Metric]statsapi.Series{}
	for _, f := range wanted {
		a.Curves[f] = h.zeroCurveLocked()
		if rest := (seriesKey{figure: f}); f != statsapi.DiskUsed && h.series[rest] != nil && !(q.Totals && may.allowsSeries(rest)) {
			a.Incomplete = true
		}
	}
	for k, s := range h.series {
		if c := a.Curves[k.figure]; c != nil && matches(k) && may.allowsSeries(k) {
			h.addToCurveLocked(c, s)
			if k.figure == statsapi.Lag {
				a.LagGaps = h.addGapsLocked(a.LagGaps, s)
			}
		}
	}
}

// topLagCurvesLocked returns a group's lag curves for up to MaxPartitions partitions, those with the highest current lag.
func (h *history) topLagCurvesLocked(group string, may accessCheck) (all []statsapi.PartitionLag) {
	var keys []seriesKey
	for k := range h.series {
		if k.group == group && may.allowsSeries(k) {
			keys = append(keys, k)
		}
	}
	newest := func(k seriesKey) int64 { return h.series[k].newest }
	slices.SortFunc(keys, func(a, b seriesKey) int {
		return cmp.Or(cmp.Compare(newest(b), newest(a)), strings.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
	})
	for _, k := range keys[:min(len(keys), statsapi.MaxPartitions)] {
		c := h.zeroCurveLocked()
		h.addToCurveLocked(c, h.series[k])
		all = append(all, statsapi.PartitionLag{TopicPartition: protocol.TopicPartition{Topic: k.topic, Partition: k.partition}, Curve: c,
			Gaps: h.addGapsLocked(nil, h.series[k])})
	}
	return all
}
