package recordio

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/replay"
	"github.com/barnabas-broker/barnabas/metadata"
)

// placer chooses the partitions for one run of produce, and warns of records that may not have the intended effect.
type placer struct {
	e      *session.Env
	o      *ProduceOptions
	client *kgo.Client

	target   replay.Target                // its PartitionCount is 0 until the first record needs it
	counts   map[string]int32             // of other topics
	settings map[string]map[string]string // by topic; see settingsOf

	limits               func() topicLimits // any goroutine may call it
	batchBytes           *atomic.Int32      // the client's limit; see noteInput
	inputBytes           int
	earliestMs, latestMs int64 // of the timestamps that checkLimits has accepted

	chunks sync.Pool
	signs  spreadsheetSigns

	warnedOfTombstone, warnedOfAge, warnedOfAttempts bool
}

func newPlacer(e *session.Env, o *ProduceOptions, client *kgo.Client, batchBytes *atomic.Int32) *placer {
	p := &placer{e: e, o: o, client: client, counts: map[string]int32{}, settings: map[string]map[string]string{}}
	p.target = replay.Target{Topic: o.Topic, Choice: o.Choice, Default: o.Partitioner, Origins: o.Origins, CountOf: p.countOf}
	p.limits = sync.OnceValue(p.readLimits)
	p.batchBytes, p.earliestMs = batchBytes, math.MaxInt64
	return p
}

// place sets the partition of a record. It leaves replay.AnyPartition for [partitioner] to resolve.
func (p *placer) place(r *kgo.Record, from replay.Source) (err error) {
	if p.o.JSON {
		if err := p.target.CheckOrigin(r, from.Topic); err != nil {
			return err
		}
	}
	r.Partition = p.o.Partition
	mayMissKey := r.Key != nil && r.Value == nil && p.o.Partitioner == ""
	if p.target.PartitionCount == 0 && (p.o.JSON || mayMissKey) {
		if p.target.PartitionCount, err = p.partitionCount(p.o.Topic, true); err != nil {
			return session.WrapFailure(err, "cannot write to topic %s", p.o.Topic)
		}
	}
	if err := p.checkEncryption(from.Topic); err != nil {
		return err
	}
	if p.o.JSON && p.target.IsOriginOf(r, from.Topic) {
		p.dropAttempts(r)
	}
	if p.o.JSON && r.Partition < 0 {
		if r.Partition, err = p.target.Place(r, from); err != nil {
			return err
		}
	}
	if mayMissKey && r.Partition < 0 && p.target.PartitionCount > 1 && !p.warnedOfTombstone {
		p.warnedOfTombstone = true
		fmt.Fprintln(p.e.Stderr, "barnabas: warning: a tombstone deletes its key only in its own partition, which was chosen as Java's client does. "+
			"If librdkafka has written the key, add --partitioner consistent_random.")
	}
	return nil
}

// checkEncryption fails if a line names an encrypted topic of this cluster, and the target is not known to be encrypted.
func (p *placer) checkEncryption(source string) error {
	if source == "" || source == p.o.Topic || p.o.InClear {
		return nil
	}
	from, err := p.settingsOf(source)
	if err != nil || !metadata.IsTrue(from[metadata.EncryptionKey]) {
		return err
	}
	to, err := p.settingsOf(p.o.Topic)
	if err != nil || metadata.IsTrue(to[metadata.EncryptionKey]) {
		return err
	}
	return fmt.Errorf("%s is encrypted, and %s is not known to be: encrypt it, or add --in-clear", source, p.o.Topic)
}

func (p *placer) dropAttempts(r *kgo.Record) {
	if dropped := replay.DropAttempts(r); len(dropped) > 0 && !p.warnedOfAttempts {
		p.warnedOfAttempts = true
		fmt.Fprintf(p.e.Stderr, "barnabas: dead letters return without the headers that count their attempts: %s\n", strings.Join(dropped, ", "))
	}
}

// settingsOf returns the settings of a topic. There are none if it does not exist, or if the user may not read them.
func (p *placer) settingsOf(topic string) (map[string]string, error) {
	if settings, isRead := p.settings[topic]; isRead {
		return settings, nil
	}
	settings, err := p.readSettings(topic)
	if err == nil {
		p.settings[topic] = settings
	}
	return settings, err
}

