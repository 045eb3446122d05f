package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// patienceOfCopy is how long copy retries a record that the target cluster does not accept, for example during a restart.
const patienceOfCopy = 2 * time.Minute

// copying is one run of copy.
type copying struct {
	from, to         *env
	source, target   *admin
	since            string
	max              int64 // copy at most this many of the newest records per partition; -1: all
	masks            *masks
	groups, appendTo bool
	replicas         int16 // replication factor of new topics; -1 for the target cluster's default
}

// copiedTopic is a row of the result.
type copiedTopic struct {
	Topic      string `json:"topic"`
	Partitions int    `json:"partitions"`
	Records    int64  `json:"records"`
	Groups     int    `json:"groups"` // number of groups whose offsets were copied
}

func copyCommand() *command {
	var from, to, fromConfig, toConfig string
	var masked []string
	var replicas int32 = -1
	c := copying{max: -1}
	return &command{
		name: "copy", args: "TOPIC...", minArgs: 1, maxArgs: -1, summary: "copy topics to another cluster for testing, optionally with fields masked",
		detail: `
Each TOPIC is a name or a pattern such as 'orders*'. Topics are created with the same partitions and settings, and each
record keeps its partition, key, headers and timestamp. Only committed records are copied, up to the end offsets at the
time that the copy of a topic starts. Offsets start at 0 in the copy; with --groups, consumer groups resume there at the
same records. A target topic that already has records is refused, unless --append is given.
--mask replaces value, key, value.FIELD.FIELD, key.FIELD or header.NAME with meaningless data; fields require JSON.
Within one run, equal values get equal replacements, so related records stay related.
  barnabas copy --from prod:9092 --to localhost:9092 'orders*' --since -1d --max 10000 --mask value.email`,
		complete: []string{"topic"},
		flags: func(f *flagSet) {
			f.string(&from, "from", 0, "HOST:PORT,...", "source cluster (default: --bootstrap-server)")
			f.string(&to, "to", 0, "HOST:PORT,...", "target cluster")
			f.string(&fromConfig, "from-config", 0, "FILE", "client properties file for the source cluster (default: --command-config)")
			f.string(&toConfig, "to-config", 0, "FILE", "client properties file for the target cluster")
			f.string(&c.since, "since", 0, "TIME", "only records at or after this time (2026-01-31T12:00:00Z, milliseconds, -1h, -1d)")
			f.notEmpty()
			f.int64(&c.max, "max", 'n', "N", "only the newest N records of each partition, at most")
			f.strings(&masked, "mask", 0, "PART", "part of each record to mask, such as value.email; may be repeated")
			f.bool(&c.groups, "groups", 0, "copy the committed offsets of consumer groups too")
			f.bool(&c.appendTo, "append", 0, "write to topics that have records already")
			f.int32(&replicas, "replication-factor", 0, "N", "replication factor of new topics (default: the target cluster's default)")
		},
		run: func(e *env, args []string) (err error) {
			if to == "" {
				return badUsage("--to is required: the address of the target cluster")
			}
			if c.masks, err = parseMasks(masked); err != nil {
				return err
			}
			if replicas < -1 || replicas != int32(int16(replicas)) {
				return badUsage("a topic cannot have %d replicas", replicas)
			}
			c.replicas = int16(replicas)
			c.from = e
			if from != "" {
				e.bootstrap = from
			}
			if fromConfig != "" {
				e.commandConfig = fromConfig
			}
			c.to = &env{ctx: e.ctx, stdin: e.stdin, stdout: e.stdout, stderr: e.stderr, getenv: e.getenv, output: e.output, timeout: e.timeout, bootstrap: to, commandConfig: toConfig}
			return c.run(args)
		},
	}
}

