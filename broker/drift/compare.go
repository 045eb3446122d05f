package drift

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Difference is a setting in which one broker differs from the cluster.
type Difference struct {
	Broker int32
	Key    string
	Value  Value   // the value of Broker
	Usual  Value   // the value of the cluster
	Others []int32 // the brokers that have the value Usual
}

// Compare returns the differences between brokers, ordered by broker and key.
//
// The value of the cluster is the one under which most replicas are kept, so that new brokers are the ones that differ,
// however many they are. In a tie it is the value of more brokers, and then that of the lowest id. The function replicas
// returns the number of replicas by broker. It is called only if there is a difference.
func Compare(brokers map[int32]Settings, replicas func() map[int32]int) (all []Difference) {
	ids := slices.Sorted(maps.Keys(brokers))
	holders := map[string]map[string][]int32{} // by key and by value, the brokers in ascending order
	for _, id := range ids {
		for key, v := range brokers[id] {
			if holders[key] == nil {
				holders[key] = map[string][]int32{}
			}
			holders[key][v.Text] = append(holders[key][v.Text], id)
		}
	}
	maps.DeleteFunc(holders, func(key string, values map[string][]int32) bool {
		return len(values) == 1 || key == keyMachine || key == keyClock
	})
	if len(holders) == 0 {
		return nil
	}
	counts := replicas()
	weight := func(group []int32) []int {
		sum := 0
		for _, id := range group {
			sum += counts[id]
		}
		return []int{sum, len(group), -int(group[0])}
	}
	for _, key := range slices.Sorted(maps.Keys(holders)) {
		usual := slices.MaxFunc(slices.Collect(maps.Values(holders[key])), func(a, b []int32) int { return slices.Compare(weight(a), weight(b)) })
		for _, id := range ids {
			if v, ok := brokers[id][key]; ok && !slices.Contains(usual, id) {
				all = append(all, Difference{Broker: id, Key: key, Value: v, Usual: brokers[usual[0]][key], Others: usual})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b Difference) int { return int(a.Broker) - int(b.Broker) })
	return all
}

// String describes the difference from the side of d.Broker.
func (d Difference) String() string {
	if d.Value.Written == "" {
		return fmt.Sprintf("%s is not as on brokers %v", d.Key, d.Others)
	}
	return fmt.Sprintf("%s, but %s on brokers %v", d.Value.Written, d.Usual.Written, d.Others)
}

// isOfVersions reports whether d exists only because the brokers run versions of Barnabas that have different defaults.
func (d Difference) isOfVersions() bool {
	return d.Key == keyDurable && d.Value.Source == kmsg.ConfigSourceDefaultConfig && d.Usual.Source == kmsg.ConfigSourceDefaultConfig
}

// Advice says how to end the differences of one broker.
func Advice(differences []Difference) string {
	// Early in an upgrade, the value of the cluster is the default of the earlier version. We must not advise to set that value, because
	// it would then outlast the upgrade.
	differences = slices.DeleteFunc(slices.Clone(differences), Difference.isOfVersions)
	if len(differences) == 0 {
		return "finish the upgrade: the brokers run versions that have different defaults"
	}
	advice := "give all brokers the same values in server.properties, and restart those that you change"
	var values []string
	for _, d := range differences {
		k := config.Lookup(config.ScopeBroker, d.Key)
		// The value comes from another broker, and the command may be pasted into a shell.
		if k != nil && k.Dynamic == config.ClusterWide && d.Usual.Text != "" && !strings.ContainsFunc(d.Usual.Text, isSpecial) {
			values = append(values, d.Key+"="+d.Usual.Text)
		}
		if d.Value.Source == perBroker && k != nil {
			return suggest.Command("barnabas config delete broker %d %s", d.Broker, d.Key).String() + " removes the value that is set for this broker alone"
		}
	}
	if len(values) > 0 {
		advice += "; or, without a restart: " + suggest.Command("barnabas config set cluster %s", values).String()
	}
	return advice
}

func isSpecial(c rune) bool {
	return !(('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9') || c == ',' || c == '-')
}
