package kafkatools

import (
	"context"
	"fmt"
	"maps"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/recordio"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
)

// producerSettings are the properties of Kafka's producer.
type producerSettings struct {
	clientSettings
	acks, codec, rack, transactionalID string
	idempotence                        *bool // nil: on, unless another property rules it out
	retries, inFlight                  int
	batchSize, maxRequestSize          int
	maxBlock, deliveryTimeout          time.Duration
	isRoundRobin, ignoresKeys          bool
	isAdaptive, isRackAware            bool
}

// newProducerSettings returns Apache Kafka's defaults, except that only the broker limits the size of a record.
func newProducerSettings() *producerSettings {
	return &producerSettings{acks: "all", retries: math.MaxInt32, inFlight: 5, batchSize: 16384, maxRequestSize: math.MaxInt32,
		maxBlock: time.Minute, deliveryTimeout: 2 * time.Minute, isAdaptive: true}
}

// producerTuning are properties that change only how fast a producer is, or how well it compresses.
var producerTuning = []string{"buffer.memory.allocation.strategy", "compression.gzip.level", "compression.lz4.level", "compression.zstd.level",
	"metadata.max.idle.ms", "partitioner.availability.timeout.ms"}

func (p *producerSettings) properties() propertyTable {
	const java = "org.apache.kafka.clients.producer."
	t := p.commonProperties()
	maps.Copy(t, propertyTable{
		"acks":                choose(&p.acks, map[string]string{"all": "all", "-1": "all", "1": "1", "0": "0"}),
		"batch.size":          setNumber(&p.batchSize),
		"buffer.memory":       p.numberOption(func(n int) kgo.Opt { return kgo.MaxBufferedBytes(n) }),
		"client.rack":         setText(&p.rack),
		"compression.type":    choose(&p.codec, map[string]string{"none": "none", "gzip": "gzip", "snappy": "snappy", "lz4": "lz4", "zstd": "zstd"}),
		"delivery.timeout.ms": setMillis(&p.deliveryTimeout),
		"enable.idempotence":  choose(&p.idempotence, map[string]*bool{"true": new(true), "false": new(false)}),
		"interceptor.classes": only(""),
		"linger.ms":           p.millisOption(func(d time.Duration) kgo.Opt { return kgo.ProducerLinger(d) }),
		"max.block.ms":        setMillis(&p.maxBlock),
		"max.request.size":    setNumber(&p.maxRequestSize),
		"retries":             setNumber(&p.retries),
		"partitioner.class":   choose(&p.isRoundRobin, map[string]bool{java + "internals.DefaultPartitioner": false, java + "RoundRobinPartitioner": true}),

		"max.in.flight.requests.per.connection":    setNumber(&p.inFlight),
		"partitioner.adaptive.partitioning.enable": setBool(&p.isAdaptive),
		"partitioner.ignore.keys":                  setBool(&p.ignoresKeys),
		"partitioner.rack.aware":                   setBool(&p.isRackAware),
		"transaction.timeout.ms":                   p.millisOption(func(d time.Duration) kgo.Opt { return kgo.TransactionTimeout(d) }),
		"transaction.two.phase.commit.enable":      only("false"),
		"transactional.id":                         setText(&p.transactionalID),
	})
	t.withoutEffect(producerTuning...)
	t.withoutEffect("key.serializer", "value.serializer") // Apache Kafka's tools override them
	return t
}

// produceOptions returns the options for a producer with these settings. Its batches have room for minBatchSize bytes.
func (p *producerSettings) produceOptions(topic string, minBatchSize int) (recordio.ProduceOptions, error) {
	isIdempotent := p.acks == "all" && p.retries > 0
	if p.idempotence != nil {
		if *p.idempotence && !isIdempotent {
			return recordio.ProduceOptions{}, cmdline.Usagef("enable.idempotence=true needs acks=all and retries above 0")
		}
		isIdempotent = *p.idempotence
	}
	partitioner := kgo.UniformBytesPartitioner(max(p.batchSize, 1), p.isAdaptive, !p.ignoresKeys, nil)
	if p.isRoundRobin {
		partitioner = kgo.RoundRobinPartitioner()
	}
	const leastBatchSize = 512 // the library's limit
	batchSize := min(max(min(p.batchSize, p.maxRequestSize), minBatchSize, leastBatchSize), records.MaxBatchBytes)
	opts := append(p.opts, kgo.RecordPartitioner(partitioner), kgo.RecordRetries(p.retries), kgo.ProducerBatchMaxBytes(int32(batchSize)),
		kgo.RecordDeliveryTimeout(max(p.deliveryTimeout, time.Second)))
	if !isIdempotent {
		opts = append(opts, kgo.MaxProduceRequestsInflightPerBroker(p.inFlight))
	}
	if p.requestTimeout > 0 {
		opts = append(opts, kgo.ProduceRequestTimeout(p.requestTimeout))
	}
	if p.isRackAware {
		opts = append(opts, kgo.Rack(p.rack), kgo.RackAwarePartitioning())
	}
	if p.transactionalID != "" {
		opts = append(opts, kgo.TransactionalID(p.transactionalID))
	}
	return recordio.ProduceOptions{Topic: topic, Partition: -1, TimestampMs: -1, Acks: p.acks, Codec: p.codec, Repeatable: !isIdempotent,
		BatchBytes: batchSize, Overrides: opts}, nil
}

// checkSize returns an error if a batch of this size exceeds max.request.size.
func (p *producerSettings) checkSize(size int) error {
	if size > p.maxRequestSize {
		return fmt.Errorf("the record needs %d bytes, and max.request.size is %d", size, p.maxRequestSize)
	}
	return nil
}

// awaitTopic waits up to max.block.ms for the topic, which the broker may create. The library would count that wait as retries.
func (p *producerSettings) awaitTopic(e *env, topic string) error {
	err := e.PollWithAdmin(50*time.Millisecond, p.maxBlock, func(ctx context.Context, a *ops.Admin) (bool, error) {
		_, err := ops.LookUpTopic(ctx, a.Raw, topic, true)
		return err == nil, err
	})
	return session.WrapFailure(err, "cannot write to topic %s", topic)
}