func (c *copying) run(patterns []string) error {
	for _, side := range []struct {
		e *env
		a **admin
	}{{c.from, &c.source}, {c.to, &c.target}} {
		cl, err := side.e.connect()
		if err != nil {
			return err
		}
		defer cl.Close()
		*side.a = &admin{Client: kadm.NewClient(cl), raw: cl, env: side.e, timeoutMs: int32(min(side.e.timeout.Milliseconds(), 1<<31-1))}
	}
	ctx, cancel := context.WithTimeout(c.from.ctx, c.from.timeout)
	defer cancel()
	all, err := c.source.topics(ctx)
	if err != nil {
		return err
	}
	there, err := c.target.topics(ctx)
	if err != nil {
		return err
	}
	if all.Cluster != "" && all.Cluster == there.Cluster {
		return &failure{what: "cannot copy", why: "source and target are the same cluster"}
	}
	names, err := chooseTopics(all.Topics, patterns)
	if err != nil {
		return err
	}
	for _, name := range names { // check all topics before writing anything
		if err := c.mayWrite(ctx, there.Topics[name], len(all.Topics[name].Partitions), "copy", "Delete it there, or add to it with --append."); err != nil {
			return err
		}
	}
	rows := []copiedTopic{}
	var problem error
	for _, name := range names {
		before := slices.Clone(c.masks.masks)
		row, err := c.topic(all.Topics[name], there.Topics.Has(name))
		for i, k := range c.masks.masks {
			if row.Records > 0 && k.found == before[i].found {
				fmt.Fprintf(c.from.stderr, "barnabas: warning: no record of %s had %s: if the data has another name there, it was copied unmasked\n", name, k.text)
			}
		}
		rows = append(rows, row)
		if problem = err; err != nil {
			break
		}
	}
	t := newTable("TOPIC", ">PARTITIONS", ">RECORDS", ">GROUPS")
	for _, r := range rows {
		t.row(r.Topic, number(r.Partitions), number(r.Records), number(r.Groups))
	}
	if unused := c.masks.unused(); unused != "" && problem == nil && slices.ContainsFunc(rows, func(r copiedTopic) bool { return r.Records > 0 }) {
		problem = &failure{what: "no record had " + unused, do: "If the name is wrong, the data was copied unmasked: delete the copied topics."}
	}
	return errors.Join(c.from.show(rows, t.writeTo), problem)
}

