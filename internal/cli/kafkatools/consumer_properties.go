package kafkatools

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// consumerSettings are the properties of Kafka's consumer.
type consumerSettings struct {
	clientSettings
	group, instanceID, rack string
	reset                   string    // auto.offset.reset without its duration; "" means latest
	resetTime               time.Time // for by_duration
	assignors               []kgo.GroupBalancer
	remoteAssignor          kgo.GroupBalancer
	maxPollRecords          int
	isNewProtocol           bool // KIP-848
	isReadCommitted         bool
	commits                 bool
	createsTopics           bool
	checksCRCs              bool
	excludesInternal        bool
}

// newConsumerSettings returns Apache Kafka's defaults.
func newConsumerSettings() *consumerSettings {
	return &consumerSettings{assignors: []kgo.GroupBalancer{kgo.RangeBalancer(), kgo.CooperativeStickyBalancer()}, remoteAssignor: kgo.StickyBalancer(),
		maxPollRecords: 500, commits: true, createsTopics: true, checksCRCs: true, excludesInternal: true}
}

func (c *consumerSettings) properties() propertyTable {
	const maxResponseSize = 100 << 20 // the library's limit
	t := c.commonProperties()
	maps.Copy(t, propertyTable{
		"allow.auto.create.topics":  setBool(&c.createsTopics),
		"auto.commit.interval.ms":   c.millisOption(func(d time.Duration) kgo.Opt { return kgo.AutoCommitInterval(max(d, 100*time.Millisecond)) }),
		"auto.offset.reset":         c.setReset,
		"check.crcs":                setBool(&c.checksCRCs),
		"client.rack":               setText(&c.rack),
		"default.api.timeout.ms":    setMillis(&c.apiTimeout),
		"enable.auto.commit":        setBool(&c.commits),
		"exclude.internal.topics":   setBool(&c.excludesInternal),
		"fetch.max.bytes":           c.numberOption(func(n int) kgo.Opt { return kgo.FetchMaxBytes(int32(min(n, maxResponseSize-1<<20))) }),
		"fetch.max.wait.ms":         c.millisOption(func(d time.Duration) kgo.Opt { return kgo.FetchMaxWait(max(d, 10*time.Millisecond)) }),
		"fetch.min.bytes":           c.numberOption(func(n int) kgo.Opt { return kgo.FetchMinBytes(int32(n)) }),
		"group.id":                  setText(&c.group),
		"group.instance.id":         setText(&c.instanceID),
		"group.protocol":            choose(&c.isNewProtocol, map[string]bool{"classic": false, "consumer": true}),
		"group.remote.assignor":     choose(&c.remoteAssignor, map[string]kgo.GroupBalancer{"uniform": kgo.StickyBalancer(), "range": kgo.RangeBalancer()}),
		"heartbeat.interval.ms":     c.millisOption(func(d time.Duration) kgo.Opt { return kgo.HeartbeatInterval(max(d, time.Millisecond)) }),
		"interceptor.classes":       only(""),
		"isolation.level":           choose(&c.isReadCommitted, map[string]bool{"read_committed": true, "read_uncommitted": false}),
		"max.partition.fetch.bytes": c.numberOption(func(n int) kgo.Opt { return kgo.FetchMaxPartitionBytes(int32(n)) }),
		"max.poll.interval.ms":      c.millisOption(func(d time.Duration) kgo.Opt { return kgo.RebalanceTimeout(d) }),
		"max.poll.records":          setNumber(&c.maxPollRecords),
		"session.timeout.ms":        c.millisOption(func(d time.Duration) kgo.Opt { return kgo.SessionTimeout(d) }),

		"internal.leave.group.on.close":                     only("true"),
		"internal.throw.on.fetch.stable.offset.unsupported": only("false"),
		"partition.assignment.strategy":                     c.setAssignors,
	})
	t.withoutEffect("key.deserializer", "value.deserializer")           // Apache Kafka's tools override them
	t.withoutEffect("share.acknowledgement.mode", "share.acquire.mode") // only share consumers read them
	return t
}

func (c *consumerSettings) setReset(value string) (err error) {
	if duration, ok := strings.CutPrefix(value, "by_duration:"); ok {
		c.reset = "by_duration"
		c.resetTime, err = cmdline.DurationAgo(duration, time.Now())
		return err
	}
	c.reset = strings.ToLower(value)
	return only("earliest", "latest", "none", "by_duration:DURATION")(value)
}

func (c *consumerSettings) setAssignors(value string) error {
	const java = "org.apache.kafka.clients.consumer."
	known := map[string]kgo.GroupBalancer{java + "RangeAssignor": kgo.RangeBalancer(), java + "RoundRobinAssignor": kgo.RoundRobinBalancer(),
		java + "StickyAssignor": kgo.StickyBalancer(), java + "CooperativeStickyAssignor": kgo.CooperativeStickyBalancer()}
	classes := cmdline.SplitList(value)
	c.assignors = make([]kgo.GroupBalancer, len(classes))
	for i, class := range classes {
		if err := choose(&c.assignors[i], known)(class); err != nil {
			return err
		}
	}
	return nil
}

