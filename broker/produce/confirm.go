package produce

import (
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/replication"
)

// awaitProof is for acks=1 at a broker without a lease. If it reaches neither the controller nor a partition's followers, it could not
// acknowledge the records, and would store each retry again. So the request waits before the append, up to its timeout. The partitions
// that have no proof then are put into p.unproven.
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
