package mirror

import (
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/metadata"
)

// selects reports whether a mirror's patterns select a topic. A name that begins with an underscore or a dot needs a
// pattern that begins so too, because such topics hold the state of other programs. The schemas must be named in full:
// their source decides for the whole registry.
func selects(m *metadata.Mirror, name string) bool {
	if !mirrorapi.Matches(m.Topics, name) {
		return false
	}
	if name == metadata.SchemasTopic {
		return slices.Contains(m.Topics, name)
	}
	if name[0] != '_' && name[0] != '.' {
		return true
	}
	return slices.ContainsFunc(m.Topics, func(pattern string) bool {
		return strings.HasPrefix(pattern, name[:1]) && mirrorapi.Matches([]string{pattern}, name)
	})
}

// chooseTopics returns the topics of the source that a mirror selects, in order.
func chooseTopics(m *metadata.Mirror, v *view) []string {
	return slices.DeleteFunc(sortedKeys(v.topics), func(name string) bool { return !selects(m, name) })
}

// leftOutTopics returns the other topics of the source, in order.
func leftOutTopics(m *metadata.Mirror, v *view) []string {
	return slices.DeleteFunc(sortedKeys(v.topics), func(name string) bool { return selects(m, name) })
}

// usualPositions has the usual names of the topic in which Kafka Connect keeps the positions of its source connectors.
var usualPositions = []string{"*connect*offset*", `*[\-_.]offsets`, "mm2-offsets.*"}

// usualChangelogs has the name that Kafka Streams gives to the topic of a store.
var usualChangelogs = []string{"*-changelog"}

// rankOf says whether programs keep their progress in a topic, and which kind; see hold.go.
//
// It goes by names, and a wrong guess can make a job skip work: progress that is not found waits for nothing, and results
// that are taken for progress are not waited for by their own rank. So the plan marks these topics.
func rankOf(m *metadata.Mirror, name string) rank {
	switch {
	case mirrorapi.Matches(slices.Concat(usualPositions, m.Positions), name):
		return positionsRank
	case len(m.Groups) == 0:
		return resultsRank // no job of Kafka Streams can go on here
	case mirrorapi.Matches(slices.Concat(usualChangelogs, m.Positions), name): // only its exclusions can still apply
		return changelogsRank
	}
	return resultsRank
}

// maxLacks bounds the list that gaps.lacks returns.
const maxLacks = 20

// gaps finds the topics that an application needs, and that a mirror leaves out.
//
// It goes by names and offsets, since the source does not say what belongs to an application. So it only warns.
type gaps struct {
	mirror  *metadata.Mirror
	leftOut []string // in order
	connect []string // the first of those that have the usual names of Kafka Connect's topics
	streams []string // those that have the names of Kafka Streams' internal topics
}

func newGaps(m *metadata.Mirror, v *view) gaps {
	g := gaps{mirror: m, leftOut: leftOutTopics(m, v)}
	for _, name := range g.leftOut {
		isOfConnect := mirrorapi.Matches([]string{"*connect*config*", "*connect*offset*", "*connect*status*"}, name)
		if isOfConnect && len(g.connect) < maxLacks {
			g.connect = append(g.connect, name)
		}
		if mirrorapi.Matches([]string{"*-changelog", "*-repartition", "*-subscription-*-topic"}, name) {
			g.streams = append(g.streams, name)
		}
	}
	return g
}

// lacks returns the left-out topics that the application behind a group seems to need: those that it reads, the
// internal topics of Kafka Streams, and those of Kafka Connect. A group that reads no topic of the mirror does not
// move, so it lacks none.
func (g gaps) lacks(name string, listed sourceGroup, offsets []sourceOffset) (topics []string) {
	isMoved := listed.protocolType == "connect" // the workers' group has no offsets
	for _, o := range offsets {
		if _, isLeftOut := slices.BinarySearch(g.leftOut, o.Topic); isLeftOut {
			topics = append(topics, o.Topic)
		} else if !isMoved {
			isMoved = o.Topic != "" && selects(g.mirror, o.Topic)
		}
	}
	if !isMoved {
		return nil
	}
	if listed.protocolType == "connect" || strings.HasPrefix(name, "connect-") {
		topics = append(topics, g.connect...)
	}

	// Kafka Streams uses its application.id as the group, and as the prefix of its internal topics.
	first, _ := slices.BinarySearch(g.streams, name+"-")
	for _, topic := range g.streams[first:min(first+maxLacks, len(g.streams))] {
		if strings.HasPrefix(topic, name+"-") {
			topics = append(topics, topic)
		}
	}
	slices.Sort(topics)
	topics = slices.Compact(topics)
	return slices.Clone(topics[:min(len(topics), maxLacks)]) // the status keeps it
}
