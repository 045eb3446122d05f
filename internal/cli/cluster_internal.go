package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// internalFactors maps each internal topic to the setting for its replication factor.
var internalFactors = map[string]string{
	"__consumer_offsets":  "offsets.topic.replication.factor",
	"__transaction_state": "transaction.state.log.replication.factor",
	"__share_group_state": "share.coordinator.state.topic.replication.factor",
}

// underReplicatedInternalTopics returns a message for each internal topic that has fewer replicas than its configured replication factor,
// although there are enough brokers. Such a topic was created before those brokers joined. underReplicatedInternalTopics returns nothing if the user
// may not read broker settings.
func (a *admin) underReplicatedInternalTopics(ctx context.Context, s *ops.State) (thin []string) {
	brokers, asked := 0, int32(-1)
	for _, b := range s.Brokers {
		if b.Address != "" {
			brokers++
		}
		if b.Live {
			asked = b.ID
		}
	}
	if brokers < 2 || asked < 0 {
		return nil
	}
	configs, err := a.DescribeBrokerConfigs(ctx, asked)
	if err != nil || len(configs) != 1 || configs[0].Err != nil {
		return nil
	}
	settings := map[string]int{}
	for _, c := range configs[0].Configs {
		settings[c.Key], _ = strconv.Atoi(c.MaybeValue())
	}
	replicas := map[string]int{}
	for i := range s.Partitions {
		p := &s.Partitions[i]
		if n, seen := replicas[p.Topic]; !seen || len(p.Replicas) < n {
			replicas[p.Topic] = len(p.Replicas)
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(internalFactors)) {
		key := internalFactors[topic]
		if n, there := replicas[topic]; there && n < min(settings[key], brokers) {
			thin = append(thin, fmt.Sprintf("%s has %s, and %s is %d: barnabas cluster reassign %s --replicas %d --execute",
				topic, ops.FormatCount(n, "replica"), key, settings[key], topic, min(settings[key], brokers)))
		}
	}
	return thin
}
