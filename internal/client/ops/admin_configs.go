package ops

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ConfigEntry is one setting as describe shows it.
type ConfigEntry struct {
	Name          string          `json:"name"`
	Value         *string         `json:"value"` // null if the value is sensitive or not set
	Source        string          `json:"source"`
	ReadOnly      bool            `json:"readOnly"`
	Sensitive     bool            `json:"sensitive"`
	Type          string          `json:"type,omitempty"`
	Documentation string          `json:"documentation,omitempty"`
	Synonyms      []ConfigSynonym `json:"synonyms,omitempty"`
}

// ConfigSynonym is a value that a setting has at one level, such as the topic's or the broker's.
type ConfigSynonym struct {
	Name   string  `json:"name"`
	Value  *string `json:"value"`
	Source string  `json:"source"`
}

// NewConfigEntry converts a setting of a response. It keeps type and documentation only if docs is true.
func NewConfigEntry(c *kmsg.DescribeConfigsResponseResourceConfig, docs bool) ConfigEntry {
	entry := ConfigEntry{Name: c.Name, Value: c.Value, Source: OriginOf(c).String(), ReadOnly: c.ReadOnly, Sensitive: c.IsSensitive}
	for _, s := range c.ConfigSynonyms {
		entry.Synonyms = append(entry.Synonyms, ConfigSynonym{Name: s.Name, Value: s.Value, Source: s.Source.String()})
	}
	if docs {
		entry.Type = c.ConfigType.String()
		if c.Documentation != nil {
			entry.Documentation = *c.Documentation
		}
	}
	return entry
}

// OriginOf returns where the value of a setting comes from. For the keys that only Barnabas has, a topic reports each inherited value
// as from the broker's file, so that MirrorMaker 2 skips it. The request must ask for the synonyms, which have the true source.
func OriginOf(c *kmsg.DescribeConfigsResponseResourceConfig) kmsg.ConfigSource {
	if c.Source == kmsg.ConfigSourceStaticBrokerConfig && len(c.ConfigSynonyms) > 0 {
		return c.ConfigSynonyms[0].Source
	}
	return c.Source
}

// FormatConfigEntry returns the value of a setting, "[redacted]" if it is sensitive, or "-" if it has none.
func FormatConfigEntry(c *ConfigEntry) string {
	switch {
	case c.Value != nil:
		return *c.Value
	case c.Sensitive:
		return "[redacted]"
	}
	return "-"
}

// ConfigsRequest returns a request for settings of some resources. Without keys it asks for all settings.
func ConfigsRequest(kind kmsg.ConfigResourceType, names []string, keys ...string) *kmsg.DescribeConfigsRequest {
	return &kmsg.DescribeConfigsRequest{Resources: mapSlice(names, func(name string) kmsg.DescribeConfigsRequestResource {
		return kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: name, ConfigNames: keys}
	})}
}

// DescribeConfigs sends a DescribeConfigs request and returns an error if any resource cannot be read.
func DescribeConfigs(ctx context.Context, client Client, req *kmsg.DescribeConfigsRequest) ([]kmsg.DescribeConfigsResponseResource, error) {
	var resources []kmsg.DescribeConfigsResponseResource
	for _, shard := range client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			return nil, wrapError(shard.Err, "cannot read settings")
		}
		resources = append(resources, shard.Resp.(*kmsg.DescribeConfigsResponse).Resources...)
	}
	return resources, ConfigsError(resources)
}

// DescribeConfigs is the function of that name.
func (a *Admin) DescribeConfigs(ctx context.Context, req *kmsg.DescribeConfigsRequest) ([]kmsg.DescribeConfigsResponseResource, error) {
	return DescribeConfigs(ctx, a.AsClient(), req)
}

// ReadSettings returns the effective values of some settings of a resource, or of all. It leaves out the sensitive ones.
func ReadSettings(ctx context.Context, client Client, kind kmsg.ConfigResourceType, name string, keys ...string) (map[string]string, error) {
	resources, err := DescribeConfigs(ctx, client, ConfigsRequest(kind, []string{name}, keys...))
	return valuesOf(resources), err
}

// SettingsOfAnyBroker is [ReadSettings] for settings in which all brokers should agree.
func (a *Admin) SettingsOfAnyBroker(ctx context.Context, keys ...string) (map[string]string, error) {
	brokers, err := BrokerIDs(ctx, a.target)
	if len(brokers) == 0 {
		return nil, wrapError(cmp.Or(err, error(kerr.BrokerNotAvailable)), "cannot list brokers")
	}
	return ReadSettings(ctx, a.AsClient(), kmsg.ConfigResourceTypeBroker, fmt.Sprint(brokers[0]), keys...)
}

func valuesOf(resources []kmsg.DescribeConfigsResponseResource) map[string]string {
	values := map[string]string{}
	for _, r := range resources {
		for _, c := range r.Configs {
			if c.Value != nil {
				values[c.Name] = *c.Value
			}
		}
	}
	return values
}

// ConfigChange is one step of IncrementalAlterConfigs.
type ConfigChange struct {
	Op    kmsg.IncrementalAlterConfigOp
	Key   string
	Value *string
}