// resetOffset returns where the consumer starts in a partition without a valid offset.
func (c *consumerSettings) resetOffset() kgo.Offset {
	switch c.reset {
	case "earliest":
		return kgo.NewOffset().AtStart()
	case "none":
		return kgo.NewOffset().AtCommitted()
	case "by_duration":
		return kgo.NewOffset().AfterMilli(max(c.resetTime.UnixMilli(), 0))
	}
	return kgo.NewOffset().AtEnd()
}

// subscription returns the client options for --topic or --include, of which exactly one must be given.
func (c *consumerSettings) subscription(topic, include string) ([]kgo.Opt, error) {
	switch {
	case (topic == "") == (include == ""):
		return nil, cmdline.Usagef("Exactly one of the following arguments is required: [topic], [include]")
	case c.reset == "none" && c.group == "":
		return nil, cmdline.Usagef("auto.offset.reset=none needs a group")
	case topic != "":
		return []kgo.Opt{kgo.ConsumeTopics(topic)}, nil
	case !c.excludesInternal:
		return nil, cmdline.Usagef("exclude.internal.topics=false is not supported here with --include: use --topic")
	}
	// With any exclusion, the client matches the names itself. The coordinator would include internal topics.
	return []kgo.Opt{kgo.ConsumeRegex(), kgo.ConsumeTopics("^(?:" + include + ")$"), kgo.ConsumeExcludeTopics("^$")}, nil
}

// clientOptions returns the options of a consumer with these settings. If it commits, it commits the records that are marked.
func (c *consumerSettings) clientOptions() []kgo.Opt {
	opts := []kgo.Opt{kgo.ConsumeResetOffset(c.resetOffset()), kgo.Rack(c.rack), kgo.Balancers(c.assignors...),
		kgo.FetchMaxWait(500 * time.Millisecond), kgo.MetadataMinAge(metadataMinAge)}
	addIf := func(condition bool, more ...kgo.Opt) {
		if condition {
			opts = append(opts, more...)
		}
	}
	addIf(c.isReadCommitted, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	addIf(c.createsTopics, kgo.AllowAutoTopicCreation())
	addIf(!c.checksCRCs, kgo.DisableFetchCRCValidation())
	if c.group != "" {
		opts = append(opts, kgo.ConsumerGroup(c.group))
		addIf(c.instanceID != "", kgo.InstanceID(c.instanceID))
		addIf(c.isNewProtocol, kgo.ServerSideBalancer(), kgo.Balancers(c.remoteAssignor))
		addIf(!c.commits, kgo.DisableAutoCommit())
		addIf(c.commits, kgo.AutoCommitMarks())
	}
	return append(opts, c.opts...)
}

// commitStartOptions returns options with which a member commits where it starts in each partition that has no committed
// offset. Java's consumer commits these positions too. Without them, the group's next run would start at a later end of the
// log, and skip the records in between.
func (c *consumerSettings) commitStartOptions() []kgo.Opt {
	if c.group == "" || !c.commits || c.reset == "none" {
		return nil
	}
	var client atomic.Pointer[kgo.Client]
	return []kgo.Opt{
		kgo.OnOffsetsFetched(func(_ context.Context, cl *kgo.Client, _ *kmsg.OffsetFetchResponse) error {
			client.Store(cl)
			return nil
		}),
		kgo.AdjustFetchOffsetsFn(func(ctx context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
			return offsets, c.commitStart(ctx, client.Load(), offsets)
		}),
	}
}

// commitStart replaces each reset offset in offsets with the number that it stands for, and commits these.
func (c *consumerSettings) commitStart(ctx context.Context, cl *kgo.Client, offsets map[string]map[int32]kgo.Offset) error {
	reset := c.resetOffset()
	var topics []string
	for topic, partitions := range offsets {
		if slices.Contains(slices.Collect(maps.Values(partitions)), reset) {
			topics = append(topics, topic)
		}
	}
	if len(topics) == 0 {
		return nil
	}
	starts := map[string]map[int32]kgo.EpochOffset{}
	listed, _ := c.listResetOffsets(ctx, kadm.NewClient(cl), topics) // the library retries for the partitions that are missing here
	listed.Each(func(o kadm.ListedOffset) {
		if o.Err != nil || o.Offset < 0 || offsets[o.Topic][o.Partition] != reset {
			return
		}
		if starts[o.Topic] == nil {
			starts[o.Topic] = map[int32]kgo.EpochOffset{}
		}
		starts[o.Topic][o.Partition] = kgo.EpochOffset{Epoch: -1, Offset: o.Offset}
		offsets[o.Topic][o.Partition] = kgo.NewOffset().At(o.Offset)
	})
	return ops.CommitAsMember(ctx, cl, c.group, starts)
}

func (c *consumerSettings) listResetOffsets(ctx context.Context, a *kadm.Client, topics []string) (kadm.ListedOffsets, error) {
	switch {
	case c.reset == "earliest":
		return a.ListStartOffsets(ctx, topics...)
	case c.reset == "by_duration":
		return a.ListOffsetsAfterMilli(ctx, max(c.resetTime.UnixMilli(), 0), topics...)
	case c.isReadCommitted:
		return a.ListCommittedOffsets(ctx, topics...)
	}
	return a.ListEndOffsets(ctx, topics...)
}
