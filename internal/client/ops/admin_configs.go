package ops

import (
	"context"
	"errors"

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
	entry := ConfigEntry{Name: c.Name, Value: c.Value, Source: c.Source.String(), ReadOnly: c.ReadOnly, Sensitive: c.IsSensitive}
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

// FormatConfigValue is [FormatConfigEntry] for a setting of a response.
func FormatConfigValue(c *kmsg.DescribeConfigsResponseResourceConfig) string {
	entry := NewConfigEntry(c, false)
	return FormatConfigEntry(&entry)
}

// DescribeConfigs sends a DescribeConfigs request and returns an error if any resource cannot be read.
func (a *Admin) DescribeConfigs(ctx context.Context, req *kmsg.DescribeConfigsRequest) ([]kmsg.DescribeConfigsResponseResource, error) {
	var resources []kmsg.DescribeConfigsResponseResource
	for _, shard := range a.cluster.client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			return nil, wrapError(shard.Err, "cannot read settings")
		}
		resources = append(resources, shard.Resp.(*kmsg.DescribeConfigsResponse).Resources...)
	}
	return resources, ConfigsError(resources)
}

// ConfigChange is one step of IncrementalAlterConfigs.
type ConfigChange struct {
	Op    kmsg.IncrementalAlterConfigOp
	Key   string
	Value *string
}

// AlterConfigs applies the changes to each resource and returns the names of the resources that accepted them.
func (a *Admin) AlterConfigs(ctx context.Context, kind kmsg.ConfigResourceType, names []string,
	changes []ConfigChange, validateOnly bool) (altered []string, err error) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = validateOnly
	for _, name := range names {
		r := kmsg.NewIncrementalAlterConfigsRequestResource()
		r.ResourceType, r.ResourceName = kind, name
		for _, change := range changes {
			c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
			c.Name, c.Op, c.Value = change.Key, change.Op, change.Value
			r.Configs = append(r.Configs, c)
		}
		req.Resources = append(req.Resources, r)
	}
	var errs []error
	for _, shard := range a.cluster.client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			errs = append(errs, wrapError(shard.Err, "cannot change settings"))
			continue
		}
		for _, r := range shard.Resp.(*kmsg.IncrementalAlterConfigsResponse).Resources {
			if err := ResponseError(r.ErrorCode, r.ErrorMessage, "cannot change settings of %s", DescribeResource(r.ResourceType, r.ResourceName)); err != nil {
				errs = append(errs, err)
				continue
			}
			altered = append(altered, r.ResourceName)
		}
	}
	return altered, errors.Join(errs...)
}
