//go:build peers

package interop

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// suite is one run of all peers against one broker.
type suite struct {
	cache       *peers.Cache
	dir         string
	kind        peers.Kind
	addr        string
	recordCount int

	admin    *kadm.Client
	expected map[string][]peers.Record // by topic: what was acknowledged, in order
	codecOf  map[string]string         // by topic
	topics   []string                  // keys of expected, in the order they were written
}

const waitTimeout = 60 * time.Second

// run tests the program of 2015, the given clients, and Apache Kafka's tools of the given versions.
func (s *suite) run(t *testing.T, clients []*peers.Peer, toolVersions ...string) {
	t.Run("2015", s.program2015) // first: its topic must not exist yet
	for _, p := range clients {
		t.Run(p.Name, func(t *testing.T) { s.runPeer(t, p) })
	}
	for _, p := range clients {
		if !p.NoConsume && len(s.topics) > 0 && !s.dropped(p) {
			t.Run(p.Name+" after all writers", func(t *testing.T) { s.crossRead(t, p) })
		}
	}
	for _, version := range toolVersions {
		t.Run("tools-"+version, func(t *testing.T) { s.runTools(t, version) })
	}
}

func (s *suite) open(p *peers.Peer) (peers.Client, error) {
	return p.Open(s.cache, s.addr, filepath.Join(s.dir, p.Name+".log"))
}

// runPeer lets one peer create, write, read, commit and read on, for each of its codecs.
func (s *suite) runPeer(t *testing.T, p *peers.Peer) {
	if s.dropped(p) {
		t.Skip("Apache Kafka 4 has dropped the API versions of this client")
	}
	c, err := s.open(p)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if !p.NoCreate {
		s.check(t, p.Name, "create", func() error { return s.create(p, c) })
	}
	if !p.NoProduce {
		s.check(t, p.Name, "auto-create", func() error { return s.autoCreate(p, c) })
		for _, codec := range p.Codecs {
			s.check(t, p.Name, codec, func() error { return s.roundTrip(p, c, codec) })
		}
		for _, acks := range []string{"0", "1"} {
			s.check(t, p.Name, "acks="+acks, func() error { return s.withOption(p, c, "acks="+acks) })
		}
	}
	if p.Idempotent {
		s.check(t, p.Name, "idempotent", func() error { return s.withOption(p, c, "idempotent=true") })
	}
	if p.Transforms {
		s.check(t, p.Name, "transactions", func() error { return s.transactions(p, c) })
	}
	if p.NewGroups && s.knowsNewGroups() {
		s.check(t, p.Name, "new-groups", func() error { return s.newGroups(p, c) })
	}
}

func (s *suite) create(p *peers.Peer, c peers.Client) error {
	topic := "created-by-" + p.Name
	if err := c.Create(topic, 4); err != nil {
		return err
	}
	got, err := s.partitions(topic)
	if err == nil && got != 4 {
		err = fmt.Errorf("the topic has %d partitions, not 4", got)
	}
	return err
}

// autoCreate produces to a topic that does not exist and reads it back.
func (s *suite) autoCreate(p *peers.Peer, c peers.Client) error {
	topic := "auto-" + p.Name
	records := makeRecords(p, topic, 0, 10, 1)
	if err := c.Produce(topic, "none", records); err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	s.written(topic, "none", records)
	return s.readBack(p, c, "", topic, records)
}

// roundTrip writes half, reads it in a group and commits, writes the rest, and expects the
// group to get exactly the rest.
func (s *suite) roundTrip(p *peers.Peer, c peers.Client, codec string) error {
	topic := p.Name + "-" + codec
	partitions, err := s.newTopic(topic)
	if err != nil {
		return err
	}
	records := makeRecords(p, topic, 0, s.recordCount, partitions)
	half := len(records) / 2
	if err := c.Produce(topic, codec, records[:half]); err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	group := "group-" + topic
	if !p.NoConsume && !p.NoGroup {
		if err := s.readBack(p, c, group, topic, records[:half]); err != nil {
			return fmt.Errorf("first half: %w", err)
		}
		if err := s.committed(p, group, topic, half); err != nil {
			return err
		}
	}
	if err := c.Produce(topic, codec, records[half:]); err != nil {
		return fmt.Errorf("produce again: %w", err)
	}
	s.written(topic, codec, records)
	switch {
	case p.NoConsume:
		return nil // the others read it
	case p.NoGroup:
		return s.readBack(p, c, "", topic, records)
	}
	if err := s.readBack(p, c, group, topic, records[half:]); err != nil {
		return fmt.Errorf("from the committed offsets: %w", err)
	}
	return s.committed(p, group, topic, len(records))
}

// withOption writes in another way and reads back. What was sent with acks=0 is read once
// it is there.
func (s *suite) withOption(p *peers.Peer, c peers.Client, option string) error {
	topic := p.Name + "-" + strings.ReplaceAll(option, "=", "-")
	partitions, err := s.newTopic(topic)
	if err != nil {
		return err
	}
	records := makeRecords(p, topic, 0, 30, partitions)
	if err := c.Produce(topic, "none", records, option); err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	if err := s.waitForRecords(topic, len(records)); err != nil {
		return err
	}
	s.written(topic, "none", records)
	if p.NoConsume {
		return nil
	}
	return s.readBack(p, c, "", topic, records)
}

