package recordio

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

const (
	// shortInputBytes is the size up to which an input is written without a look at the topic's limit, which costs two round trips.
	shortInputBytes = 2 << 10
	// minBatchBytes is the lowest limit that the client accepts.
	minBatchBytes = 512
)

// topicLimits are the settings by which a broker rejects or soon deletes a record. They allow everything if the user may not read
// them. The broker then decides.
type topicLimits struct {
	messageBytes      int64         // of a batch, after its compression
	beforeMs, afterMs int64         // how far a timestamp may be from the broker's time
	retention         time.Duration // see retentionOf
}

func (p *placer) readLimits() topicLimits {
	var settings map[string]string
	if p.o.ParseLine == nil {
		settings = p.readSettingsQuietly()
	}
	number := func(key string) int64 {
		n, err := strconv.ParseInt(settings[key], 10, 64)
		if err != nil {
			return math.MaxInt64
		}
		return n
	}
	limits := topicLimits{messageBytes: number("max.message.bytes"), beforeMs: math.MaxInt64, afterMs: math.MaxInt64, retention: retentionOf(settings)}
	if settings["message.timestamp.type"] != "LogAppendTime" {
		limits.beforeMs, limits.afterMs = number("message.timestamp.before.max.ms"), number("message.timestamp.after.max.ms")
	}
	return limits
}

// readSettingsQuietly returns the settings of the topic, or those that it will get. It first asks for the user's permissions. A producer
// often lacks DescribeConfigs, and if each load just tried the request, each would leave a denial in the audit log. Brokers before 2.3 do
// not report permissions.
func (p *placer) readSettingsQuietly() (settings map[string]string) {
	ctx, cancel := context.WithTimeout(p.e.Ctx, p.e.Timeout)
	defer cancel()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics, req.IncludeTopicAuthorizedOperations = []kmsg.MetadataRequestTopic{{Topic: &p.o.Topic}}, true
	resp, err := req.RequestWith(ctx, p.client)
	if err != nil || len(resp.Topics) != 1 {
		return nil
	}
	code, allowed := resp.Topics[0].ErrorCode, resp.Topics[0].AuthorizedOperations
	if code == kerr.UnknownTopicOrPartition.Code && len(resp.Brokers) > 0 {
		return ops.ReadLimitsOfNewTopic(ctx, ops.NewClient(p.client), resp.Brokers[0].NodeID)
	}
	if code == 0 && (allowed == math.MinInt32 || allowed&(1<<kmsg.ACLOperationDescribeConfigs) != 0) {
		settings, _ = p.readSettings(p.o.Topic)
	}
	return settings
}

// noteInput counts bytes that have been read. Behind a short input, it lowers the size of batches to the topic's limit. Otherwise such a
// topic would reject small records, because they share a batch. The client asks for that size when it gets its first record.
func (p *placer) noteInput(size int) {
	if p.isLong() {
		return
	}
	p.inputBytes += size
	if p.isLong() {
		p.batchBytes.Store(int32(min(max(p.limits().messageBytes, minBatchBytes), records.DefaultBatchBytes)))
	}
}

func (p *placer) isLong() bool { return p.inputBytes > shortInputBytes }

// checkLimits rejects a record that the topic would reject. About one that is within a few bytes of the limit, the broker decides.
func (p *placer) checkLimits(r *kgo.Record) error {
	if size := records.LeastBatchBytes(r); size > int(p.batchBytes.Load()) {
		if size > p.maxRecordBytes() {
			return p.tooLarge()
		}
		if limit := p.limits().messageBytes; int64(size) > limit && int64(records.LeastCompressedBytes(r, codecs[p.o.Codec])) > limit {
			return fmt.Errorf("it is too large for the topic %s also when compressed; the topic has max.message.bytes=%d (MESSAGE_TOO_LARGE)", p.o.Topic, limit)
		}
	}
	ms := r.Timestamp.UnixMilli()
	if ms < 0 || (p.earliestMs <= ms && ms <= p.latestMs) {
		return nil
	}
	// A timestamp of the last or the next second needs no look at the settings. The same goes for one between two that have passed.
	const momentMs = 1000
	ahead := ms - time.Now().UnixMilli()
	tooFar := func(key string, limit int64) error {
		return fmt.Errorf("its timestamp %d is too far from the present for the topic %s, which has %s=%d (INVALID_TIMESTAMP)", ms, p.o.Topic, key, limit)
	}
	switch {
	case ahead > momentMs && ahead > p.limits().afterMs:
		return tooFar("message.timestamp.after.max.ms", p.limits().afterMs)
	case -ahead > momentMs && -ahead > p.limits().beforeMs:
		return tooFar("message.timestamp.before.max.ms", p.limits().beforeMs)
	}
	if ms < p.earliestMs && !p.warnedOfAge {
		p.warnOfAge(r.Timestamp)
	}
	p.earliestMs, p.latestMs = min(p.earliestMs, ms), max(p.latestMs, ms)
	return nil
}

// maxRecordBytes returns the size above which no broker accepts a record. Any goroutine may call it.
func (p *placer) maxRecordBytes() int {
	if isCompressed := p.o.Codec != "" && p.o.Codec != "none"; isCompressed {
		return records.MaxBatchBytes
	}
	return int(min(p.limits().messageBytes, records.MaxBatchBytes))
}

// maxLineBytes returns the length above which a line cannot be a record that a broker accepts. Any goroutine may call it.
func (p *placer) maxLineBytes() int {
	const escapeBytes = len(`\u0000`)
	size := p.maxRecordBytes()
	if p.o.JSON {
		size *= escapeBytes
	}
	if p.o.NewEncoder != nil {
		size += 2 * document.MaxDataBytes // the JSON of the key and of the value
	}
	return size + len(p.o.KeySeparator) + len(p.o.Null) + len("\r")
}

func (p *placer) tooLarge() error {
	if limit := p.maxRecordBytes(); limit < records.MaxBatchBytes {
		return fmt.Errorf("it is too large for the topic %s, which has max.message.bytes=%d (MESSAGE_TOO_LARGE)", p.o.Topic, limit)
	}
	return fmt.Errorf("it is too large for a request, which can have %d bytes", records.MaxBatchBytes)
}
