package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
)

// Report says what a [Plan] is to do, or what it has done.
type Report struct {
	Topics        []TopicReport `json:"topics"`
	Schemas       []Schema      `json:"schemas"` // the versions that the target's registry lacks
	ClusterConfig               // the ACLs and settings of groups that the target lacks, and all quotas and settings of brokers
	Warnings      []string      `json:"-"`
	IsComplete    bool          `json:"-"` // Execute has written everything; it can still have returned an error
}

// TopicReport is the part of a [Report] about one topic, by its name in the target.
type TopicReport struct {
	Topic       string `json:"topic"`
	Partitions  int32  `json:"partitions"`
	Created     bool   `json:"created"`
	WithRecords bool   `json:"withRecords"`       // false if the backup has only the topic's settings
	Records     int64  `json:"records"`           // after Execute, only those that the target has acknowledged
	Present     int64  `json:"present,omitempty"` // records that an earlier restore has written; not in Records
	Groups      int    `json:"groups"`            // groups whose offsets are set
	// Retention has the settings that a new topic gets beside its own from the source, so that it keeps its records as long.
	Retention map[string]string `json:"retention,omitempty"`

	positions             []Offset // in the target, from when all records are written until the offsets are set
	heldGroups            []string // see holdAtUnreadRecords
	groupsWithoutMetadata []string // see mayNameOffsets
}

// Plan is a restore or a copy that has passed its checks. Its Report says what [Plan.Execute] is to do.
type Plan struct {
	Report
	// Lacks has what a copy leaves out, and what the target of a restore cannot take. Execute can add more.
	Lacks     []Lack
	target    *Cluster
	retention RetentionOptions
	transfers []*transfer
	// checksSchemasLate is set if the first transfer is the registry's own topic. That should bring all schemas with their
	// ids, so those that the registry lacks are looked for only afterwards.
	checksSchemasLate bool
	copied            *copySource // nil for a restore
}

// checkAndAddTransfers checks the transfers against the target, and adds them to the plan. With keepSchemas it adds their schemas too.
func (p *Plan) checkAndAddTransfers(ctx context.Context, transfers []*transfer, keepSchemas bool) error {
	there, err := p.target.metadata(ctx)
	if err != nil {
		return err
	}
	// The registry's own topic goes first, so that no record is written before its schema.
	if i := slices.IndexFunc(transfers, func(t *transfer) bool { return t.Name == metadata.SchemasTopic }); i >= 0 {
		transfers = slices.Concat(transfers[i:i+1], transfers[:i], transfers[i+1:])
		p.checksSchemasLate = keepSchemas && transfers[0].summary.records > 0
	}
	p.leaveOutUnsupportedShareGroups(ctx, transfers)
	p.Topics = []TopicReport{}
	listGroups := sync.OnceValues(func() (kadm.ListedGroups, error) { return p.target.listGroups(ctx) })
	var missing [][]Schema // by transfer
	for _, set := range setsToWrite(transfers) {
		p.target.previewTopics(ctx, set, there.Topics)
		found := make([][]Schema, len(set))
		errs := ops.Concurrently(set, func(i int, t *transfer) (err error) {
			if err := t.checkTargetAccepts(ctx, p.target, there.Topics[t.Name], p.Settings, p.retention.MinMs, listGroups); err != nil {
				return err
			}
			switch {
			case keepSchemas && !p.checksSchemasLate:
				found[i], err = p.target.schemasToImport(ctx, &t.Topic, t.summary.ids.sorted())
			case keepSchemas && transfers[0].initialReport().Present == 0 && p.target.hasRegistryFor(&t.Topic):
				// A registry that keeps its schemas elsewhere can have the ids already. One that has a part of _schemas is not
				// asked, because the rest may replace what it shows.
				_, err = p.target.missingSchemas(ctx, &t.Topic, t.summary.ids.sorted())
			}
			return err
		})
		if err := cmp.Or(errs...); err != nil {
			return err
		}
		missing = append(missing, found...)
		p.target.noteTopics("checked", len(missing), len(transfers))
	}
	p.Schemas = joinSchemas(missing)
	var losses []error // of all topics, because one flag often has to suit them all
	for _, t := range transfers {
		if lacking := idsWithoutSchema(t.summary.ids.sorted(), t.Schemas); keepSchemas && !p.checksSchemasLate && len(lacking) > 0 {
			p.Warnings = append(p.Warnings, lackingSchemaWarning(t.Name, lacking[0]))
		}
		if t.losesEncryption() {
			p.Warnings = append(p.Warnings, t.Name+" is encrypted in the source and not in the target, where its records will be in clear")
		}
		lost, err := t.findLoss(ctx, time.Now())
		switch {
		case err != nil:
			return err
		case lost != nil && p.retention.AcceptLoss:
			p.Warnings = append(p.Warnings, t.Name+": "+t.lossError(lost, time.Now()).Why)
		case lost != nil:
			losses = append(losses, t.lossError(lost, time.Now()))
		}
		report := t.initialReport()
		report.Records = t.summary.records - report.Present
		report.Groups = t.Groups()
		p.Topics = append(p.Topics, report)
	}
	p.transfers = transfers
	return errors.Join(losses...)
}

// leaveOutUnsupportedShareGroups turns the offsets of share groups into lacks if the target has no share groups. The records are still wanted.
func (p *Plan) leaveOutUnsupportedShareGroups(ctx context.Context, transfers []*transfer) {
	var shared []Offset
	for _, t := range transfers {
		shared = append(shared, slices.DeleteFunc(slices.Clone(t.Offsets), func(o Offset) bool { return !o.IsShare })...)
	}
	ctx, cancel := context.WithTimeout(ctx, p.target.Timeout)
	defer cancel()
	if len(shared) == 0 || !p.target.admin().LacksShareGroups(ctx, shared[0].Group) {
		return
	}
	for _, t := range transfers {
		t.Offsets = slices.DeleteFunc(t.Offsets, func(o Offset) bool { return o.IsShare })
	}
	for _, group := range groupsOf(shared) {
		p.Lacks = append(p.Lacks, Lack{What: "the offsets of share group " + group, Why: "the target has no share groups"})
	}
}

