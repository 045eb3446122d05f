package apply

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
)

// Options of a plan.
type Options struct {
	// Prune selects what is deleted if the files do not have it. Without a prefix a plan deletes nothing.
	Prune Prefixes
	// Confine is not empty if the plan may change only these names. [Cluster.State] then rejects files with others.
	Confine Prefixes
	// SetPasswords names declared users whose passwords are set although they exist. Brokers do not show passwords, so a
	// plan cannot find out that one has changed.
	SetPasswords []string
	// User is the SCRAM user that runs the plan, or "". A plan does not delete it.
	User string
}

// The actions of a [Change].
const (
	Create = "create"
	Update = "update"
	Delete = "delete"
)

// step is a kind of change. A plan is executed in the order of the steps, and stops at the first that fails. So no state in
// between allows more, or keeps fewer records, than the first or the last one.
type step int

const (
	setLevel step = iota // schemas come first, because a registry has no complete dry run
	registerSchema
	createDeny // before the topics and users that it is about
	addPartitions
	addReplicas     // before a higher min.insync.replicas, which would stop writes
	alterTopicFirst // before a new default that must not apply to the topic as it is
	alterCluster
	alterTopic // after alterCluster, because brokers check a topic together with its defaults
	createTopic
	removeReplicas // after a lower min.insync.replicas
	setTenantRules // after the topics, because an export may have topics that are older than a rule and break it
	setQuota
	createAllow
	setCredential
	deleteTopic // before its ACLs, which the user may need for that
	deleteCredential
	deleteAllow
	deleteDeny // after the ACLs that it restricts
	deleteQuota
)

// Change is one line of a plan.
type Change struct {
	Action  string   `json:"action"`
	Kind    string   `json:"kind"` // topic, user, acl, quota, schema, subject or setting
	Name    string   `json:"name"`
	Details []string `json:"details,omitempty"`
	// Risk is not empty if the change cannot be undone, or ends a protection. It is then executed only if each name in
	// Confirm is confirmed.
	Risk    string   `json:"risk,omitempty"`
	Confirm []string `json:"confirm,omitempty"`

	step step
	at   Position
	// Each step uses some of the following.
	topic      *Topic
	present    *TopicState
	settings   map[string]*string // nil deletes a key
	credential Credential
	isNewUser  bool
	acl        acl.Binding
	quota      Quota
	level      Level
	schema     *Schema
	// keepsValues is true if the change only deletes settings that equal their defaults by then. It needs no dry run.
	keepsValues bool
}

// Plan is the difference between a declaration and a cluster.
type Plan struct {
	Changes []Change `json:"changes"`         // in the order of execution
	Notes   []string `json:"notes,omitempty"` // what could not be compared or checked
	// Undeclared has the permissions and mechanisms of declared users that the files lack, and that the plan may not delete.
	Undeclared []string `json:"undeclared,omitempty"`
	// Leftover has the ACLs of pruned users that the plan may not delete. A new user of the same name would get them.
	Leftover []string `json:"leftover,omitempty"`
	// HasUnknownPermissions is true if declared users may have further permissions that cannot be listed. Notes has the reasons.
	HasUnknownPermissions bool `json:"hasUnknownPermissions,omitempty"`
	// IsIncomplete is true if an entry could not be compared, also for that reason. Passwords do not count: they never can be.
	IsIncomplete bool `json:"incomplete,omitempty"`
	// Warnings are those that the commands and the console give for the same changes; see [Cluster.Review].
	Warnings []ops.Warning `json:"warnings,omitempty"`
	// RetentionLoss has the records that the changes drop, also by the deletion of topics.
	ops.RetentionLoss
	Results ops.Results `json:"-"` // of each change, after [Cluster.Execute]

	defaults map[string]string // the new defaults of topic settings, by topic key
}

// Agrees reports whether the cluster is as the files describe it.
func (p *Plan) Agrees() bool { return len(p.Changes)+len(p.Undeclared) == 0 }

// planner builds a Plan.
type planner struct {
	Plan
	declared *Declaration
	state    *State
	options  Options
	problems Problems

	losesPassword map[string]bool // by user; planUsers fills it for planACLs
}

// NewPlan compares a declaration with the state of a cluster. The error is [Problems] if no changes can make them agree.
func NewPlan(d *Declaration, s *State, o Options) (*Plan, error) {
	p := &planner{Plan: Plan{Changes: []Change{}, defaults: map[string]string{}}, declared: d, state: s, options: o, losesPassword: map[string]bool{}}
	// If the program that was to write a file has failed, the file is empty. A prune would delete all that it should have declared.
	if len(o.Prune) > 0 {
		for _, file := range d.EmptyFiles {
			p.problems.Add(Position{File: file}, "the file is empty, so nothing is pruned; {} declares nothing")
		}
	}
	p.planSchemas()
	p.planSettings()
	p.planTopics()
	p.planUsers()
	p.planACLs()
	p.planSuperUsers()
	p.planQuotas()
	p.noteLikelyMistakes()
	if err := p.problems.Err(); err != nil {
		return nil, err
	}
	slices.SortStableFunc(p.Changes, func(a, b Change) int { return cmp.Compare(a.step, b.step) })
	return &p.Plan, nil
}

func (p *planner) add(c Change) { p.Changes = append(p.Changes, c) }

// actionFor returns Update if an entry exists, and Create otherwise.
func actionFor(exists bool) string {
	if exists {
		return Update
	}
	return Create
}

