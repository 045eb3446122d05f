package stats

import (
	"cmp"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
)

// To sort topics or groups with Kafka's requests, a client has to read the sizes or the offsets of all partitions. The answers
// in this file have one figure for each topic or group.

// Limits of an Answer. They keep it below the size of the largest response that the console reads.
const (
	MaxMeasured = 20_000 // topics in Measures: the first by name
	MaxLags     = 2000   // groups in Lags
	MaxReaders  = 51     // groups in Readers
)

// Measure names a figure by which topics can be sorted.
type Measure string

// Every broker has the same answer for the first two measures. The others must be added up over the brokers.
const (
	ByPartitions Measure = "partitions"
	ByReplicas   Measure = "replicas" // the most replicas of a partition
	ByRate       Measure = "rate"     // RecordsIn of the last sample
	BySize       Measure = "size"     // bytes of this broker's replicas; needs Describe on the cluster
)

// measure returns Answer.Measures.
func (r *Recorder) measure(s *Search, may accessCheck) map[string]int64 {
	image, own := r.opts.Context.Image(), map[string]int64{}
	switch s.Measure {
	case ByRate:
		own = r.history.newestRates()
	case BySize:
		if !may(acl.Describe, acl.Cluster()) {
			return nil
		}
		for l := range r.opts.Logs.Logs() {
			own[l.Partition().Topic] += l.Size()
		}
	}
	found := map[string]int64{}
	for _, name := range s.find(image, may) {
		n := own[name]
		switch s.Measure {
		case ByPartitions:
			n = int64(len(image.Topic(name).Partitions))
		case ByReplicas:
			for _, p := range image.Topic(name).Partitions {
				n = max(n, int64(len(p.Replicas)))
			}
		}
		if n > 0 {
			found[name] = n
		}
	}
	return found
}

// newestRates returns RecordsIn of the last sample, by topic. It checks no rights.
func (h *history) newestRates() map[string]int64 {
	h.mu.RLock()
	defer h.mu.RUnlock()
	rates := map[string]int64{}
	for k, s := range h.series {
		if k.figure == RecordsIn {
			rates[k.topic] = s.values[(h.count-1)%Samples].value()
		}
	}
	return rates
}

// readers returns Answer.Readers.
func (r *Recorder) readers(topic string, may accessCheck) []string {
	if !may(acl.Describe, acl.Topic(topic)) {
		return nil
	}
	groups := r.opts.Readers(topic)
	slices.Sort(groups)
	groups = slices.DeleteFunc(slices.Compact(groups), func(id string) bool {
		return len(id) > maxNameBytes || !may(acl.Describe, acl.Group(id))
	})
	return groups[:min(len(groups), MaxReaders)]
}

// GroupLag is the lag of a group in the topics that the user may describe.
type GroupLag struct {
	Group string
	Lag   int64
	Topic string // the topic with the largest part of Lag
}

// CompareLags sorts the highest lag first, and equal lags by the name of the group.
func CompareLags(a, b GroupLag) int {
	return cmp.Or(cmp.Compare(b.Lag, a.Lag), strings.Compare(a.Group, b.Group))
}

// groupLags returns Answer.Lags.
func (h *history) groupLags(most int, may accessCheck) (all []GroupLag) {
	byTopic := map[seriesKey]int64{} // the keys have no partition
	h.mu.RLock()
	for k, s := range h.series {
		if lag := s.values[(h.count-1)%Samples].value(); k.figure == Lag && k.topic != "" && lag > 0 {
			k.partition = 0
			byTopic[k] += lag
		}
	}
	h.mu.RUnlock()

	byGroup, largest := map[string]GroupLag{}, map[string]int64{}
	for k, lag := range byTopic {
		if !may.allowsSeries(k) {
			continue
		}
		g := byGroup[k.group]
		g.Group = k.group
		g.Lag += lag
		if lag > largest[k.group] || (lag == largest[k.group] && k.topic < g.Topic) {
			g.Topic, largest[k.group] = k.topic, lag
		}
		byGroup[k.group] = g
	}
	for _, g := range byGroup {
		all = append(all, g)
	}
	slices.SortFunc(all, CompareLags)
	return all[:min(len(all), most)]
}