// newGroups reads as a member of a group of KIP-848.
func (s *suite) newGroups(p *peers.Peer, c peers.Client) error {
	topic := p.Name + "-new-groups"
	partitions, err := s.newTopic(topic)
	if err != nil {
		return err
	}
	records := makeRecords(p, topic, 0, 30, partitions)
	if err := c.Produce(topic, "none", records); err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	got, err := c.Consume("new-"+topic, []string{topic}, len(records), waitTimeout, "protocol=consumer")
	if err != nil {
		return fmt.Errorf("consume: %w", err)
	}
	return compare(p, p, records, got)
}

func (s *suite) knowsNewGroups() bool {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	versions, err := s.admin.ApiVersions(ctx)
	if err != nil {
		return false
	}
	for _, v := range versions {
		if _, ok := v.KeyMaxVersion(68); ok { // ConsumerGroupHeartbeat
			return true
		}
	}
	return false
}

// crossRead lets one peer read what all others wrote.
func (s *suite) crossRead(t *testing.T, p *peers.Peer) {
	c, err := s.open(p)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { c.Close() }()
	s.check(t, p.Name, "reads all", func() error {
		var topics []string
		count := 0
		for _, topic := range s.topics {
			if p.CanRead(s.codecOf[topic]) {
				topics = append(topics, topic)
				count += len(s.expected[topic])
			}
		}
		// Some clients open connections for each of hundreds of partitions, one after the other.
		got, err := c.Consume("", topics, count, 4*waitTimeout)
		if err == nil {
			return s.compareTopics(p, topics, got)
		}
		// Find which topic it is.
		var bad []string
		for _, topic := range topics {
			got, oneErr := c.Consume("", []string{topic}, len(s.expected[topic]), 5*time.Second)
			if oneErr == nil {
				oneErr = s.compareTopics(p, []string{topic}, got)
			}
			if oneErr != nil && len(bad) == 3 {
				bad = append(bad, "and more")
				break
			}
			if oneErr != nil {
				bad = append(bad, fmt.Sprintf("%s: %v", topic, oneErr))
				c.Close()
				reopened, openErr := s.open(p)
				if openErr != nil {
					bad = append(bad, "reopen the client: "+openErr.Error())
					break
				}
				c = reopened
			}
		}
		return fmt.Errorf("%w; of the topics alone: %s", err, strings.Join(bad, "; "))
	})
}

func (s *suite) compareTopics(p *peers.Peer, topics []string, got []peers.Record) error {
	byTopic := map[string][]peers.Record{}
	for _, r := range got {
		byTopic[r.Topic] = append(byTopic[r.Topic], r)
	}
	for _, t := range topics {
		if err := compare(s.writerOf(t), p, s.expected[t], byTopic[t]); err != nil {
			return fmt.Errorf("topic %s: %w", t, err)
		}
	}
	return nil
}

// writerOf finds the peer a topic was written by from its name: the longest that fits.
func (s *suite) writerOf(topic string) *peers.Peer {
	var writer *peers.Peer
	for _, p := range peers.All() {
		if strings.HasPrefix(strings.TrimPrefix(topic, "auto-"), p.Name) && (writer == nil || len(p.Name) > len(writer.Name)) {
			writer = p
		}
	}
	return writer
}

func (s *suite) readBack(p *peers.Peer, c peers.Client, group, topic string, want []peers.Record) error {
	if p.NoConsume {
		return nil
	}
	got, err := c.Consume(group, []string{topic}, len(want), waitTimeout)
	if err != nil {
		return fmt.Errorf("consume: %w", err)
	}
	return compare(p, p, want, got)
}

func (s *suite) written(topic, codec string, records []peers.Record) {
	s.expected[topic] = records
	s.codecOf[topic] = codec
	s.topics = append(s.topics, topic)
}

// newTopic creates a topic of three partitions and waits until it can be written to, which
// on Apache is later than the response to the creation.
func (s *suite) newTopic(topic string) (partitions int, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	if _, err := s.admin.CreateTopic(ctx, 3, 1, nil, topic); err != nil {
		return 0, fmt.Errorf("create %s: %w", topic, err)
	}
	return 3, s.waitForRecords(topic, 0)
}

// waitForRecords waits until the end offsets of a topic add up to count.
func (s *suite) waitForRecords(topic string, count int) error {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	return testkit.Poll(ctx, "the records of "+topic, func() error {
		ends, err := s.admin.ListEndOffsets(ctx, topic)
		if err == nil {
			err = ends.Error()
		}
		sum := int64(0)
		ends.Each(func(o kadm.ListedOffset) { sum += o.Offset })
		if err == nil && sum == int64(count) {
			return nil
		}
		return errors.Join(fmt.Errorf("the end offsets add up to %d, want %d", sum, count), err)
	}, testkit.Within(waitTimeout))
}

func (s *suite) partitions(topic string) (int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	var count int
	err := testkit.Poll(ctx, "the metadata of "+topic, func() error {
		details, err := s.admin.ListTopics(ctx, topic)
		if err == nil {
			err = details.Error()
		}
		if err == nil {
			count = len(details[topic].Partitions)
		}
		if !s.kind.IsApache() { // only Apache may respond before it knows the topic
			return testkit.Permanent(err)
		}
		return err
	}, testkit.Within(waitTimeout))
	return count, err
}

// committed checks with our own client what the group has committed.
func (s *suite) committed(p *peers.Peer, group, topic string, count int) error {
	if p.OwnOffsets {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	offsets, err := s.admin.FetchOffsets(ctx, group)
	if err != nil {
		return fmt.Errorf("fetch the committed offsets: %w", err)
	}
	sum := int64(0)
	for _, o := range offsets[topic] {
		sum += o.At
	}
	if sum != int64(count) {
		return fmt.Errorf("the committed offsets of %s add up to %d, not %d", group, sum, count)
	}
	return nil
}