func (p *placer) readSettings(topic string) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(p.e.Ctx, p.e.Timeout)
	defer cancel()
	described, err := kadm.NewClient(p.client).DescribeTopicConfigs(ctx, topic)
	if err != nil && !errors.Is(err, kerr.TopicAuthorizationFailed) {
		return nil, session.WrapFailure(err, "cannot read the settings of %s", topic)
	}
	settings := map[string]string{}
	for _, d := range described {
		for _, c := range d.Configs {
			settings[c.Key] = c.MaybeValue()
		}
	}
	return settings, nil
}

func (p *placer) warnOfAge(timestamp time.Time) {
	if age := time.Since(timestamp); age > time.Second && age > p.limits().retention {
		p.warnedOfAge = true
		fmt.Fprintf(p.e.Stderr, "barnabas: warning: the timestamp %s is older than the retention of %s, so such records may be deleted at once. "+
			"--timestamp now gives them the current time.\n", timestamp.UTC().Format(time.RFC3339), p.o.Topic)
	}
}

// retentionOf returns the age at which a topic deletes records by their own timestamps. If that setting is not
// known, it is Kafka's default.
func retentionOf(settings map[string]string) time.Duration {
	const defaultRetention, never = 7 * 24 * time.Hour, time.Duration(math.MaxInt64)
	if settings["retention.ms"] == "" {
		return defaultRetention
	}
	retention, err := time.ParseDuration(settings["retention.ms"] + "ms")
	expires := strings.Contains(settings["cleanup.policy"], "delete") && settings["message.timestamp.type"] != "LogAppendTime"
	if err != nil || retention < 0 || !expires {
		return never
	}
	return retention
}

func (p *placer) countOf(topic string) int32 {
	if _, ok := p.counts[topic]; !ok {
		p.counts[topic], _ = p.partitionCount(topic, false) // the topic may be one of another cluster
	}
	return p.counts[topic]
}

// isMissing reports whether the target is known not to exist.
func (p *placer) isMissing() bool {
	_, err := p.partitionCount(p.o.Topic, false)
	return errors.Is(err, kerr.UnknownTopicOrPartition)
}

// partitionCount looks up a topic. With mayCreate, it waits for a broker that creates the topic, as a producer does.
func (p *placer) partitionCount(topic string, mayCreate bool) (int32, error) {
	ctx, cancel := context.WithTimeout(p.e.Ctx, p.e.Timeout)
	defer cancel()
	for attempt := 1; ; attempt++ {
		t, err := ops.LookUpTopic(ctx, p.client, topic, mayCreate)
		if t != nil && len(t.Partitions) > 0 {
			return int32(len(t.Partitions)), nil
		}
		err = cmp.Or(err, error(kerr.UnknownTopicOrPartition))
		if !mayCreate || !kerr.IsRetriable(err) || attempt > unknownTopicRetries {
			return 0, err
		}
		time.Sleep(time.Duration(attempt) * 20 * time.Millisecond)
	}
}

// partitioner takes the partition of a record if it has one, or else that of its key, or else the client's usual choice.
type partitioner struct {
	byKey replay.Partitioner
	free  kgo.TopicBackupPartitioner
}

// ForTopic implements [kgo.Partitioner].
func (p partitioner) ForTopic(topic string) kgo.TopicPartitioner {
	p.free = kgo.UniformBytesPartitioner(64<<10, true, false, nil).ForTopic(topic).(kgo.TopicBackupPartitioner)
	return p
}

// RequiresConsistency implements [kgo.TopicPartitioner].
func (p partitioner) RequiresConsistency(r *kgo.Record) bool { return p.Partition(r, 1) >= 0 }

// Partition implements [kgo.TopicPartitioner]. The client calls only PartitionByBackup.
func (p partitioner) Partition(r *kgo.Record, count int) int {
	if r.Partition >= 0 {
		return int(r.Partition)
	}
	return int(p.byKey.Partition(r.Key, int32(count)))
}

// PartitionByBackup implements [kgo.TopicBackupPartitioner].
func (p partitioner) PartitionByBackup(r *kgo.Record, count int, backup kgo.TopicBackupIter) int {
	if partition := p.Partition(r, count); partition >= 0 {
		return partition
	}
	return p.free.PartitionByBackup(r, count, backup)
}
