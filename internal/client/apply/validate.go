package apply

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A cluster checks each request of a dry run against what it has now. This file adds what the earlier steps of a plan will
// have changed by then: the defaults of topics, and what tenants use.

// Validate asks the cluster whether it would accept the changes, and changes nothing. If willExecute is false, changes that
// the user may not make become a note of the plan, so that a user who may only read gets a plan.
func (c *Cluster) Validate(ctx context.Context, p *Plan, willExecute bool) error {
	r := &run{Cluster: c, validateOnly: true, tenants: tenants{Rules: &tenant.Rules{}}, newPartitions: map[string]int32{}}
	if err := r.validateSchemas(ctx, p); err != nil {
		return err
	}
	if p.needsTenants() {
		var err error
		if r.tenants, err = c.readTenants(ctx); err != nil {
			p.Notes = append(p.Notes, "rules for tenants are checked for each request alone, and not for the plan as a whole: "+err.Error())
		}
	}
	defaults := p.defaults
	for batch := range p.batches(true) {
		if batch[0].step == alterTopicFirst { // it must be valid with the old defaults too
			if err := r.note(batch, r.send(ctx, batch)); err != nil {
				return err
			}
		}
		if batch = r.withNewDefaults(batch, defaults); len(batch) == 0 {
			continue
		}
		before := len(r.problems)
		if err := r.note(batch, r.send(ctx, batch)); err != nil {
			return err
		}
		if batch[0].step == alterCluster && len(r.problems) > before {
			defaults = nil // each topic would repeat the rejection
		}
	}
	if len(r.problems) == 0 {
		r.checkTenantLimits(p)
	}
	// The requests for ACLs and users have no dry run.
	i := slices.IndexFunc(p.Changes, func(c Change) bool { return c.Kind == "acl" || c.Kind == "user" })
	if i >= 0 && ops.LacksAlterOnCluster(ctx, c.Admin.Raw) {
		r.lacksPermissions.Add(p.Changes[i].at, "cannot change ACLs and users: the user lacks Alter on the cluster")
	}
	if willExecute {
		r.problems = append(r.problems, r.lacksPermissions...)
	} else if len(r.lacksPermissions) > 0 {
		p.Notes = append(p.Notes, "this user may not make all of these changes, so the cluster has not checked them all")
	}
	return r.problems.Err()
}

// tenants is the rules for tenants, and the topics that count for them.
type tenants struct {
	*tenant.Rules
	partitions map[string]int64 // of each topic now
}

// needsTenants reports whether the dry runs of a plan could miss that it breaks a rule for tenants.
func (p *Plan) needsTenants() bool {
	growing := 0
	for batch := range p.batches(true) {
		step := batch[0].step
		if step == createTopic || step == addPartitions {
			growing++
		}
		followsDefaults := len(p.defaults) > 0 && step.setsTopics()
		if followsDefaults || step == removeReplicas {
			return true
		}
	}
	return growing > 1
}

// readTenants needs DescribeConfigs on the cluster.
func (c *Cluster) readTenants(ctx context.Context) (tenants, error) {
	t := tenants{Rules: &tenant.Rules{}, partitions: map[string]int64{}}
	m, err := c.Admin.AllTopics(ctx)
	if err != nil || len(m.Brokers) == 0 {
		return t, err
	}
	for _, topic := range m.Topics {
		t.partitions[*topic.Topic] = int64(len(topic.Partitions))
	}
	values, err := ops.ReadSettings(ctx, c.Admin.AsClient(), kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(m.Brokers[0].NodeID)))
	if err != nil {
		return t, err
	}
	t.Rules, err = ops.ParseTenantRules(values[tenant.RulesKey], values)
	return t, err
}

func (s step) setsTopics() bool { return s == alterTopicFirst || s == alterTopic || s == createTopic }

// withNewDefaults returns a batch as its dry run needs it. Each topic gets the new defaults as its own settings, so that the
// cluster checks it as it will be.
func (r *run) withNewDefaults(batch []Change, defaults map[string]string) []Change {
	if !batch[0].step.setsTopics() {
		return batch
	}
	batch = slices.DeleteFunc(slices.Clone(batch), func(c Change) bool { return c.keepsValues })
	for i := range batch {
		c := &batch[i]
		c.settings = maps.Clone(c.settings)
		for key, next := range defaults {
			before, after := next, next // the values in force around this change
			if own, isOwn := c.present.own(key); isOwn {
				before = own
			}
			value, changes := c.settings[key]
			if value != nil {
				after = *value
			} else if !changes {
				after = before
			}
			switch {
			case !r.tenants.locks(c.Name, key):
				c.settings[key] = &after
			case c.step == alterTopicFirst: // its dry run without the new defaults decides
			case IsSameValue(before, after):
				delete(c.settings, key) // the cluster would compare it with the old default
			default:
				r.problems.Add(c.at, "a rule for tenants locks %s of topic %s at %s", key, c.Name, before)
			}
		}
	}
	return batch
}

func (t tenants) locks(topic, key string) bool {
	return slices.ContainsFunc(t.Of(topic), func(owner *tenant.Tenant) bool { return slices.Contains(owner.Locked, key) })
}

// checkTenantLimits adds up the topics and partitions that fit a tenant's limits request by request.
func (r *run) checkTenantLimits(p *Plan) {
	used := map[*tenant.Tenant]tenant.Use{}
	for name, count := range r.tenants.partitions {
		for _, t := range r.tenants.Of(name) {
			used[t] = tenant.Use{Topics: used[t].Topics + 1, Partitions: used[t].Partitions + count}
		}
	}
	for i := range p.Changes {
		c := &p.Changes[i]
		var added tenant.Use
		switch c.step {
		case createTopic:
			added = tenant.Use{Topics: 1, Partitions: int64(max(c.topic.Partitions, r.newPartitions[c.Name]))}
		case addPartitions:
			added.Partitions = int64(c.topic.Partitions) - r.tenants.partitions[c.Name]
		default:
			continue
		}
		for _, t := range r.tenants.Of(c.Name) {
			use := tenant.Use{Topics: used[t].Topics + added.Topics, Partitions: used[t].Partitions + added.Partitions}
			used[t] = use
			if most, ok := t.Limits[tenant.MaxTopics]; ok && added.Topics > 0 && use.Topics > most {
				r.problems.Add(c.at, "with topic %s the prefix %s would have %d topics, and has the rule %s=%d", c.Name, t.Prefix, use.Topics, tenant.MaxTopics, most)
			}
			if most, ok := t.Limits[tenant.MaxPartitions]; ok && use.Partitions > most {
				r.problems.Add(c.at, "with topic %s the prefix %s would have %d partitions, and has the rule %s=%d",
					c.Name, t.Prefix, use.Partitions, tenant.MaxPartitions, most)
			}
		}
	}
}
