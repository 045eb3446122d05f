package rest

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// metadataWait is how long this broker may take to learn of a topic or a partition that another broker has just created.
	metadataWait = 500 * time.Millisecond
	// creationWait is how long the creation of a topic on demand may take.
	creationWait = 15 * time.Second

	// maxBatchBytes limits a record, whatever its topic allows. minBatchBytes is the lowest limit that the Kafka client accepts.
	maxBatchBytes = 32 << 20
	minBatchBytes = 512

	// freeBodyBytes of each body are not counted, so small requests never fail for lack of memory.
	freeBodyBytes = 64 << 10
	// bodyCopies is how often a body is in memory: as text, as records, and in a Produce request.
	bodyCopies = 3
)

// topicShape is what a Kafka client learns about a topic when it first produces to it.
type topicShape struct {
	name       string
	id         protocol.UUID
	partitions int32 // 0 if the topic does not exist
	batchBytes int32
}

func shapeOfTopic(node *request.Context, name string) topicShape {
	t := node.Image().Topic(name)
	if t == nil {
		return topicShape{}
	}
	return topicShape{name: name, id: t.ID, partitions: int32(len(t.Partitions)), batchBytes: batchBytesOf(node, name)}
}

// batchBytesOf returns the size of the largest batch that is written to a topic.
func batchBytesOf(node *request.Context, topic string) int32 {
	const key = "max.message.bytes"
	var overrides map[string]string // the other settings of the topic would be parsed for nothing
	if value, ok := node.Image().Config(metadata.TopicResource, topic)[key]; ok {
		overrides = map[string]string{key: value}
	}
	return int32(min(max(node.Config().Topic(overrides).MaxMessageSize, minBatchBytes), maxBatchBytes))
}

// maxBatchBytesOption makes a Kafka client fill batches as far as their topic allows. The client asks once for each partition.
func maxBatchBytesOption(node *request.Context) kgo.Opt {
	return kgo.ProducerBatchMaxBytesFn(func(topic string) int32 { return batchBytesOf(node, topic) })
}

// topicForRecords returns the topic that the path names, if it has the given partition (-1 for any). A missing topic is created
// as for any producer: by a metadata request of the caller, for which the broker checks its settings and the caller's ACLs.
//
// A topic must pass here before a Kafka client gets a record for it, because the client keeps asking about every topic that it has
// been given.
func (c *apiRequest) topicForRecords(partition int32) (topicShape, error) {
	node, name := c.who.Context, c.PathValue("topic")
	topic, wait := shapeOfTopic(node, name), metadataWait
	if topic.partitions == 0 || !c.who.MayQuietly(acl.Describe, acl.Topic(name)) {
		if err := c.requestTopic(name); err != nil {
			return topic, err
		}
		if topic.partitions == 0 && node.Config().Broker().Topics.AutoCreateEnable {
			wait = creationWait
		}
	}
	for began := time.Now(); topic.partitions <= max(partition, 0); topic = shapeOfTopic(node, name) {
		switch waited := time.Since(began); {
		case topic.partitions > 0 && waited > metadataWait:
			return topic, errorf(codePartitionNotFound, "Partition not found.")
		case waited > wait:
			return topic, kerr.UnknownTopicOrPartition
		}
		select {
		case <-time.After(metadataWait / 50):
		case <-c.Context().Done():
			return topic, c.Context().Err()
		}
	}
	return topic, nil
}

// requestTopic asks for the metadata of a topic, and allows its creation. It returns nil if the topic exists or may soon.
func (c *apiRequest) requestTopic(name string) error {
	_, err := withAdminClient(c, func(ctx context.Context, a *ops.Admin) (*kmsg.MetadataResponseTopic, error) {
		return ops.LookUpTopic(ctx, a.Raw, name, true)
	})
	if errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.LeaderNotAvailable) {
		return nil
	}
	return err
}

// bodyMemory counts the bodies with records that requests hold.
type bodyMemory struct {
	mu   sync.Mutex // a leaf
	pool limit.Pool // by request.Caller.Client
}

// streamBytes returns how much memory a stream may keep between two records. A listener has at most 64 requests at a time.
func (m *bodyMemory) streamBytes() int64 { return min(m.pool.Memory.Limit()/64, maxPendingBytes) }

// recordLimiter reads a body with records up to a limit. The limit is maxBodyBytes at first. When that is reached, it grows to
// what the topic's largest record takes in JSON, if the caller may write to the topic. What it reads counts in bodyMemory.
type recordLimiter struct {
	c       *apiRequest
	body    io.Reader
	used    int64 // bytes that count for the limit
	limit   int64
	charged int64 // bytes that count in bodyMemory
}

func (c *apiRequest) newRecordLimiter(body io.Reader) *recordLimiter {
	return &recordLimiter{c: c, body: body, limit: maxBodyBytes}
}

// Read implements [io.Reader]. It reads one byte more than the limit, to see whether the body ends there.
func (l *recordLimiter) Read(p []byte) (int, error) {
	if l.used > l.limit {
		if err := l.raise(); err != nil {
			return 0, err
		}
	}
	if err := l.charge(); err != nil {
		return 0, err
	}
	n, err := l.body.Read(p[:min(int64(len(p)), l.limit+1-l.used)])
	l.used += int64(n)
	return n, err
}

func (l *recordLimiter) raise() error {
	who, topic := l.c.who, l.c.PathValue("topic")
	raised := int64(batchBytesOf(who.Context, topic)) * 3 / 2 // base 64 takes a third more
	if l.limit > maxBodyBytes || raised < l.used || !who.MayQuietly(acl.Write, acl.Topic(topic)) {
		return errorf(http.StatusRequestEntityTooLarge, "The request, or one record of a stream, is larger than %d bytes", l.limit)
	}
	l.limit = raised
	return nil
}

// charge counts what has been read. A body counts for at most half of the pool, so that a small broker still accepts
// one of any permitted size at a time.
func (l *recordLimiter) charge() error {
	all := &l.c.h.bodies
	more := min(bodyCopies*(l.used-freeBodyBytes), all.pool.Memory.Limit()/2) - l.charged
	if more <= 0 {
		return nil
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if !all.pool.HasRoom(l.c.who.Client(), more, limit.CannotWait) {
		return errorf(http.StatusServiceUnavailable, "Too many concurrent large requests for the broker's memory")
	}
	all.pool.Add(l.c.who.Client(), more)
	l.charged += more
	return nil
}

// holdsMuch reports whether a stream must call release after its current record.
func (l *recordLimiter) holdsMuch() bool {
	return l.limit > maxBodyBytes || l.charged > l.c.h.bodies.streamBytes()
}

// release returns the memory, and lowers the limit again. The caller no longer holds what was read.
func (l *recordLimiter) release() {
	l.limit = maxBodyBytes
	if l.charged == 0 {
		return
	}
	all := &l.c.h.bodies
	all.mu.Lock()
	defer all.mu.Unlock()
	all.pool.Add(l.c.who.Client(), -l.charged)
	l.charged = 0
}