// transition returns "old -> next", or only next if there is no old value.
func transition(old string, exists bool, next string) string {
	if exists {
		return old + " -> " + next
	}
	return next
}

func (p *planner) planSchemas() {
	for _, l := range p.declared.Levels {
		if old, exists := p.state.Levels[l.Subject]; old != l.Level {
			p.add(Change{Action: actionFor(exists), Kind: "subject", Name: l.Subject, step: setLevel, at: l.At, level: l,
				Details: []string{"compatibility: " + transition(old.String(), exists, l.Level.String())}})
		}
	}
	missing := map[string]*Schema{} // by subject
	for i := range p.declared.Schemas {
		s := &p.declared.Schemas[i]
		c := Change{Action: Update, Kind: "schema", Name: s.Subject, step: registerSchema, at: s.At, schema: s, Details: s.details()}
		switch {
		case !p.state.Registered[s]:
			missing[s.Subject] = s
			c.Action = Create
			p.add(c)
		case missing[s.Subject] != nil && !s.isRepeated:
			p.problems.Add(missing[s.Subject].At,
				"subject %s lacks this version and has a later one, so this one would become the latest; remove it or move it to the end", s.Subject)
		case missing[s.Subject] != nil || p.state.Superseded[s]:
			c.Details = append(c.Details, "an earlier version has this schema; it becomes the latest again")
			p.add(c)
		}
	}
}

func (s *Schema) details() []string {
	details := []string{"from " + s.At.String()}
	if s.File != "" {
		details = append(details, "file: "+s.File)
	}
	if s.Suspended != nil {
		details = append(details, "without a check of compatibility")
	}
	return details
}

// IsSameValue reports whether two texts are the same value. Brokers show a value as they have parsed it: 0 as 0.0, TRUE as
// true, and a list without spaces.
func IsSameValue(a, b string) bool {
	return slices.EqualFunc(strings.Split(a, ","), strings.Split(b, ","), func(a, b string) bool {
		a, b = strings.TrimSpace(a), strings.TrimSpace(b)
		i, errI := strconv.ParseInt(a, 10, 64)
		j, errJ := strconv.ParseInt(b, 10, 64)
		if errI == nil && errJ == nil {
			return i == j
		}
		x, errX := strconv.ParseFloat(a, 64)
		y, errY := strconv.ParseFloat(b, 64)
		isBool := strings.EqualFold(a, "true") || strings.EqualFold(a, "false")
		return a == b || (errX == nil && errY == nil && x == y) || (isBool && strings.EqualFold(a, b))
	})
}

func (p *planner) planSettings() {
	for _, key := range slices.Sorted(maps.Keys(p.declared.Settings)) {
		next := p.declared.Settings[key]
		old, exists := p.state.Settings[key]
		if exists && old == nil {
			p.Notes = append(p.Notes, key+" is not compared, because brokers do not show its value")
			p.IsIncomplete = true
			continue
		}
		if exists && IsSameValue(*old, next.Text) {
			continue
		}
		detail := transition(ops.WithReadableUnit(key, *cmp.Or(old, new(""))), exists, ops.WithReadableUnit(key, next.Text))
		c := Change{Action: actionFor(exists), Kind: "setting", Name: key, Details: []string{detail},
			step: alterCluster, at: next.At, settings: map[string]*string{key: &next.Text}}
		if risk := p.riskOfDefault(key, next.Text); risk != "" {
			c.requireConfirmation(key, "", risk)
		}
		if exists && endsProtection(key, *old, next.Text) {
			c.requireConfirmation(key, "end", "it ends a protection")
		}
		if key == metadata.PrincipalGroupsKey {
			p.confirmEndOfGroupDenials(&c)
		}
		if key == tenant.RulesKey {
			c.step = setTenantRules
		}
		if topicKey := config.TopicKeyOf(key); topicKey != "" && topicKey != metadata.EncryptionKey {
			p.defaults[topicKey] = next.Text
		}
		p.add(c)
	}
}

// riskOfDefault names the topics that can lose records by a setting for all brokers. It returns "" if there are none.
func (p *planner) riskOfDefault(brokerKey, next string) string {
	var names []string
	for name, t := range p.state.Topics {
		if ops.DefaultCanLoseRecords(brokerKey, next, t.Config, t.effective) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("it can delete records of %s, such as %s", ops.FormatCount(len(names), "topic"), slices.Min(names))
}

func formatQuota(value float64) string { return strconv.FormatFloat(value, 'f', -1, 64) }

func (p *planner) planQuotas() {
	declared := map[QuotaKey]bool{}
	for _, q := range p.declared.Quotas {
		declared[q.QuotaKey] = true
		if old, exists := p.state.Quotas[q.QuotaKey]; old != q.Value {
			if mistake := q.Entity.components().Mistake(); mistake != "" && !exists {
				p.problems.Add(q.At, "%s", mistake)
			}
			p.add(Change{Action: actionFor(exists), Kind: "quota", Name: q.QuotaKey.String(), step: setQuota, at: q.At, quota: q,
				Details: []string{transition(formatQuota(old), exists, formatQuota(q.Value))}})
		}
	}
	for _, key := range slices.SortedFunc(maps.Keys(p.state.Quotas), QuotaKey.compare) {
		if !declared[key] && p.options.Prune.hasEntity(key.Entity) {
			p.add(Change{Action: Delete, Kind: "quota", Name: key.String(), step: deleteQuota, quota: Quota{QuotaKey: key}})
		}
	}
}
