package produce

import (
	"sync"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// coalescedRequests is a "run": consecutive Produce requests of one connection that have arrived together, write to the same partition
// and have the same acks. Their records are appended together as soon as the read buffer holds no further request for the run. So several
// small requests cost only one append. Each request still gets its own response, in the usual order.
//
// Invariant: the records point into the connection's read buffer, so the run must be flushed before that buffer changes.
type coalescedRequests struct {
	partition *replication.Partition
	acks      int16
	produces  []*produce
	group     []log.GroupAppend  // the records of each element of produces
	completed []*network.Request // the requests whose responses Flush sends together
}

// maxRun limits the number of requests in a run, and thus the time until the first request gets its response.
const maxRun = 64

var runs = sync.Pool{New: func() any { return new(coalescedRequests) }}

// cachedPartition caches the partition to which a connection last produced. Most connections use few partitions, and the metadata rarely
// changes. The cache stores the version of the metadata image and not a pointer to it. Otherwise an idle connection would keep an old
// image in memory.
type cachedPartition struct {
	version   int64 // the version of the metadata image in which the topic was found
	topic     *metadata.Topic
	checks    schemaChecks // the topic's schema validation settings
	isAudited bool         // the topic has barnabas.audit.access
	index     int32
	partition *replication.Partition
}

// isFromImage reports whether the cached topic comes from this image.
func (t *cachedPartition) isFromImage(image *metadata.Image) bool {
	return t.topic != nil && t.version == image.Version()
}

// topicOf returns the topic that the request names by name, or by id from v13 on; nil if it does not exist.
func (t *cachedPartition) topicOf(image *metadata.Image, version int16, asked *protocol.ProduceTopic) *metadata.Topic {
	if version >= 13 {
		if t.isFromImage(image) && t.topic.ID == asked.ID {
			return t.topic
		}
		return image.TopicByID(asked.ID)
	}
	if t.isFromImage(image) && t.topic.Name == string(asked.Name) {
		return t.topic
	}
	return image.TopicBytes(asked.Name)
}

// partitionOf returns a partition of a topic, or nil if this broker does not host it. If it finds the partition, it also
// updates the cache, so t.checks then holds the topic's settings.
func (t *cachedPartition) partitionOf(h *Handlers, image *metadata.Image, topic *metadata.Topic, index int32) *replication.Partition {
	if t.isFromImage(image) && t.topic == topic && t.index == index {
		return t.partition
	}
	partition := h.Replicas.Get(topic.Name, index)
	if partition == nil {
		return nil
	}
	if !t.isFromImage(image) || t.topic != topic {
		*t = cachedPartition{version: image.Version(), topic: topic, checks: h.schemaChecksOf(image, topic.Name), isAudited: h.AuditsAccess(image, topic.Name)}
	}
	t.index, t.partition = index, partition
	return partition
}

// fitsRun reports whether a request may be appended as part of a run. The request must write to a single partition. It also needs other
// requests to be appended with: either a run that has begun, or a further request in the read buffer.
//
// fitsRun affects only when the records are appended. Whether the records are accepted is decided by [produce.admit].
func (c *Connection) fitsRun(p *produce) bool {
	if (c.run == nil && !c.conn.HasNextRequest()) || len(p.req.Topics) != 1 || len(p.req.Topics[0].Partitions) != 1 {
		return false
	}
	if p.req.Acks == 0 {
		return false // an error must close the connection before the next request
	}
	if p.r.Intercepted() {
		return false // the responses of a run are sent with Conn.ReplyAll, which would bypass the request's interceptor
	}
	if limits := c.h.Quotas.Limits(); limits.Any(quota.Produce) || limits.Any(quota.Request) {
		return false // the throttle time of one response may delay the next request
	}
	if p.unproven != nil || p.r.OmittedBatches != nil || c.lastDetached() != nil {
		return false // the request lacked a proof, has incomplete batches, or must wait for detached requests
	}

	// A transactional batch may have to wait for the coordinator, and a batch for a topic with schema validation may have to wait for the
	// schema registry. The earlier requests of the run should not wait with it, so the run ends before such a request.
	asked := &p.req.Topics[0]
	if protocol.MayBeTransactional(asked.Partitions[0].Records) {
		return false
	}
	image := c.h.Image()
	topic := c.target.topicOf(image, p.r.Version, asked)
	return topic != nil && c.target.partitionOf(c.h, image, topic, asked.Partitions[0].Index) != nil && c.target.checks == (schemaChecks{})
}

// joinRun adds the admitted records of a request to the connection's run, which Flush appends later. If the records do not match the
// present run, or that run is full, joinRun flushes it and begins a new run. But if no further request has arrived, a new run would gain
// nothing. joinRun then returns false, and the caller has to append the records itself.
func (c *Connection) joinRun(p *produce, partition *replication.Partition, records log.GroupAppend) bool {
	if run := c.run; run != nil && (run.partition != partition || run.acks != p.req.Acks || len(run.produces) == maxRun) {
		c.Flush()
		if !c.conn.HasNextRequest() {
			return false
		}
	}
	if c.run == nil {
		c.run = runs.Get().(*coalescedRequests)
		c.run.partition, c.run.acks = partition, p.req.Acks
	}
	c.run.produces = append(c.run.produces, p)
	c.run.group = append(c.run.group, records)
	return true
}

// Flush ends the connection's run, if there is one. It appends the records of all its requests together. It then responds to each
// request, or parks it if the records must first be replicated or synced. Flush must be called before the read buffer changes, and before
// a request of another API is handled.
func (c *Connection) Flush() {
	run := c.run
	if run == nil {
		return
	}
	c.run = nil
	run.partition.AppendGroup(run.group, run.acks)
	c.h.logs.StartSyncs()
	var counts appendCounts
	counts.countProduces(run.partition, len(run.produces))
	for i, p := range run.produces {
		a := &run.group[i]
		out := &p.resp.Partitions[0]
		if err := p.onAppended(run.partition, &a.Info, a.Err, out); err != nil {
			c.h.logs.RecordRejected(run.partition.TopicPartition, run.partition.TopicID, a.Records, err)
			p.failPartition(out, err, len(a.Records))
			c.target = cachedPartition{} // the partition may no longer be on this broker
		} else {
			counts.countRecords(&a.Info)
		}
	}
	counts.addTo(&c.h.Metrics)
	for _, p := range run.produces {
		if len(p.waits) > 0 {
			p.parkUntilAcked()
			continue
		}
		r := p.r // encode releases p
		p.encode()
		run.completed = append(run.completed, r)
	}
	c.conn.ReplyAll(run.completed)
	run.release()
}

func (r *coalescedRequests) release() {
	clear(r.produces)
	clear(r.group)
	clear(r.completed)
	*r = coalescedRequests{produces: r.produces[:0], group: r.group[:0], completed: r.completed[:0]}
	runs.Put(r)
}
