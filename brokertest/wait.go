package brokertest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Condition is what a test waits for, instead of sleeping. At least one of its parts is set; all that are set must hold.
type Condition struct {
	Topic string `json:"topic,omitempty"`
	// Records requires that the topic has at least this many records, as a consumer with isolation.level=read_committed gets
	// them now.
	Records int64 `json:"records,omitempty"`

	Group   string `json:"group,omitempty"`   // a classic, consumer, share or streams group
	Members int    `json:"members,omitempty"` // the group is stable and has exactly this many members
	// Lag, such as new(int64(0)), requires that the group has committed offsets and that at most this many records follow
	// them, in Topic or else in all its topics. Markers and aborted records do not count; those of open transactions do.
	Lag *int64 `json:"lag,omitempty"`

	Timeout time.Duration `json:"-"` // a minute if it is 0; "timeoutMs" in JSON
}

const (
	conditionInterval = 10 * time.Millisecond
	conditionTimeout  = time.Minute
	// A check reads records, so it can be slow. The pause after it is as long as the check took, up to maxConditionInterval.
	maxConditionInterval = 250 * time.Millisecond
)

// UnmarshalJSON implements json.Unmarshaler. Fields that a condition does not have are errors.
func (c *Condition) UnmarshalJSON(b []byte) error {
	type plain Condition
	var read struct {
		plain
		TimeoutMs int64 `json:"timeoutMs"`
	}
	if err := decodeStrictly(b, &read); err != nil {
		return err
	}
	if read.TimeoutMs < 0 || read.TimeoutMs > maxDelay.Milliseconds() {
		return fmt.Errorf("timeoutMs must be between 0 and %d", maxDelay.Milliseconds())
	}
	*c = Condition(read.plain)
	c.Timeout = time.Duration(read.TimeoutMs) * time.Millisecond
	return nil
}

func (c Condition) check() error {
	switch {
	case c.Records < 0 || c.Members < 0 || (c.Lag != nil && *c.Lag < 0) || c.Timeout < 0:
		return errors.New("the numbers of a condition must not be negative")
	case c.Records > 0 && c.Topic == "":
		return errors.New("records needs a topic")
	case (c.Members > 0 || c.Lag != nil) && c.Group == "":
		return errors.New("members and lag need a group")
	case c.Records == 0 && c.Members == 0 && c.Lag == nil:
		return errors.New("a condition needs one of records, members and lag")
	}
	return nil
}

// Await waits until a condition holds. The test fails if that takes longer than the condition's timeout. The broker needs a listener without TLS
// and login.
func (b *Broker) Await(c Condition) {
	if b.t != nil {
		b.t.Helper()
	}
	b.failOnError(b.await(context.Background(), c))
}

// ownClient is the client id of this package's own requests to the brokers. Rules and the "as=" option do not apply to these
// requests, and they are not recorded.
const ownClient = "barnabas-test-control"

// client returns a new client of the running brokers.
func (c *cluster) client(options ...kgo.Opt) (*kgo.Client, error) {
	var seeds []string
	for _, b := range c.runningBrokers() {
		for _, l := range inspect.Broker(b).Listeners() {
			if l.Protocol.String() == "PLAINTEXT" {
				seeds = append(seeds, l.Address)
			}
		}
	}
	if len(seeds) == 0 {
		return nil, errors.New("this needs a running broker with a PLAINTEXT listener")
	}
	return kgo.NewClient(append(options, kgo.SeedBrokers(seeds...), kgo.ClientID(ownClient), kgo.MaxVersions(nil), kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(conditionInterval), kgo.RetryBackoffFn(func(int) time.Duration { return conditionInterval }))...)
}

// errNotReached is the error after a wait that has timed out.
var errNotReached = errors.New("the condition does not hold")

