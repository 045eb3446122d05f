package backup

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// ClusterConfig is the part of a backup that belongs to no topic.
type ClusterConfig struct {
	Settings map[string]string `json:"settings"` // dynamic settings that apply to all brokers
	ACLs     []ACL             `json:"acls"`
	Quotas   []Quota           `json:"quotas"`
	Users    []User            `json:"users"` // never restored: brokers do not return passwords
	// GroupSettings has the settings that are set for a group itself, by group.
	GroupSettings map[string]map[string]string `json:"groupSettings,omitempty"`
}

// A backup stores these as JSON, so their fields must not change.
type (
	// ACL is an ACL with the names that Kafka's tools use.
	ACL = ops.NamedACL
	// Quota is the quotas of one entity.
	Quota = ops.EntityQuotas
	// User is a SCRAM credential without its password.
	User = ops.ScramCredential
)

// read fills in the configuration of a cluster, and returns warnings about settings that cannot be read.
func (c *ClusterConfig) read(ctx context.Context, source *Cluster) (warnings []string, err error) {
	if c.ACLs, err = source.acls(ctx); err != nil && !errors.Is(err, kerr.SecurityDisabled) {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, source.Timeout)
	defer cancel()
	defaults, err := source.admin().DescribeBrokerConfigs(ctx)
	if err != nil {
		return nil, wrapError(err, "cannot read settings")
	}
	for _, d := range defaults {
		if d.Err != nil {
			return nil, wrapBrokerError(d.Err, d.ErrMessage, "cannot read the settings for all brokers")
		}
		c.Settings, warnings = portableSettings(d.Configs, kmsg.ConfigSourceDynamicDefaultBrokerConfig)
	}
	quotas, err := ops.QuotasOf(ctx, source.admin().AsClient(), nil, false)
	if err != nil {
		return nil, err
	}
	c.Quotas = append(c.Quotas, quotas...)
	c.Users, err = ops.ScramUsers(ctx, source.admin().AsClient())
	return warnings, err
}

// acls returns all ACLs. The error wraps kerr.SecurityDisabled if the cluster has no authorizer.
func (c *Cluster) acls(ctx context.Context) (all []ACL, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	bindings, err := c.admin().DescribeACLs(ctx, &acl.Everything)
	return append(all, ops.NameACLs(bindings)...), err
}

// missingACLs returns the wanted ACLs that the cluster lacks, or an error if it cannot create them.
func (c *Cluster) missingACLs(ctx context.Context, wanted []ACL) (missing []ACL, err error) {
	if len(wanted) == 0 {
		return nil, nil
	}
	existing, err := c.acls(ctx)
	if errors.Is(err, kerr.SecurityDisabled) {
		return nil, &Error{What: "cannot restore the ACLs", Why: "the cluster has no authorizer",
			Advice: "Set authorizer.class.name on its brokers, or restore without any protection by --no-acls."}
	}
	if err != nil {
		return nil, err
	}
	exists := map[acl.Binding]bool{}
	for _, a := range existing {
		exists[*a.Binding()] = true
	}
	for _, a := range wanted {
		if err := a.Binding().Validate(); err != nil {
			return nil, wrapError(err, "cannot restore the ACL %v", a)
		}
		if !exists[*a.Binding()] {
			missing = append(missing, a)
		}
	}
	if len(missing) == 0 {
		return nil, nil
	}
	return missing, c.checkMayAlter(ctx, "cannot restore the ACLs")
}

// checkMayAlter returns an error if the cluster says that the client lacks Alter on the cluster. Creating ACLs and importing
// schemas need that permission, and have no dry run of their own.
func (c *Cluster) checkMayAlter(ctx context.Context, what string) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	if ops.LacksAlterOnCluster(ctx, c.Client) {
		return &Error{What: what, Why: "the user lacks Alter on the cluster", Err: kerr.ClusterAuthorizationFailed, Advice: "Use a super user."}
	}
	return nil
}

