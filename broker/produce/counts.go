package produce

import (
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// appendCounts collects what a request, or a run of requests, adds to the broker's counters. All connections share those,
// so they are written once and not for each partition.
type appendCounts struct{ produces, bytes, records int }

// countProduces counts requests that had records for a partition.
func (c *appendCounts) countProduces(p *replication.Partition, requests int) {
	c.produces += requests
	p.Traffic.Produces.Add(int64(requests))
}

// countRecords counts the records of a successful append, unless the log had them already.
func (c *appendCounts) countRecords(info *log.AppendInfo) {
	if !info.Duplicate {
		c.bytes += info.Size
		c.records += info.RecordCount
	}
}

func (c *appendCounts) addTo(m *request.Metrics) {
	m.Produces.Add(int64(c.produces))
	m.BytesIn.Add(int64(c.bytes))
	m.MessagesIn.Add(int64(c.records))
}

// noteTooLarge reports a rejection in the last topic of the response to the table of clients, if its reason is the size.
func (p *produce) noteTooLarge(out *protocol.ProduceResponsePartition, size int) {
	if out.ErrorCode != protocol.ErrMessageTooLarge && out.ErrorCode != protocol.ErrRecordListTooLarge {
		return
	}
	l := p.h.logs.Get(protocol.TopicPartition{Topic: p.resp.Topics[len(p.resp.Topics)-1].Name, Partition: out.Index})
	if l == nil {
		return
	}
	setting, most := "max.message.bytes", int64(l.Config().MaxMessageSize)
	if out.ErrorCode == protocol.ErrRecordListTooLarge {
		setting, most = "segment.bytes", l.Config().SegmentSize
	}
	request.ClientOf(p.r).Activity.NoteTooLarge(l.Partition().Topic, int64(size), setting, most)
}