// chooseTopics returns the topics that match the names and patterns. It leaves out internal topics, because each cluster
// manages its own.
func chooseTopics(all kadm.TopicDetails, patterns []string) ([]string, error) {
	var names []string
	for _, pattern := range patterns {
		found := false
		for name, t := range all {
			matches, err := path.Match(pattern, name)
			if err != nil {
				return nil, badUsage("%q is not a valid pattern: %v", pattern, err)
			}
			if !matches || t.IsInternal {
				continue
			}
			found = true
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
		if !found {
			return nil, &failure{what: "cannot choose the topics", why: fmt.Sprintf("there is no topic %s", pattern)}
		}
	}
	slices.Sort(names)
	return names, nil
}

// mayWrite checks that a topic in the target cluster can receive the copy: it must have the given number of partitions and,
// without --append, no records. The argument there describes the target topic, and is the zero value if that topic does not
// exist yet. The arguments command and advice are used in the error message.
func (c *copying) mayWrite(ctx context.Context, there kadm.TopicDetail, partitions int, command, advice string) error {
	if there.Topic == "" {
		return nil
	}
	what := "cannot " + command + " " + there.Topic
	if len(there.Partitions) != partitions {
		return &failure{what: what, why: fmt.Sprintf("the source has %s, but the topic in the target cluster has %d", count(partitions, "partition"), len(there.Partitions))}
	}
	ends, err := c.target.offsetsAt(ctx, "latest", []string{there.Topic})
	if err != nil {
		return err
	}
	for _, end := range sortedOffsets(ends) {
		if end.Err != nil {
			return failed(end.Err, "cannot read the end offset of %s-%d in the target cluster", there.Topic, end.Partition)
		}
		if end.Offset > 0 && !c.appendTo {
			return &failure{what: what, why: "records have been written to it in the target cluster", do: advice}
		}
	}
	return nil
}

// topic copies one topic.
func (c *copying) topic(t kadm.TopicDetail, exists bool) (row copiedTopic, err error) {
	row = copiedTopic{Topic: t.Topic, Partitions: len(t.Partitions)}
	ctx, cancel := context.WithTimeout(c.from.ctx, c.from.timeout)
	defer cancel()
	if !exists {
		if err := c.create(ctx, t); err != nil {
			return row, err
		}
	}
	var followers positions
	if c.groups {
		if followers, err = c.committed(ctx, t.Topic); err != nil {
			return row, err
		}
	}
	_, err = c.write(ctx, t.Topic, followers, func(send func(*kgo.Record) error) (err error) {
		o := consumeOptions{topics: []string{t.Topic}, since: c.since, tail: c.max, max: -1, exit: true, readCommitted: true, fromBeginning: c.since == "" && c.max < 0}
		row.Records, err = c.from.consume(o, func(b []byte, r *kgo.Record) ([]byte, error) {
			if err := c.masks.apply(r); err != nil {
				return b, &failure{what: "cannot copy " + r.Topic, why: err.Error()}
			}
			return b, send(r)
		})
		return cmp.Or(err, c.from.ctx.Err()) // consume returns no error when it is interrupted
	})
	if err == nil && c.groups {
		row.Groups, err = c.commit(t.Topic, followers)
	}
	return row, err
}

// write calls the function read, and produces each record that read passes to send to the topic in the target cluster. The
// argument followers holds the positions of consumer groups; write fills in the target offset of each. For each partition,
// the result own is the first offset in the target that this call did not write. It is lower than the log end offset if
// another producer has written to the partition too. ctx applies only to the requests made before the first record.
func (c *copying) write(ctx context.Context, topic string, followers positions, read func(send func(*kgo.Record) error) error) (own map[int32]int64, err error) {
	batch, err := c.batchBytes(ctx, topic)
	if err != nil {
		return nil, err
	}
	producer, err := c.to.connect(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(batch), kgo.MaxBufferedBytes(max(64<<20, int(batch))),
		kgo.RecordRetries(1<<30))
	if err != nil {
		return nil, err
	}
	defer producer.Close()
	own = map[int32]int64{}
	var mu sync.Mutex
	var refused error // the first produce error
	refusal := func() error {
		mu.Lock()
		defer mu.Unlock()
		return failed(refused, "cannot write to %s in the target", topic)
	}
	err = read(func(r *kgo.Record) error {
		groups := followers.upTo(r.Partition, r.Offset)
		// Use a context as the timeout. The client library measures its own delivery timeout from a record's timestamp, so
		// it would immediately fail every old record.
		limited, cancel := context.WithTimeout(c.to.ctx, max(c.to.timeout, patienceOfCopy))
		producer.Produce(limited, &kgo.Record{Topic: topic, Partition: r.Partition, Key: r.Key, Value: r.Value, Headers: r.Headers, Timestamp: r.Timestamp}, func(written *kgo.Record, err error) {
			cancel()
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				refused = cmp.Or(refused, err)
				return
			}
			if written.Offset == own[written.Partition] {
				own[written.Partition]++
			}
			for _, g := range groups {
				g.to = written.Offset
			}
		})
		return refusal()
	})
	flushed := producer.Flush(c.to.ctx)
	return own, cmp.Or(err, flushed, refusal())
}

// create creates a topic like t in the target.
func (c *copying) create(ctx context.Context, t kadm.TopicDetail) error {
	configs, err := c.source.topicSettings(ctx, t.Topic)
	if err != nil {
		return err
	}
	own := map[string]*string{}
	for _, s := range configs {
		if s.Source == kmsg.ConfigSourceDynamicTopicConfig {
			own[s.Name] = s.Value
		}
	}
	_, err = c.target.CreateTopic(ctx, int32(len(t.Partitions)), c.replicas, own, t.Topic)
	if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
		return failed(err, "cannot create %s in the target", t.Topic)
	}
	return nil
}

