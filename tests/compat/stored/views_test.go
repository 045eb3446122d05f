package stored

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// The functions of this file return what a client sees, as lines of text.

// firstTimestamp is the timestamp of the offset 0 in each partition. Each further offset is one second later.
var firstTimestamp = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

func expect(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s:\n\t%s\nwant:\n\t%s", what, strings.Join(got, "\n\t"), strings.Join(want, "\n\t"))
	}
}

// records returns all records of a topic that a consumer with read_committed gets, as `partition@offset "key" "value" headers`.
func (s *server) records(t *testing.T, topic string) (lines []string) {
	t.Helper()
	client := s.client(t, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	var ends kadm.ListedOffsets
	testkit.Eventually(t, "the end offsets of "+topic, func() (err error) {
		ends, err = kadm.NewClient(client).ListCommittedOffsets(t.Context(), topic)
		return errors.Join(err, ends.Error())
	})
	reached := map[int32]int64{}
	for partition, end := range ends[topic] {
		for reached[partition] < end.Offset {
			for _, r := range poll(t, client, 1) {
				reached[r.Partition] = r.Offset + 1
				if !r.Attrs.IsControl() {
					lines = append(lines, describe(r))
				}
			}
		}
	}
	slices.SortStableFunc(lines, func(a, b string) int { return int(a[0]) - int(b[0]) }) // by partition
	return lines
}

func describe(r *kgo.Record) string {
	quote := func(b []byte) string {
		if b == nil {
			return "null"
		}
		return fmt.Sprintf("%q", b)
	}
	line := fmt.Sprintf("%d@%d %s %s", r.Partition, r.Offset, quote(r.Key), quote(r.Value))
	for _, h := range r.Headers {
		line += " " + h.Key + "=" + quote(h.Value)
	}
	if !r.Timestamp.Equal(firstTimestamp.Add(time.Duration(r.Offset) * time.Second)) {
		line += " with the wrong timestamp " + r.Timestamp.String()
	}
	return line
}

// poll returns at least count records.
func poll(t *testing.T, client *kgo.Client, count int) (records []*kgo.Record) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.DefaultTimeout)
	defer cancel()
	for len(records) < count {
		fetches := client.PollFetches(ctx)
		must(t, fetches.Err())
		records = append(records, fetches.Records()...)
	}
	return records
}

func (s *server) admin(t *testing.T) *kadm.Client { return kadm.NewClient(s.client(t)) }

// settings returns the number of partitions of a topic, and the settings that it has of its own.
func (s *server) settings(t *testing.T, topic string) []string {
	t.Helper()
	admin := s.admin(t)
	topics, err := admin.ListTopics(t.Context(), topic)
	must(t, errors.Join(err, topics.Error()))
	described, err := admin.DescribeTopicConfigs(t.Context(), topic)
	must(t, err)
	return append([]string{fmt.Sprint("partitions: ", len(topics[topic].Partitions))}, settingsFrom(t, described, kmsg.ConfigSourceDynamicTopicConfig)...)
}

func (s *server) clusterSettings(t *testing.T) []string {
	t.Helper()
	described, err := s.admin(t).DescribeBrokerConfigs(t.Context())
	must(t, err)
	return settingsFrom(t, described, kmsg.ConfigSourceDynamicDefaultBrokerConfig)
}

func settingsFrom(t *testing.T, described kadm.ResourceConfigs, source kmsg.ConfigSource) (lines []string) {
	t.Helper()
	must(t, described[0].Err)
	for _, c := range described[0].Configs {
		if c.Source == source {
			lines = append(lines, c.Key+"="+c.MaybeValue())
		}
	}
	return sorted(lines)
}

func (s *server) offsets(t *testing.T, group string) (lines []string) {
	t.Helper()
	fetched, err := s.admin(t).FetchOffsets(t.Context(), group)
	must(t, errors.Join(err, fetched.Error()))
	for _, o := range fetched.Sorted() {
		lines = append(lines, fmt.Sprintf("%s-%d@%d %q", o.Topic, o.Partition, o.At, o.Metadata))
	}
	return lines
}

func (s *server) classicMembers(t *testing.T, group string) (lines []string) {
	t.Helper()
	described, err := s.admin(t).DescribeGroups(t.Context(), group)
	must(t, errors.Join(err, described.Error()))
	for _, m := range described[group].Members {
		assigned, _ := m.Assigned.AsConsumer()
		for _, topic := range assigned.Topics {
			lines = append(lines, fmt.Sprint(described[group].State, " ", m.ClientID, " ", topic.Topic, " ", topic.Partitions))
		}
	}
	return lines
}

func (s *server) consumerMembers(t *testing.T, group string) (lines []string) {
	t.Helper()
	described, err := s.admin(t).DescribeConsumerGroups(t.Context(), group)
	must(t, errors.Join(err, described.Error()))
	for _, m := range described[group].Members {
		for _, topic := range m.Assignment.Sorted() {
			lines = append(lines, fmt.Sprint(described[group].State, " ", m.ClientID, " ", topic.Topic, " ", topic.Partitions))
		}
	}
	return lines
}

func (s *server) transactions(t *testing.T, ids ...string) (lines []string) {
	t.Helper()
	described, err := s.admin(t).DescribeTransactions(t.Context(), ids...)
	must(t, err)
	for _, id := range ids {
		must(t, described[id].Err)
		lines = append(lines, id+" "+described[id].State)
	}
	return lines
}

func (s *server) acls(t *testing.T) (lines []string) {
	t.Helper()
	all := kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).Operations().Allow().AllowHosts().Deny().DenyHosts()
	results, err := s.admin(t).DescribeACLs(t.Context(), all)
	must(t, err)
	for _, result := range results {
		must(t, result.Err)
		for _, a := range result.Described {
			lines = append(lines, fmt.Sprintf("%v %s %s %v %v %v %s", a.Permission, a.Principal, a.Host, a.Operation, a.Pattern, a.Type, a.Name))
		}
	}
	return sorted(lines)
}

func (s *server) quotas(t *testing.T) (lines []string) {
	t.Helper()
	described, err := s.admin(t).DescribeClientQuotas(t.Context(), false, nil)
	must(t, err)
	for _, q := range described {
		for _, v := range q.Values {
			lines = append(lines, fmt.Sprintf("%v %s=%.0f", q.Entity, v.Key, v.Value))
		}
	}
	return sorted(lines)
}

// schemas returns the subject, id and text of the newest schema of each subject.
func (s *server) schemas(t *testing.T) (lines []string) {
	t.Helper()
	registry, err := sr.NewClient(sr.URLs(s.registry))
	must(t, err)
	subjects, err := registry.Subjects(t.Context())
	must(t, err)
	for _, subject := range subjects {
		schema, err := registry.SchemaByVersion(t.Context(), subject, -1)
		must(t, err)
		lines = append(lines, fmt.Sprint(subject, " ", schema.ID, " ", schema.Schema.Schema))
	}
	return sorted(lines)
}

func sorted(lines []string) []string {
	slices.Sort(lines)
	return lines
}
