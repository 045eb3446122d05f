package stats

import (
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Kafka's protocol can neither count nor search topics, so a client has to list all partitions. With 50,000 partitions that
// takes a quarter of a second. TopicCounts and Search are therefore served directly from the metadata, and need the same
// Describe permission as a listing.

func countProblem(t *statsapi.ProblemCount, topic string, partition int) {
	t.Count++
	if t.Count == 1 {
		t.First = protocol.TopicPartition{Topic: topic, Partition: int32(partition)}
	}
}

func isLeaderless(image *metadata.Image, p *metadata.Partition) bool { return !image.IsAlive(p.Leader) }

// isBehind does not count a partition that is being reassigned, as the incidents and `barnabas cluster status` do not. Its new
// replicas are not in sync until the move ends, although nothing is wrong.
func isBehind(p *metadata.Partition) bool { return len(p.ISR) < len(p.Replicas) && !p.IsReassigning() }

func isUnderReplicatedOrLeaderless(image *metadata.Image, p *metadata.Partition) bool {
	return isBehind(p) || isLeaderless(image, p)
}

func countTopics(image *metadata.Image, may accessCheck) *statsapi.TopicCounts {
	c := &statsapi.TopicCounts{Brokers: map[int32]*statsapi.Load{}}
	load := func(id int32) *statsapi.Load {
		l := c.Brokers[id]
		if l == nil {
			l = new(statsapi.Load)
			c.Brokers[id] = l
		}
		return l
	}
	for t := range image.Topics() {
		if !may(acl.Describe, acl.Topic(t.Name)) {
			continue
		}
		if metadata.IsInternal(t.Name) {
			c.Internal++
		} else {
			c.Topics++
		}
		c.Partitions += len(t.Partitions)
		for n, p := range t.Partitions {
			if isLeaderless(image, p) {
				countProblem(&c.Leaderless, t.Name, n)
			} else {
				load(p.Leader).Leads++
				if isBehind(p) {
					countProblem(&c.Behind, t.Name, n)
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

// findTopics takes a part that begins with ^, which no name can contain, as the exact beginning of the names.
func findTopics(s *statsapi.Search, image *metadata.Image, may accessCheck) (names []string) {
	part, most := strings.ToLower(s.Part), statsapi.MaxFound
	hasPart := func(name string) bool { return strings.Contains(strings.ToLower(name), part) }
	if prefix, isPrefix := strings.CutPrefix(s.Part, "^"); isPrefix {
		hasPart = func(name string) bool { return strings.HasPrefix(name, prefix) }
	}
	if s.Measure != "" {
		most = statsapi.MaxMeasured
	}
	for t := range image.TopicsFrom(s.From) {
		wanted := !s.Trouble && metadata.IsInternal(t.Name) == s.Internal
		for i := 0; s.Trouble && !wanted && i < len(t.Partitions); i++ {
			wanted = isUnderReplicatedOrLeaderless(image, t.Partitions[i])
		}
		if wanted && hasPart(t.Name) && may(acl.Describe, acl.Topic(t.Name)) {
			if names = append(names, t.Name); len(names) == most {
				break
			}
		}
	}
	return names
}

// marks returns the marks of the first [statsapi.MaxFound] topics, if they exist and the caller may see their settings.
func (r *Recorder) marks(topics []string, may accessCheck) map[string]statsapi.Marks {
	if len(topics) == 0 {
		return nil
	}
	image, all := r.opts.Image(), map[string]statsapi.Marks{}
	for _, name := range topics[:min(len(topics), statsapi.MaxFound)] {
		if t := image.Topic(name); t != nil && may(acl.DescribeConfigs, acl.Topic(name)) {
			settings := r.opts.Config().Topic(image.Config(metadata.TopicResource, name))
			all[name] = statsapi.Marks{Encrypted: t.IsEncrypted(), Tiered: image.IsTiered(name), Compacted: settings.Compact, Mirrored: t.IsMirror()}
		}
	}
	return all
}
