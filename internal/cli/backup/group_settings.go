package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// groupsInRequest limits a request for settings. The response has all defaults of each group too.
const groupsInRequest = 1000

// listConfiguredGroups returns the groups that have settings, also those that do not exist yet. isKnown is false if the broker cannot
// list them (KIP-1142), or if the user lacks DescribeConfigs on the cluster.
func (c *Cluster) listConfiguredGroups(ctx context.Context) (groups []string, isKnown bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	return c.admin().ConfiguredGroups(ctx)
}

// allGroupSettings returns the own settings of all groups that have some, and what it cannot read.
func (c *Cluster) allGroupSettings(ctx context.Context) (map[string]map[string]string, []Lack) {
	groups, isKnown, err := c.listConfiguredGroups(ctx)
	if err != nil {
		return nil, []Lack{newLack("", "the settings of groups", err)}
	}
	var lacks []Lack
	if !isKnown {
		listed, err := c.listGroups(ctx)
		groups = listed.Groups()
		if err != nil {
			lacks = append(lacks, newLack("", "the settings of groups that could not be listed", err))
		}
	}
	settings, unread := c.describeGroups(ctx, groups)
	return settings, append(lacks, lacksOfSettings(unread)...)
}

// groupSettings returns the own settings of those of some groups that have any, and the error of each group that it cannot read. It
// asks only for groups that may have settings, because that needs a permission that a user who sets offsets need not have.
func (c *Cluster) groupSettings(ctx context.Context, groups []string) (settings map[string]map[string]string, unread map[string]error) {
	if len(groups) == 0 {
		return nil, nil
	}
	if configured, isKnown, _ := c.listConfiguredGroups(ctx); isKnown { // otherwise each group is asked for, and has its own error
		groups = slices.DeleteFunc(slices.Clone(groups), func(group string) bool {
			_, hasSettings := slices.BinarySearch(configured, group)
			return !hasSettings
		})
	}
	return c.describeGroups(ctx, groups)
}

func (c *Cluster) describeGroups(ctx context.Context, groups []string) (settings map[string]map[string]string, unread map[string]error) {
	settings, unread = map[string]map[string]string{}, map[string]error{}
	for some := range slices.Chunk(groups, groupsInRequest) {
		limited, cancel := context.WithTimeout(ctx, c.Timeout)
		resp, err := ops.ConfigsRequest(kmsg.ConfigResourceTypeGroupConfig, some).RequestWith(limited, c.Client)
		cancel()
		for _, group := range some {
			unread[group] = cmp.Or(err, errors.New("the response lacks the group"))
		}
		if err != nil {
			continue
		}
		for _, r := range resp.Resources {
			delete(unread, r.ResourceName)
			// Before Apache Kafka 4.0 groups have no settings, and the request is invalid.
			if err := kerr.ErrorForCode(r.ErrorCode); err != nil && !errors.Is(err, kerr.InvalidRequest) {
				unread[r.ResourceName] = err
			}
			own := map[string]string{}
			for _, config := range r.Configs {
				if config.Source == kmsg.ConfigSourceGroupConfig && config.Value != nil {
					own[config.Name] = *config.Value
				}
			}
			if len(own) > 0 {
				settings[r.ResourceName] = own
			}
		}
	}
	return settings, unread
}

func lacksOfSettings(byGroup map[string]error) (lacks []Lack) {
	for _, group := range slices.Sorted(maps.Keys(byGroup)) {
		lacks = append(lacks, newLack("", "the settings of group "+group, byGroup[group]))
	}
	return lacks
}

// settingsOfReaders picks the settings of the groups whose offsets some transfers set.
func settingsOfReaders(all map[string]map[string]string, transfers []*transfer) map[string]map[string]string {
	picked := map[string]map[string]string{}
	for _, t := range transfers {
		for _, o := range t.Offsets {
			if settings := all[o.Group]; settings != nil {
				picked[o.Group] = settings
			}
		}
	}
	return picked
}

// addGroupSettings plans those of the wanted settings that the groups lack in the target. A value that is set there stays, because the
// group may read other topics in that cluster. Settings that the target would not take become lacks: the records are still wanted.
func (p *Plan) addGroupSettings(ctx context.Context, wanted map[string]map[string]string) {
	present, unread := p.target.groupSettings(ctx, slices.Sorted(maps.Keys(wanted)))
	p.Lacks = append(p.Lacks, lacksOfSettings(unread)...)
	p.GroupSettings = map[string]map[string]string{}
	for group, settings := range wanted {
		missing := maps.Clone(settings)
		for key := range present[group] {
			delete(missing, key)
		}
		if len(missing) > 0 && unread[group] == nil {
			p.GroupSettings[group] = missing
		}
	}
	groups := slices.Sorted(maps.Keys(p.GroupSettings))
	for i, err := range p.target.setGroupSettings(ctx, p.GroupSettings, true) {
		if err != nil {
			p.Lacks = append(p.Lacks, newLack("", "the settings of group "+groups[i], err))
			delete(p.GroupSettings, groups[i])
		}
	}
}

// setGroupSettings sets settings of groups, or with validateOnly asks whether the cluster would. It returns the error of each group, in
// the order of their names.
func (c *Cluster) setGroupSettings(ctx context.Context, byGroup map[string]map[string]string, validateOnly bool) (errs []error) {
	var edits []ops.ConfigEdit
	for _, group := range slices.Sorted(maps.Keys(byGroup)) {
		edits = append(edits, editThatSets(kmsg.ConfigResourceTypeGroupConfig, group, byGroup[group]))
	}
	for some := range slices.Chunk(edits, groupsInRequest) {
		limited, cancel := context.WithTimeout(ctx, c.Timeout)
		errs = append(errs, ops.AlterConfigs(limited, c.admin().AsClient(), some, validateOnly)...)
		cancel()
	}
	return errs
}
