package ops

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
)

// Tenant is the rules for one prefix of names, and what the prefix uses.
type Tenant struct {
	Prefix      string                 `json:"prefix"`
	Topics      int64                  `json:"topics"` // of those that the user may describe, and so are the partitions
	Partitions  int64                  `json:"partitions"`
	Groups      int64                  `json:"groups"`      // -1 if a broker did not respond
	StoredBytes int64                  `json:"storedBytes"` // -1 if a broker did not respond
	Limits      map[tenant.Limit]int64 `json:"limits"`
	Locked      []string               `json:"locked"`
	Required    map[string]string      `json:"required,omitempty"`
}

// Tenants returns the tenants in the order of their rules. If a broker does not respond, it returns them with an error.
func (a *Admin) Tenants(ctx context.Context) ([]Tenant, error) {
	ofCluster, err := ReadSettings(ctx, a.AsClient(), kmsg.ConfigResourceTypeBroker, "", tenant.RulesKey)
	if err != nil {
		return nil, err
	}
	m, err := a.TopicMetadata(ctx)
	if err != nil {
		return nil, err
	}
	values, err := a.SettingsOfAnyBroker(ctx, config.ProtectedTopicKeys...)
	if err != nil {
		return nil, err
	}
	rules, err := ParseTenantRules(ofCluster[tenant.RulesKey], values)
	if err != nil {
		return nil, wrapError(err, "cannot read %s", tenant.RulesKey)
	}
	topics, partitions := map[string]int64{}, map[string]int64{}
	for name, topic := range m.Topics {
		for _, t := range rules.Of(name) {
			topics[t.Prefix]++
			partitions[t.Prefix] += int64(len(topic.Partitions))
		}
	}
	sums, err := a.sumTenantFigures(ctx, m.Brokers.NodeIDs())
	all := []Tenant{}
	for _, t := range rules.Tenants {
		row := Tenant{Prefix: t.Prefix, Topics: topics[t.Prefix], Partitions: partitions[t.Prefix], Groups: -1, StoredBytes: -1,
			Limits: t.Limits, Locked: append([]string{}, t.Locked...), Required: t.Required}
		if err == nil {
			row.Groups, row.StoredBytes = sums[t.Prefix+adminapi.TenantGroupsSuffix], sums[t.Prefix]
		}
		all = append(all, row)
	}
	return all, err
}

// AddTenantRules appends an entry to the rules. The controller checks it, and no other entry can get lost.
func (a *Admin) AddTenantRules(ctx context.Context, prefix string, rules []string) error {
	if _, err := adminapi.TenantBytes.Call(ctx, a.target, adminapi.None{}); errors.Is(err, adminapi.ErrNotSupported) {
		return &Error{Op: "cannot add the rules", Reason: "this cluster has no rules for tenants"} // Apache Kafka would store and ignore them
	}
	change := ConfigChange{Op: kmsg.IncrementalAlterConfigOpAppend, Key: tenant.RulesKey, Value: new(prefix + " " + strings.Join(rules, " "))}
	return a.SetConfigs(ctx, kmsg.ConfigResourceTypeBroker, []string{""}, change)
}

// sumTenantFigures adds up what each broker counts for the partitions that it leads and the groups that it coordinates.
func (a *Admin) sumTenantFigures(ctx context.Context, brokers []int32) (map[string]int64, error) {
	figures, errs := AskEach(brokers, func(id int32) (map[string]int64, error) {
		return adminapi.TenantBytes.Call(ctx, a.Raw.Broker(int(id)), adminapi.None{})
	})
	sums := map[string]int64{}
	for i, id := range brokers {
		if err := errs[i]; err != nil && !errors.Is(err, adminapi.ErrNotSupported) {
			return nil, wrapCallError(err, "cannot ask broker "+strconv.Itoa(int(id))+" what the tenants store")
		}
		for key, n := range figures[i] {
			sums[key] += n
		}
	}
	return sums, nil
}

// ParseTenantRules reads a value of [tenant.RulesKey] outside a node. brokerValues has a broker's values of
// [config.ProtectedTopicKeys].
func ParseTenantRules(text string, brokerValues map[string]string) (*tenant.Rules, error) {
	protected := config.ProtectedTopics(func(key string) string { return brokerValues[key] })
	return tenant.Parse(text, tenantSettings{protected: protected})
}

// tenantSettings is what [tenant.Parse] needs to know, for a program that is no node.
type tenantSettings struct {
	config.TenantSettings
	protected []string
}

// ProtectedTopics implements tenant.Settings.
func (s tenantSettings) ProtectedTopics() []string { return s.protected }
