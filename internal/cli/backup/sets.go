package backup

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/metadata"
)

// Each topic costs about ten round trips to read, and more to write, however few records it has. So small topics are handled in
// sets, which share these round trips. A large topic is alone in its set: if it shared the bandwidth with others, retention would
// have longer to overtake the read.
const (
	maxSetTopics = 64 // a backup has an open file and a compressor for each
	// maxSetOffsets is the limit of a set that is read from a cluster, which does not tell each user the size of a topic.
	maxSetOffsets = 1_000_000
	// maxSetBytes is the limit of a set that is written. All its records can be in memory at once.
	maxSetBytes = 16 << 20
)

// splitIntoSets divides topics into sets of neighbours whose sizes add up to at most limit. A larger topic is alone in its set. So is
// the registry's topic, because it must be read after the others, and written before them.
func splitIntoSets[T any](topics []T, limit int64, describe func(T) (name string, size int64)) (sets [][]T) {
	first, sum := 0, int64(0)
	for i, t := range topics {
		name, size := describe(t)
		if name == metadata.SchemasTopic {
			size = limit + 1
		}
		if i > first && (i-first == maxSetTopics || sum+size > limit) {
			sets = append(sets, topics[first:i])
			first, sum = i, 0
		}
		sum += size
	}
	if first < len(topics) {
		sets = append(sets, topics[first:])
	}
	return sets
}

// setsToRead divides topics of the cluster by the number of their offsets. It ignores errors, because the read gets them too.
func (c *Cluster) setsToRead(ctx context.Context, topics []*Topic) [][]*Topic {
	if len(topics) < 2 {
		return slices.Collect(slices.Chunk(topics, 1))
	}
	starts := c.listTopics(ctx, namesOf(topics), c.admin().ListStartOffsets)
	var ends listing
	if starts.err == nil { // otherwise the cluster may be gone, and a second timeout would only delay the error
		ends = c.listTopics(ctx, namesOf(topics), c.admin().ListEndOffsets)
	}
	return splitIntoSets(topics, maxSetOffsets, func(t *Topic) (string, int64) {
		return t.Name, countOffsets(starts.listed[t.Name], ends.listed[t.Name])
	})
}

func countOffsets(starts, ends map[int32]kadm.ListedOffset) (count int64) {
	for p, end := range ends {
		count += max(0, end.Offset-starts[p].Offset)
	}
	return count
}

// setsToWrite divides transfers by the memory that their records take. Partitions count too, because the creation of a wide topic
// delays the requests for the others.
func setsToWrite(transfers []*transfer) [][]*transfer {
	const bytesOfRecord, bytesOfPartition = 250, maxSetBytes / 1000
	return splitIntoSets(transfers, maxSetBytes, func(t *transfer) (string, int64) {
		size := t.summary.records*bytesOfRecord + int64(t.Partitions)*bytesOfPartition
		for _, bytes := range t.summary.bytes {
			size += bytes
		}
		return t.Name, size
	})
}

func namesOf(topics []*Topic) []string {
	names := make([]string, len(topics))
	for i, t := range topics {
		names[i] = t.Name
	}
	return names
}

// noteTopics shows the progress after a set. Its topics may be too small to show any of their own.
func (c *Cluster) noteTopics(verb string, done, all int) {
	if c.ShowProgress != nil && all > 1 {
		c.ShowProgress("%s %d of %d topics", verb, done, all)
	}
}
