package produce

import (
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/replication"
)

// awaitProof waits until this broker has a proof that it still leads the partitions of the request (see [replication.Confirmation]). It
// is called for acks=1 if the broker has no lease, that is, if the controller has not accepted a heartbeat recently.
//
// Such a broker may be cut off from both the controller and the followers. If it appended the records, it could not acknowledge them. The
// producer would retry, and each retry could be stored again. So the request waits before the append, at most until its timeout.
// awaitProof puts the results into p.unproven, and produce.admit rejects the partitions that still have no proof.
func (p *produce) awaitProof() {
	doubtful := p.partitionsWithoutProof()
	if len(doubtful) == 0 {
		return
	}
	p.c.Flush()
	if left := time.Until(p.r.Arrived.Add(time.Duration(p.req.TimeoutMs) * time.Millisecond)); left > 0 {
		request.WaitForProof(p.r, p.h.Replicas.BeginConfirmation(doubtful...), left)
	}
	p.unproven = map[*replication.Partition]error{}
	for _, partition := range doubtful {
		p.unproven[partition] = partition.CheckRecentProof(partition.Role())
	}
}

// partitionsWithoutProof returns the partitions of the request that this broker leads without a lease or a recent confirmation. It skips
// topics that do not exist or that the client may not write to, because produce.admit rejects them anyway.
func (p *produce) partitionsWithoutProof() (doubtful []*replication.Partition) {
	image := p.h.Image()
	for t := range p.req.Topics {
		asked := &p.req.Topics[t]
		topic := p.c.target.topicOf(image, p.r.Version, asked)
		if topic == nil || !p.h.Decide(p.r, acl.Write, acl.Topic(topic.Name)).Allowed {
			continue
		}
		for i := range asked.Partitions {
			partition := p.h.Replicas.Get(topic.Name, asked.Partitions[i].Index)
			if partition != nil && partition.CheckRecentProof(partition.Role()) != nil {
				doubtful = append(doubtful, partition)
			}
		}
	}
	return doubtful
}