func (b *Broker) await(ctx context.Context, c Condition) error {
	if err := c.check(); err != nil {
		return err
	}
	client, err := b.client()
	if err != nil {
		return err
	}
	defer client.Close()
	if c.Timeout == 0 {
		c.Timeout = conditionTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	missing := ""
	for {
		began := time.Now()
		now, err := c.describeUnmet(ctx, client)
		if err == nil && now == "" {
			return nil
		}
		if ctx.Err() == nil { // after the timeout, keep the previous result: err would only say that ctx has ended
			missing = now
			if err != nil {
				missing = err.Error()
			}
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w after %v: %s", errNotReached, c.Timeout, missing)
		case <-time.After(min(max(time.Since(began), conditionInterval), maxConditionInterval)):
		}
	}
}

// describeUnmet describes the part of the condition that does not hold yet. It returns "" if the condition holds.
func (c Condition) describeUnmet(ctx context.Context, client *kgo.Client) (string, error) {
	if c.Records > 0 {
		if unmet, err := c.describeUnmetRecords(ctx, client); unmet != "" || err != nil {
			return unmet, err
		}
	}
	if c.Group == "" {
		return "", nil
	}
	group, err := ops.DescribeGroup(ctx, ops.NewClient(client), c.Group)
	if err != nil {
		return "", err
	}
	if c.Members > 0 && (group.State != "Stable" || len(group.Members) != c.Members) {
		return fmt.Sprintf("group %s is %s and has %d members", c.Group, group.State, len(group.Members)), nil
	}
	if c.Lag == nil {
		return "", nil
	}
	return c.describeUnmetLag(ctx, client, group)
}

// describeUnmetRecords is the part of describeUnmet for c.Records. The records of a topic are those that a group without
// offsets has not read. A partition without a leader counts as empty.
func (c Condition) describeUnmetRecords(ctx context.Context, client *kgo.Client) (string, error) {
	offsets := &ops.GroupOffsets{}
	if err := readLagOfTopics(ctx, ops.NewClient(client), offsets, []string{c.Topic}); err != nil {
		return "", err
	}
	readable := slices.DeleteFunc(offsets.Positions, func(p ops.Position) bool { return p.Unread < 0 })
	count, err := ops.CountUnread(ctx, client, readable)
	switch {
	case err != nil || count.Stable >= c.Records:
		return "", err
	case count.Unstable > 0:
		return fmt.Sprintf("topic %s has %d records, and %d in or behind an open transaction", c.Topic, count.Stable, count.Unstable), nil
	}
	return fmt.Sprintf("topic %s has %d records", c.Topic, count.Stable), nil
}

// describeUnmetLag is the part of describeUnmet for c.Lag. It counts all partitions of the topics that the group reads, because a
// partition without a committed offset has not been processed at all.
func (c Condition) describeUnmetLag(ctx context.Context, client *kgo.Client, group *ops.Group) (string, error) {
	offsets := ops.FetchOffsets(ctx, ops.NewClient(client), *group)[0]
	if offsets.Err != nil {
		return "", offsets.Err
	}
	topics := map[string]bool{}
	for _, p := range offsets.Positions {
		topics[p.Topic] = true
	}
	for _, m := range group.Members {
		for _, topic := range slices.AppendSeq(m.Subscribed(), maps.Keys(m.Assigned)) {
			topics[topic] = true
		}
	}
	if err := readLagOfTopics(ctx, ops.NewClient(client), offsets, slices.Collect(maps.Keys(topics))); err != nil {
		return "", err
	}
	positions := slices.DeleteFunc(offsets.Positions, func(p ops.Position) bool { return c.Topic != "" && p.Topic != c.Topic })
	if !slices.ContainsFunc(positions, func(p ops.Position) bool { return p.Committed >= 0 || p.Err != nil }) {
		return fmt.Sprintf("group %s has committed no offsets", c.Group), nil
	}
	count, err := ops.CountUnread(ctx, client, positions)
	if err != nil {
		return "", err
	}
	// A producer's commit returns before its markers are written. So unstable records count, or the condition could hold
	// right after that commit, before the group has seen them.
	if left := count.Stable + count.Unstable; left > *c.Lag {
		return fmt.Sprintf("the lag is %d records for group %s", left, c.Group), nil
	}
	return "", nil
}

// readLagOfTopics adds all partitions of the topics to offsets, and computes the lag of each position.
func readLagOfTopics(ctx context.Context, client ops.Client, offsets *ops.GroupOffsets, topics []string) error {
	partitions, err := ops.PartitionsOf(ctx, client, topics)
	if err != nil {
		return err
	}
	offsets.Include(partitions)
	return ops.ReadLag(ctx, client, offsets)
}
