package rest

import (
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// group returns the group that the path names.
func (q query) group() (*ops.Group, error) {
	g, err := ops.DescribeGroup(q.ctx, q.admin.AsClient(), q.PathValue("group"))
	if err == nil && g.State == "Dead" {
		return nil, kerr.GroupIDNotFound
	}
	return g, err
}

var groupsV3 = lister{"KafkaConsumerGroup", func(q query, emit func(string, fields)) error {
	if q.PathValue("group") != "" {
		g, err := q.group()
		if err == nil {
			emit(groupFields(g))
		}
		return err
	}
	listed, errs := ops.ListGroups(q.ctx, q.admin.AsClient(), nil, nil)
	if len(errs) > 0 {
		return errs[0]
	}
	for _, entry := range listed {
		if entry.Type == ops.ClassicGroup && entry.ProtocolType != "" && entry.ProtocolType != "consumer" {
			continue // for example the workers of Kafka Connect
		}
		switch g, err := ops.DescribeGroup(q.ctx, q.admin.AsClient(), entry.ID); {
		case err == nil:
			emit(groupFields(g))
		case errors.Is(err, kerr.GroupAuthorizationFailed): // Describe on the cluster lists a group, but does not describe it
			emit(groupFields(&entry))
		case !errors.Is(err, kerr.GroupIDNotFound):
			return err
		}
	}
	return nil
}}

func groupFields(g *ops.Group) (path string, f fields) {
	path = pathOf("consumer-groups", g.ID)
	hasClassic := slices.ContainsFunc(g.Members, func(m ops.Member) bool { return m.IsClassic })
	hasOthers := slices.ContainsFunc(g.Members, func(m ops.Member) bool { return !m.IsClassic })
	return path, fields{
		"consumer_group_id":       g.ID,
		"type":                    strings.ToUpper(g.Type),
		"state":                   strings.ToUpper(strings.NewReplacer("Rebalance", "_Rebalance", "Ready", "_Ready").Replace(g.State)),
		"is_simple":               g.Type == ops.ClassicGroup && g.ProtocolType == "",
		"is_mixed_consumer_group": hasClassic && hasOthers,
		"partition_assignor":      g.Assignor,
		"coordinator":             link(pathOf("brokers", g.Coordinator.NodeID)),
		"consumers":               link(path + "/consumers"),
		"lag_summary":             link(path + "/lag-summary"),
	}
}

var consumersV3 = lister{"KafkaConsumer", func(q query, emit func(string, fields)) error {
	g, err := q.group()
	if err != nil {
		return err
	}
	for _, m := range g.Members {
		path := pathOf("consumer-groups", g.ID, "consumers", m.ID)
		emit(path, fields{"consumer_group_id": g.ID, "consumer_id": m.ID, "instance_id": nullIfEmpty(m.InstanceID), "client_id": m.ClientID,
			"assignments": link(path + "/assignments")})
	}
	return nil
}}

var assignmentsV3 = lister{"KafkaConsumerAssignment", func(q query, emit func(string, fields)) error {
	g, err := q.group()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(g.Members, func(m ops.Member) bool { return m.ID == q.PathValue("consumer") })
	if i < 0 {
		return errorf(http.StatusNotFound, "Consumer %.300s cannot be found.", q.PathValue("consumer"))
	}
	m := g.Members[i]
	for _, topic := range slices.Sorted(maps.Keys(m.Assigned)) {
		for _, p := range m.Assigned[topic] {
			emit(pathOf("consumer-groups", g.ID, "consumers", m.ID, "assignments", topic, "partitions", p), fields{
				"consumer_group_id": g.ID, "consumer_id": m.ID, "topic_name": topic, "partition_id": p,
				"partition": link(partitionPath(topic, p)), "lag": link(lagPath(g.ID, topic, p))})
		}
	}
	return nil
}}

func lagPath(group, topic string, partition int32) string {
	return pathOf("consumer-groups", group, "lags", topic, "partitions", partition)
}

// partitionLag is the lag of a group in one partition, with the member that has the partition; its ids are empty if none has.
type partitionLag struct {
	ops.Position
	member ops.Member
}

// lags returns the lag in each partition in which the group of the path has committed an offset. It fails if one is not known,
// because a sum without it would be too low.
func (q query) lags() (list []partitionLag, err error) {
	g, err := q.group()
	if err != nil {
		return nil, err
	}
	offsets := ops.FetchOffsets(q.ctx, ops.ForLag(q.admin.AsClient()), *g)[0]
	if offsets.Err != nil {
		return nil, offsets.Err
	}
	if err := ops.ReadLag(q.ctx, ops.ForLag(q.admin.AsClient()), offsets); err != nil {
		return nil, err
	}
	owners := g.Owners()
	for _, p := range offsets.Positions {
		if p.Err != nil {
			return nil, p.Err
		}
		lag := partitionLag{Position: p}
		if m := owners[p.TopicPartition]; m != nil {
			lag.member = *m
		}
		if p.Committed >= 0 {
			list = append(list, lag)
		}
	}
	return list, nil
}

var lagsV3 = lister{"KafkaConsumerLag", func(q query, emit func(string, fields)) error {
	lags, err := q.lags()
	for _, l := range lags {
		emit(lagPath(q.PathValue("group"), l.Topic, l.Partition), fields{
			"consumer_group_id": q.PathValue("group"),
			"topic_name":        l.Topic,
			"partition_id":      l.Partition,
			"current_offset":    l.Committed,
			"log_end_offset":    l.End,
			"lag":               l.Lag,
			"consumer_id":       l.member.ID,
			"instance_id":       nullIfEmpty(l.member.InstanceID),
			"client_id":         l.member.ClientID,
		})
	}
	return err
}}

var lagSummaryV3 = lister{"KafkaConsumerGroupLagSummary", func(q query, emit func(string, fields)) error {
	lags, err := q.lags()
	if len(lags) == 0 {
		return err
	}
	worst, total := lags[0], int64(0)
	for _, l := range lags {
		total += l.Lag
		if l.Lag > worst.Lag {
			worst = l
		}
	}
	group := pathOf("consumer-groups", q.PathValue("group"))
	emit(group+"/lag-summary", fields{
		"consumer_group_id":    q.PathValue("group"),
		"total_lag":            total,
		"max_lag":              worst.Lag,
		"max_lag_topic_name":   worst.Topic,
		"max_lag_partition_id": worst.Partition,
		"max_lag_partition":    link(partitionPath(worst.Topic, worst.Partition)),
		"max_lag_consumer_id":  worst.member.ID,
		"max_lag_instance_id":  nullIfEmpty(worst.member.InstanceID),
		"max_lag_client_id":    worst.member.ClientID,
		"max_lag_consumer":     link(group + pathOf("consumers", worst.member.ID)), // without a member, the list of all
	})
	return nil
}}
