package stats

import (
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Kafka's protocol can neither count nor search topics, so a client has to list all partitions. With 50,000 partitions that
// takes a quarter of a second. TopicCounts and Search are therefore answered directly from the metadata, and need the same
// Describe right as a listing.

// TopicCounts counts the topics that a person may describe.
type TopicCounts struct {
	Topics, Partitions int
	Leaderless, Behind ProblemCount // partitions in Behind have a leader, but also an out-of-sync replica
	Brokers            map[int32]*Load
}

// ProblemCount counts the partitions that have one kind of problem, and remembers the first as an example.
type ProblemCount struct {
	Count int
	First protocol.TopicPartition
}

func (t *ProblemCount) add(topic string, partition int) {
	t.Count++
	if t.Count == 1 {
		t.First = protocol.TopicPartition{Topic: topic, Partition: int32(partition)}
	}
}

// Load counts the partitions that a broker leads, has a replica of, and has an in-sync replica of.
type Load struct{ Leads, Replicas, InSync int }

func isLeaderless(image *metadata.Image, p *metadata.Partition) bool { return !image.IsAlive(p.Leader) }

func isUnderReplicatedOrLeaderless(image *metadata.Image, p *metadata.Partition) bool {
	return len(p.ISR) < len(p.Replicas) || isLeaderless(image, p)
}

func countTopics(image *metadata.Image, may accessCheck) *TopicCounts {
	c := &TopicCounts{Brokers: map[int32]*Load{}}
	load := func(id int32) *Load {
		l := c.Brokers[id]
		if l == nil {
			l = new(Load)
			c.Brokers[id] = l
		}
		return l
	}
	for t := range image.Topics() {
		if !may(acl.Describe, acl.Topic(t.Name)) {
			continue
		}
		c.Topics++
		c.Partitions += len(t.Partitions)
		for n, p := range t.Partitions {
			if isLeaderless(image, p) {
				c.Leaderless.add(t.Name, n)
			} else {
				load(p.Leader).Leads++
				if len(p.ISR) < len(p.Replicas) {
					c.Behind.add(t.Name, n)
				}
			}
			for _, id := range p.Replicas {
				load(id).Replicas++
			}
			for _, id := range p.ISR {
				load(id).InSync++
			}
		}
	}
	return c
}

// MaxFound is the maximum number of topics that a Search returns.
const MaxFound = 101

// Search selects topics that a person may describe, in the order of their names.
type Search struct {
	From     string  // names that sort before From are skipped
	Part     string  // substring of the name, case-insensitive
	Trouble  bool    // only topics with a leaderless or under-replicated partition, including internal topics
	Internal bool    // only internal topics instead of only ordinary ones; ignored with Trouble
	Measure  Measure // if set, the answer has this figure of up to MaxMeasured topics in the place of their names
}

func (s *Search) find(image *metadata.Image, may accessCheck) (names []string) {
	part, most := strings.ToLower(s.Part), MaxFound
	if s.Measure != "" {
		most = MaxMeasured
	}
	for t := range image.TopicsFrom(s.From) {
		wanted := !s.Trouble && metadata.IsInternal(t.Name) == s.Internal
		for i := 0; s.Trouble && !wanted && i < len(t.Partitions); i++ {
			wanted = isUnderReplicatedOrLeaderless(image, t.Partitions[i])
		}
		if wanted && strings.Contains(strings.ToLower(t.Name), part) && may(acl.Describe, acl.Topic(t.Name)) {
			if names = append(names, t.Name); len(names) == most {
				break
			}
		}
	}
	return names
}
