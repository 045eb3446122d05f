package backup

import (
	"cmp"
	"context"
	"os"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/metadata"
)

// RestoreOptions are the options of [PlanRestore].
type RestoreOptions struct {
	Topics    []string  // names or patterns; if there are none, all topics and the [ClusterConfig] are restored
	As        string    // the name in the target of the one topic that Topics match; offsets of groups are then left out
	Replicas  int16     // the replication factor of new topics; 0 for that in the backup
	NoSchemas bool      // neither check nor import schemas
	NoACLs    bool      // leave the ACLs out
	Keys      keys.Ring // the operator's; nil unless the backup is encrypted
	Retention RetentionOptions
}

// PlanRestore checks all of a backup that is to be restored, and asks the target whether it would take it. The directory
// must stay open until the plan has been executed.
//
// A topic that exists keeps its settings. It must have no records, or begin with those of the backup; the plan then adds the
// rest, and leaves offsets alone that groups have committed. A group keeps the settings that it has, and gets the others.
func PlanRestore(ctx context.Context, target *Cluster, dir *os.Root, options RestoreOptions) (*Plan, error) {
	m, err := readManifest(dir, options.Keys)
	if err != nil {
		return nil, err
	}
	topics, err := topicsToRestore(m, options)
	if err != nil {
		return nil, err
	}
	p := &Plan{target: target, retention: options.Retention}
	p.Warnings = lackWarnings(m.Lacks, topics, len(options.Topics) == 0)
	there, err := target.metadata(ctx)
	if err != nil {
		return nil, err
	}
	var names []string // in the target
	for _, t := range topics {
		names = append(names, cmp.Or(options.As, t.Name))
	}
	if len(options.Topics) == 0 { // the settings for all brokers concern each topic of the target
		names = nonInternalTopics(there.Topics)
	}
	audit := target.auditTopic(ctx, there.Topics, names)
	if options.As != "" && options.As == audit {
		return nil, &Error{What: "cannot restore as " + options.As, Why: "the cluster manages the topic of that name"}
	}
	var transfers []*transfer
	for _, saved := range topics {
		if saved.Name == audit && options.As == "" && saved.File != "" {
			if err := p.leaveOutAuditTopic(audit, options.Topics, "restore its records under another name with --as"); err != nil {
				return nil, err
			}
			continue
		}
		t := &transfer{Topic: saved, onExisting: resumeExisting, advice: "Restore it under another name with --as, or delete the topic first."}
		t.Replicas = cmp.Or(options.Replicas, saved.Replicas)
		if saved.Name == metadata.SchemasTopic {
			t.advice = "Name the other topics; they bring their own schemas."
		}
		if options.As != "" {
			t.rename(options.As)
			if len(saved.Offsets) > 0 {
				p.Warnings = append(p.Warnings, "the offsets of groups belong to "+saved.Name+", and are not set in "+t.Name)
			}
		}
		switch {
		case saved.File != "":
			t.source = fileRecordSource(dir, saved, m.cipher)
			if err := t.scanSource(ctx, target); err != nil {
				return nil, err
			}
		case saved.Name == metadata.SchemasTopic:
			continue // the registry creates its topic
		case len(options.Topics) > 0:
			p.Warnings = append(p.Warnings, "the backup has no records of "+saved.Name+", only its settings")
		}
		transfers = append(transfers, t)
	}
	if len(options.Topics) == 0 {
		if err := p.addClusterConfig(ctx, m.ClusterConfig, options.NoACLs, audit); err != nil {
			return nil, err
		}
		p.addGroupSettings(ctx, m.GroupSettings)
	} else {
		p.addGroupSettings(ctx, settingsOfReaders(m.GroupSettings, transfers))
	}
	return p, p.checkAndAddTransfers(ctx, transfers, !options.NoSchemas)
}

func topicsToRestore(m *Manifest, options RestoreOptions) ([]Topic, error) {
	topics := m.Topics
	if len(options.Topics) > 0 {
		var names []string
		for _, t := range topics {
			names = append(names, t.Name)
		}
		chosen, err := chooseTopics(names, options.Topics)
		if err != nil {
			return nil, err
		}
		topics = slices.DeleteFunc(topics, func(t Topic) bool {
			_, isChosen := slices.BinarySearch(chosen, t.Name)
			return !isChosen
		})
	}
	if options.As != "" && (len(options.Topics) == 0 || len(topics) != 1) {
		return nil, &Error{What: "cannot restore as " + options.As, Why: "that needs the name of exactly one topic"}
	}
	if metadata.IsInternal(options.As) || options.As == metadata.SchemasTopic {
		return nil, &Error{What: "cannot restore as " + options.As, Why: "the cluster manages the topic of that name"}
	}
	return topics, nil
}

// lackWarnings repeats what the backup of some topics, or of all, has lacked since it was made.
func lackWarnings(lacks []Lack, topics []Topic, isWhole bool) (warnings []string) {
	for _, l := range lacks {
		if isWhole || l.Topic == "" || slices.ContainsFunc(topics, func(t Topic) bool { return t.Name == l.Topic }) {
			warnings = append(warnings, "the backup lacks "+l.What+": "+l.Why)
		}
	}
	return warnings
}

func (t *transfer) rename(name string) {
	t.Schemas = renameSubjects(t.Schemas, t.Name, name)
	t.Name = name
	t.Offsets = nil
}

func (p *Plan) addClusterConfig(ctx context.Context, config ClusterConfig, noACLs bool, auditTopic string) (err error) {
	p.ClusterConfig = config
	if noACLs {
		p.ACLs = nil
	}
	if p.ACLs, err = p.target.missingACLs(ctx, p.ACLs); err != nil {
		return err
	}
	if err := p.target.setQuotas(ctx, p.Quotas, true); err != nil {
		return err
	}
	if err := p.target.checkKeepsRecords(ctx, p.Settings, auditTopic); err != nil {
		return err
	}
	return p.target.setBrokerDefaults(ctx, p.Settings, true)
}