// Execute changes the target cluster, and may be called once. The report says what it has done, also with an error, and has
// only the warnings that are new.
//
// Schemas come first, because the registry can reject an id that no check could see. ACLs come before the records, so that
// these are never unprotected.
//
// Records of other producers between those of a topic are an error, unless the plan appends. Execute still writes the rest,
// because no later run could resume that topic.
func (p *Plan) Execute(ctx context.Context) (done Report, err error) {
	done.Topics = []TopicReport{}
	if err := p.target.importSchemas(ctx, p.Schemas); err != nil {
		return done, err
	}
	done.Schemas = p.Schemas
	if err := p.target.createACLs(ctx, p.ACLs); err != nil {
		return done, err
	}
	done.ACLs = p.ACLs
	if err := p.target.setQuotas(ctx, p.Quotas, false); err != nil {
		return done, err
	}
	done.Quotas = p.Quotas
	// The rules for tenants come last, because the backup may have topics that are older than a rule and break it.
	defaults := maps.Clone(p.Settings)
	delete(defaults, tenant.RulesKey)
	if err := p.target.setBrokerDefaults(ctx, defaults, false); err != nil {
		return done, err
	}
	if err := ops.JoinErrors(p.target.setGroupSettings(ctx, p.GroupSettings, false)); err != nil {
		return done, err
	}
	done.ClusterConfig = p.ClusterConfig
	var mixed error
	for _, set := range setsToWrite(p.transfers) {
		mixedInSet, err := p.executeSet(ctx, set, &done)
		mixed = errors.Join(mixed, mixedInSet)
		if err != nil {
			return done, errors.Join(mixed, err)
		}
		p.target.noteTopics("wrote", len(done.Topics), len(p.transfers))
	}
	if rules, ok := p.Settings[tenant.RulesKey]; ok {
		if err := p.target.setBrokerDefaults(ctx, map[string]string{tenant.RulesKey: rules}, false); err != nil {
			return done, errors.Join(mixed, err)
		}
	}
	done.IsComplete = true
	return done, mixed
}

// executeSet writes several topics of a set at a time, and then their offsets. It adds the topics that it has created or begun to done.
// mixed names those to which other producers have written too.
func (p *Plan) executeSet(ctx context.Context, set []*transfer, done *Report) (mixed, _ error) {
	if p.checksSchemasLate {
		imported, err := p.target.importMissingSchemas(ctx, set)
		done.Schemas = append(done.Schemas, imported...)
		if err != nil {
			return nil, err
		}
	}
	if p.copied != nil && len(set) > 1 {
		if err := p.copied.load(ctx, set); err != nil {
			return nil, err
		}
	}
	p.target.createLacking(ctx, set)
	reports, isInterleaved := make([]TopicReport, len(set)), make([]bool, len(set))
	errs := ops.Concurrently(set, func(i int, t *transfer) (err error) {
		reports[i], isInterleaved[i], err = t.execute(ctx, p.target)
		t.source = nil // it may hold the records
		return err
	})
	// The topics that have all their records get their offsets, also if another one has failed.
	positions := map[string][]Offset{}
	for i, t := range set {
		positions[t.Name], reports[i].positions = reports[i].positions, nil
	}
	groups, err := p.target.setOffsets(ctx, positions)
	for i := range errs {
		reports[i].Groups = groups[set[i].Name]
		mixed = errors.Join(mixed, done.addTopic(set[i], reports[i], isInterleaved[i]))
	}
	for _, t := range set[len(errs):] { // they were not begun, because another topic has failed
		if report := t.initialReport(); report.Created {
			done.Topics = append(done.Topics, report)
		}
	}
	errs = append(errs, err)
	if ctx.Err() != nil { // the topics have failed for the same reason
		return mixed, cmp.Or(errs...)
	}
	return mixed, ops.JoinErrors(errs) // a request for several topics fails for all alike
}

// addTopic adds what a transfer has done, with its warnings. It returns an error if other producers have spoilt the topic.
func (r *Report) addTopic(t *transfer, report TopicReport, isInterleaved bool) error {
	r.Topics = append(r.Topics, report)
	if len(report.heldGroups) > 0 {
		r.Warnings = append(r.Warnings,
			fmt.Sprintf("%s had records that these groups have not read: %s; they resume there, and will also read copied records that they had read in the source",
				t.Name, strings.Join(report.heldGroups, ", ")))
	}
	if len(report.groupsWithoutMetadata) > 0 {
		r.Warnings = append(r.Warnings, fmt.Sprintf("the records of %s have other offsets now, so the commits of these groups lose their metadata: %s; "+
			"a consumer that notes finished records there processes them again", t.Name, strings.Join(report.groupsWithoutMetadata, ", ")))
	}
	switch {
	case isInterleaved && t.onExisting == appendToExisting:
		r.Warnings = append(r.Warnings, fmt.Sprintf("other producers, or another run of this command, have written to %s at the same time; "+
			"groups resume no later than the first such record, and may read records twice", t.Name))
	case isInterleaved:
		return &Error{What: t.Name + " may have records twice, or old ones after new ones",
			Why: "other producers, or another run of this command, have written to it at the same time",
			Advice: "Groups resume no later than the first such record. For an exact topic, stop the other writer, " +
				"save its records if they are new, delete the topic, and begin again."}
	}
	return nil
}