// EditsOf returns the same changes for each of several resources.
func EditsOf(kind kmsg.ConfigResourceType, names []string, changes ...ConfigChange) []ConfigEdit {
	return mapSlice(names, func(name string) ConfigEdit { return ConfigEdit{Kind: kind, Name: name, Changes: changes} })
}

func (e ConfigEdit) resource() string { return DescribeResource(e.Kind, e.Name) }

// AlterConfigs sends edits without any check, and returns the error of each; see [PlanSettings].
func AlterConfigs(ctx context.Context, client Client, edits []ConfigEdit, validateOnly bool) []error {
	req := &kmsg.IncrementalAlterConfigsRequest{ValidateOnly: validateOnly}
	for _, e := range edits {
		r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: e.Kind, ResourceName: e.Name}
		for _, c := range e.Changes {
			r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: c.Key, Op: c.Op, Value: c.Value})
		}
		req.Resources = append(req.Resources, r)
	}
	found := map[string]error{}
	var err error
	for _, shard := range client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			err = shard.Err
			continue
		}
		for _, r := range shard.Resp.(*kmsg.IncrementalAlterConfigsResponse).Resources {
			resource := DescribeResource(r.ResourceType, r.ResourceName)
			found[resource] = ResponseError(r.ErrorCode, r.ErrorMessage, "cannot change settings of %s", resource)
		}
	}
	return errorsOf(edits, ConfigEdit.resource, found, err, "cannot change settings")
}

// SetConfigs is [AlterConfigs] for a command that makes the same changes to each resource, as a part of another operation.
func (a *Admin) SetConfigs(ctx context.Context, kind kmsg.ConfigResourceType, names []string, changes ...ConfigChange) error {
	return JoinErrors(AlterConfigs(ctx, a.AsClient(), EditsOf(kind, names, changes...), false))
}

// SettingsPlan is a plan that changes settings.
type SettingsPlan struct {
	*Plan
	Loss RetentionLoss
}

// PlanSettings plans edits of settings, with an effect for each. They need a confirmation if they may drop records.
func PlanSettings(ctx context.Context, client Client, edits []ConfigEdit, validateOnly bool) (*SettingsPlan, error) {
	if err := JoinErrors(mapSlice(edits, func(e ConfigEdit) error { return CheckSettingKeys(ctx, client, e) })); err != nil {
		return nil, err
	}
	effects := mapSlice(edits, func(e ConfigEdit) Effect {
		keys := mapSlice(e.Changes, func(c ConfigChange) string { return c.Key })
		return Effect{e.Name, "change " + strings.Join(keys, ", ") + " of " + e.resource()}
	})
	p := &SettingsPlan{Plan: NewPlan(effects, func(ctx context.Context, client Client) []error {
		return AlterConfigs(ctx, client, edits, validateOnly)
	})}
	for _, e := range edits {
		p.dependOn(mapSlice(e.Changes, func(c ConfigChange) string { return fmt.Sprintf("%d %q", c.Op, orEmpty(c.Value)) }))
	}
	p.Loss, p.Warnings = ReviewRetention(ctx, client, edits)
	p.dependOn(p.Loss.topicIDs)
	p.Warnings = append(p.Warnings, ReviewMinISR(ctx, client, edits)...)
	if p.NeedsConfirmation() && !validateOnly {
		// A confirmation would not help with a change that the cluster rejects. Any other failure does not count: a broker that
		// hangs may have used up the time for the plan, and the change could then never be confirmed.
		if err := JoinErrors(AlterConfigs(ctx, client, edits, true)); OutcomeOf(err) == NotDone {
			return nil, err
		}
	}
	return p, nil
}

// ReviewRetention returns the records that edits drop, and a warning if there may be any.
func ReviewRetention(ctx context.Context, client Client, edits []ConfigEdit) (RetentionLoss, []Warning) {
	if deadline, isLimited := ctx.Deadline(); isLimited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)*3/4) // the rest is for the change
		defer cancel()
	}
	loss, err := FindRetentionLoss(ctx, client, edits, time.Now())
	switch {
	case err != nil:
		return loss, []Warning{risk(WarnDropsRecords, "", "the change may drop records: %v", err)}
	case !loss.IsEmpty():
		return loss, []Warning{risk(WarnDropsRecords, "", "the change drops records")}
	}
	return loss, reviewStateTopics(edits)
}

// reviewStateTopics warns of each edit that lets retention delete offsets, transactions or schemas. These records are needed at any
// age. While all are young, the edit drops nothing, and the loss would come days later without a word.
func reviewStateTopics(edits []ConfigEdit) (warnings []Warning) {
	endsCompaction := func(c ConfigChange) bool {
		return c.Key == cleanupPolicyKey && (c.Op != kmsg.IncrementalAlterConfigOpSet || strings.Contains(orEmpty(c.Value), "delete"))
	}
	for _, e := range edits {
		keepsState := e.Kind == kmsg.ConfigResourceTypeTopic && (metadata.IsInternal(e.Name) || e.Name == metadata.SchemasTopic)
		if keepsState && slices.ContainsFunc(e.Changes, endsCompaction) {
			warnings = append(warnings, risk(WarnDropsRecords, e.Name,
				"topic %s keeps state of the cluster, which retention can delete after this change of %s", e.Name, cleanupPolicyKey))
		}
	}
	return warnings
}
