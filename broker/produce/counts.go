package produce

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// appendCounts collects what a request, or a run of requests, adds to the broker's counters. All connections share these counters, so we
// update them once at the end, and not for each partition.
type appendCounts struct{ produces, bytes, records int }

// countProduces counts requests that had records for a partition.
func (c *appendCounts) countProduces(p *replication.Partition, requests int) {
	c.produces += requests
	p.Traffic.Produces.Add(int64(requests))
}

// countRecords counts the records of a successful append, unless the batch was a duplicate.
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

// explain records why a partition has failed, for the table of clients (package activity) and for the broker's log. An operator needs
// that because most responses carry only an error code. out must belong to the last topic of the response.
func (p *produce) explain(out *protocol.ProduceResponsePartition, err error) {
	topic := &p.resp.Topics[len(p.resp.Topics)-1]
	if invalid, ok := errors.AsType[*protocol.InvalidRecordsError](err); ok && len(invalid.Records) > 0 {
		err = protocol.Errorf(out.ErrorCode, "%s", invalid.Records[0].Message)
	}
	names := network.Names{Topic: topic.Name, TopicID: topic.ID}
	if activity.RowOf(out.ErrorCode).About == acl.TransactionalIDResource {
		names.TransactionalID = string(p.req.TransactionalID)
	}
	// A request with many partitions must not write a log line for each. Request.Explain skips repeated failures, and records only a few
	// for each error code. So we log a failure only if Explain has recorded it.
	known := len(p.r.Outcome.Failures)
	p.r.Explain(out.ErrorCode, names, err)
	if len(p.r.Outcome.Failures) == known {
		return
	}
	if level, ok := request.LogLevelOf(out.ErrorCode); ok {
		p.logger(topic.Name, out).Log(p.h.Ctx, level, "produce failed", "err", err)
	} else if activity.RowOf(out.ErrorCode).Class == activity.Mistake && request.MessageOf(err) != nil {
		p.logger(topic.Name, out).Info("rejected records", "reason", err)
	}
}

// warnOfFutureTimestamp logs that accepted records have a timestamp far in the future. It does so only if the topic deletes records by
// age, because such a timestamp delays the deletion.
func (p *produce) warnOfFutureTimestamp(partition *replication.Partition, timestampMs int64, out *protocol.ProduceResponsePartition) {
	l, err := partition.Log()
	if err != nil {
		return
	}
	if c := l.Config(); c.Delete && c.RetentionAge >= 0 && c.RetentionAge != log.Forever {
		p.logger(partition.Topic, out).Warn("a timestamp in the future holds up retention; message.timestamp.after.max.ms can reject such records",
			"offset", out.BaseOffset, "timestamp", time.UnixMilli(timestampMs).UTC().Format(time.RFC3339))
	}
}

// logger returns the rate-limited logger for lines about a partition of the request.
func (p *produce) logger(topic string, out *protocol.ProduceResponsePartition) *slog.Logger {
	principal, detail := p.r.Session.Principal.String(), out.ErrorCode.Error()
	// Each value of detail has its own rate limit. Only the name of an existing topic becomes part of it. Otherwise a client could bypass
	// the limit by inventing names.
	if p.h.Image().Topic(topic) != nil {
		detail += topic
	}
	return p.h.LimitedLogger(principal, detail).With("topic", fmt.Sprintf("%.249s", topic), "partition", out.Index,
		"clientId", fmt.Sprintf("%.200s", p.r.ClientID), "principal", principal, "host", p.r.Session.Host)
}
