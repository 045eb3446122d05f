package stats

import (
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
)

// To sort topics or groups with Kafka's requests, a client has to read the sizes or the offsets of all partitions. The responses
// in this file have one figure for each topic or group.

// measure returns Response.Measures.
func (r *Recorder) measure(s *statsapi.Search, may accessCheck) map[string]int64 {
	image, own := r.opts.Image(), map[string]int64{}
	switch s.Measure {
	case statsapi.ByRate:
		own = r.history.newestRates()
	case statsapi.BySize:
		if !may(acl.Describe, acl.Cluster()) {
			return nil
		}
		for l := range r.opts.Logs.Logs() {
			own[l.Partition().Topic] += l.Size()
		}
	}
	found := map[string]int64{}
	for _, name := range findTopics(s, image, may) {
		n := own[name]
		switch s.Measure {
		case statsapi.ByPartitions:
			n = int64(len(image.Topic(name).Partitions))
		case statsapi.ByReplicas:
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

// newestRates returns RecordsIn of the last sample, by topic. It checks no permissions.
func (h *history) newestRates() map[string]int64 {
	h.mu.RLock()
	defer h.mu.RUnlock()
	rates := map[string]int64{}
	for k, s := range h.series {
		if k.figure == statsapi.RecordsIn {
			rates[k.topic] = s.newest
		}
	}
	return rates
}

// readers returns Response.Readers.
func (r *Recorder) readers(topic string, may accessCheck) []string {
	if !may(acl.Describe, acl.Topic(topic)) {
		return nil
	}
	groups := r.opts.Readers(topic)
	slices.Sort(groups)
	groups = slices.DeleteFunc(slices.Compact(groups), func(id string) bool {
		return len(id) > maxNameBytes || !may(acl.Describe, acl.Group(id))
	})
	return groups[:min(len(groups), statsapi.MaxReaders)]
}

// groupLags returns Response.Lags.
func (h *history) groupLags(most int, byRecords bool, may accessCheck) (all []statsapi.GroupLag) {
	byTopic := map[seriesKey]statsapi.GroupLag{} // the keys have no partition
	h.mu.RLock()
	for k, s := range h.series {
		if lag := s.values[(h.count-1)%statsapi.Samples]; k.figure == statsapi.Lag && k.topic != "" && lag > 0 {
			k.partition = 0
			byTopic[k] = addLags(byTopic[k], statsapi.GroupLag{Group: k.group, Topic: k.topic, Lag: s.newest, Seconds: s.seconds, IsPartial: lag == unknown})
		}
	}
	h.mu.RUnlock()

	maps.DeleteFunc(byTopic, func(k seriesKey, _ statsapi.GroupLag) bool { return !may.allowsSeries(k) })
	byGroup := map[string]statsapi.GroupLag{}
	for _, lag := range slices.SortedFunc(maps.Values(byTopic), statsapi.CompareLags) {
		byGroup[lag.Group] = addLags(byGroup[lag.Group], lag)
	}
	for _, g := range byGroup {
		if g.Lag > 0 {
			all = append(all, g)
		}
	}
	compare := statsapi.CompareLags
	if byRecords {
		compare = statsapi.CompareLagsInRecords
	}
	slices.SortFunc(all, compare)
	return all[:min(len(all), most)]
}

// addLags adds a part to a sum, which may be the zero value. The first part gives the names.
func addLags(sum, part statsapi.GroupLag) statsapi.GroupLag {
	if sum.Topic == "" {
		return part
	}
	sum.Lag += part.Lag
	sum.Seconds, sum.IsPartial = max(sum.Seconds, part.Seconds), sum.IsPartial || part.IsPartial
	return sum
}