// topicSettings reads the settings of a topic.
func (a *admin) topicSettings(ctx context.Context, topic string) ([]kmsg.DescribeConfigsResponseResourceConfig, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	resource := kmsg.NewDescribeConfigsRequestResource()
	resource.ResourceType, resource.ResourceName = kmsg.ConfigResourceTypeTopic, topic
	req.Resources = append(req.Resources, resource)
	resources, err := a.describeConfigs(ctx, req)
	if err != nil || len(resources) == 0 {
		return nil, err
	}
	return resources[0].Configs, nil
}

// batchBytes returns the size of the largest batch that the topic in the target cluster accepts.
func (c *copying) batchBytes(ctx context.Context, topic string) (int32, error) {
	const most = 100 << 20 // the largest batch that the client library can send
	for try := 0; ; try++ {
		configs, err := c.target.topicSettings(ctx, topic)
		if errors.Is(err, kerr.UnknownTopicOrPartition) && try < 100 { // the broker that answers does not know the new topic yet
			time.Sleep(50 * time.Millisecond)
			continue
		}
		for _, s := range configs {
			if s.Name == "max.message.bytes" && s.Value != nil {
				if n, err := strconv.ParseInt(*s.Value, 10, 32); err == nil && n > 0 {
					return int32(min(n, most)), nil
				}
			}
		}
		return 1_000_000, err
	}
}

// position is the offset at which a group resumes reading a partition.
type position struct {
	group     string
	partition int32
	at        int64 // the committed offset in the source cluster; -1 once upTo has returned this position
	to        int64 // the corresponding offset in the target cluster; -1 if not known yet
}

// positions holds the positions of all groups in one topic.
type positions []*position

// upTo returns the positions in the partition that are at or before the source offset and have not been returned yet. When
// it is called for each copied record in order, these are the groups that will resume at that record.
func (all positions) upTo(partition int32, offset int64) (found positions) {
	for _, p := range all {
		if p.partition == partition && p.at >= 0 && p.at <= offset {
			p.at = -1
			found = append(found, p)
		}
	}
	return found
}

// committed reads the offsets that groups have committed in a topic of the source.
func (c *copying) committed(ctx context.Context, topic string) (all positions, err error) {
	groups, err := c.source.ListGroups(ctx)
	if err != nil {
		return nil, failed(err, "cannot list groups")
	}
	for name, answer := range c.source.FetchManyOffsets(ctx, groups.Groups()...) {
		if answer.Err != nil {
			return nil, failed(answer.Err, "cannot read the offsets of group %s", name)
		}
		for _, o := range answer.Fetched[topic] {
			if o.Err == nil && o.At >= 0 {
				all = append(all, &position{group: name, partition: o.Partition, at: o.At, to: -1})
			}
		}
	}
	return all, nil
}

// commit commits the positions in the target cluster. A group that had read everything resumes at the end of the copy.
func (c *copying) commit(topic string, all positions) (groups int, err error) {
	ctx, cancel := context.WithTimeout(c.to.ctx, c.to.timeout)
	defer cancel()
	ends, err := c.target.offsetsAt(ctx, "latest", []string{topic})
	if err != nil {
		return 0, err
	}
	moves := map[string][]resetOffset{}
	for _, p := range all {
		if end, ok := ends.Lookup(topic, p.partition); p.to < 0 && ok && end.Err == nil {
			p.to = end.Offset
		}
		if p.to >= 0 {
			moves[p.group] = append(moves[p.group], resetOffset{Topic: topic, Partition: p.partition, Offset: p.to})
		}
	}
	var errs []error
	for group, offsets := range moves {
		errs = append(errs, c.target.commitMoves(ctx, group, offsets))
	}
	return len(moves), errors.Join(errs...)
}