// createACLs creates the ACLs that deny first, so that no state in between allows more than the last one. It also creates those
// whose form can have no effect, because they have existed in the source.
func (c *Cluster) createACLs(ctx context.Context, all []ACL) error {
	byPermission := map[acl.Permission][]acl.Binding{}
	for _, a := range all {
		b := a.Binding()
		byPermission[b.Permission] = append(byPermission[b.Permission], *b)
	}
	for _, permission := range []acl.Permission{acl.Deny, acl.Allow} {
		for some := range slices.Chunk(byPermission[permission], 1000) {
			if err := c.change(ctx, func(ctx context.Context, client ops.Client) []error { return ops.CreateACLs(ctx, client, some) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// setQuotas sets quotas, or with validateOnly asks whether the cluster would.
func (c *Cluster) setQuotas(ctx context.Context, quotas []Quota, validateOnly bool) error {
	if len(quotas) == 0 {
		return nil
	}
	edits := make([]ops.QuotaEdit, len(quotas))
	for i, q := range quotas {
		edits[i].Entity = q.Entity
		for key, value := range q.Values {
			edits[i].Changes = append(edits[i].Changes, ops.QuotaChange{Key: key, Value: value})
		}
	}
	return c.change(ctx, func(ctx context.Context, client ops.Client) []error {
		return ops.AlterQuotas(ctx, client, edits, validateOnly)
	})
}

// setBrokerDefaults changes settings for all brokers, or with validateOnly asks whether the cluster would.
func (c *Cluster) setBrokerDefaults(ctx context.Context, settings map[string]string, validateOnly bool) error {
	return c.alterSettings(ctx, editThatSets(kmsg.ConfigResourceTypeBroker, "", settings), validateOnly)
}

func editThatSets(kind kmsg.ConfigResourceType, name string, settings map[string]string) ops.ConfigEdit {
	edit := ops.ConfigEdit{Kind: kind, Name: name}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		edit.Changes = append(edit.Changes, ops.ConfigChange{Op: kmsg.IncrementalAlterConfigOpSet, Key: key, Value: new(settings[key])})
	}
	return edit
}

func (c *Cluster) alterSettings(ctx context.Context, edit ops.ConfigEdit, validateOnly bool) error {
	if len(edit.Changes) == 0 {
		return nil
	}
	return c.change(ctx, func(ctx context.Context, client ops.Client) []error {
		return ops.AlterConfigs(ctx, client, []ops.ConfigEdit{edit}, validateOnly)
	})
}

// checkKeepsRecords returns an error if new settings for all brokers would let the cluster delete records that it keeps now.
//
// The audit topic has records even in a new cluster. So it counts only if the settings would delete some of them at once.
func (c *Cluster) checkKeepsRecords(ctx context.Context, defaults map[string]string, auditTopic string) error {
	all, err := c.metadata(ctx)
	names := nonInternalTopics(all.Topics)
	if err != nil || len(names) == 0 || len(defaults) == 0 {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	described, err := c.admin().DescribeTopicConfigs(limited, names...)
	if err != nil {
		return wrapError(err, "cannot read settings")
	}
	for _, d := range described {
		if d.Err != nil {
			return wrapBrokerError(d.Err, d.ErrMessage, "cannot read the settings of %s in the target", d.Name)
		}
		for _, config := range d.Configs {
			key := "log." + config.Key
			value, isSet := defaults[key]
			if !isSet || config.Source == kmsg.ConfigSourceDynamicTopicConfig || !ops.CanLoseRecords(config.Key, value, config.MaybeValue()) {
				continue
			}
			if d.Name == auditTopic && c.keepsPresentRecords(ctx, d.Name, config.Key, value) {
				continue
			}
			ends, err := c.listPartitionOffsets(ctx, d.Name, c.admin().ListEndOffsets)
			if err != nil {
				return err
			}
			if slices.Max(ends) > 0 {
				return &Error{What: "cannot restore " + key + "=" + value, Why: "it could delete records of " + d.Name + ", which has " + config.MaybeValue() + " now",
					Advice: "Name the topics ('*' for all) to leave the settings out, or set this one first with `barnabas config set cluster`."}
			}
		}
	}
	return nil
}
