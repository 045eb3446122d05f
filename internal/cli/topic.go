package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
)

func topicCommand() *command {
	return &command{name: "topic", summary: "list, create, describe, alter and delete topics", sub: []*command{
		topicListCommand(), topicCreateCommand(), topicDescribeCommand(), topicAlterCommand(), topicDeleteCommand(),
		topicUndeleteCommand(), topicOffsetsCommand(), topicDeleteRecordsCommand(), topicAcceptLossCommand(),
	}}
}

func topicListCommand() *command {
	var internal, deleted bool
	var unused string
	return &command{
		name: "list", summary: "List topics", maxArgs: 0,
		detail: "A read-only mirror is marked as such, if you have DescribeConfigs on it.\n\n" + unusedDetail,
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&internal, "internal", 'i', "include internal topics, such as __consumer_offsets")
			f.Bool(&deleted, "deleted", 0, "list the deleted topics that can be undeleted instead")
			f.String(&unused, "unused", 0, "DURATION", "only topics whose records were neither written nor read for this long, such as 30d")
			f.NotEmpty()
		},
		run: func(e *env, _ []string) error {
			if deleted && unused != "" {
				return cmdline.Usagef("--unused cannot be combined with --deleted")
			}
			if unused != "" {
				return e.listUnusedTopics(unused, internal)
			}
			if deleted {
				return e.withAdmin(listDeletedTopics)
			}
			type row struct {
				Name              string `json:"name"`
				ID                string `json:"id"`
				Partitions        int    `json:"partitions"`
				ReplicationFactor int    `json:"replicationFactor"`
				Internal          bool   `json:"internal"`

				Mirror metadata.MirrorState `json:"mirror,omitempty"` // empty unless the topic is a read-only mirror
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				m, err := a.TopicMetadata(kadm.WithAuthorizedOps(ctx))
				if err != nil {
					return err
				}
				// A request for any other topic would be denied, and the broker would log that.
				permitted := slices.DeleteFunc(m.Topics.Names(), func(name string) bool {
					return !slices.Contains(m.Topics[name].AuthorizedOperations, kadm.OpDescribeConfigs)
				})
				mirrors, err := a.MirrorStates(ctx, permitted)
				if err != nil {
					fmt.Fprintln(e.Stderr, "barnabas: warning:", e.ExplainError(err))
				}
				rows := []row{}
				t := newTable("NAME", ">PARTITIONS", ">REPLICAS", "")
				for _, d := range m.Topics.Sorted() {
					if d.IsInternal && !internal {
						continue
					}
					r := row{Name: d.Topic, ID: ops.FormatTopicID(d.ID), Partitions: len(d.Partitions),
						ReplicationFactor: d.Partitions.NumReplicas(), Internal: d.IsInternal, Mirror: mirrors[d.Topic]}
					rows = append(rows, r)
					t.addRow(r.Name, formatNumber(r.Partitions), formatNumber(r.ReplicationFactor), textIf(r.Mirror != "", "read-only mirror"))
				}
				return e.show(rows, t.writeTo)
			})
		},
	}
}

func topicCreateCommand() *command {
	var o struct {
		partitions, replicas int32
		configs              []string
		assignment           string
		ifNotExists          bool
	}
	o.partitions, o.replicas = -1, -1
	return &command{
		name: "create", args: "TOPIC...", minArgs: 1, maxArgs: -1, summary: "Create topics", validates: true,
		flags: func(f *cmdline.FlagSet) {
			f.Int32(&o.partitions, "partitions", 'p', "N", "number of partitions (default: the broker's num.partitions)")
			f.Int32(&o.replicas, "replicas", 'r', "N", "replication factor (default: default.replication.factor, or up to 3)")
			f.Alias("replication-factor", 0, "kafka-topics.sh")
			f.Strings(&o.configs, "config", 'c', "KEY=VALUE", "a setting of the topic, such as retention.ms=7d; may be repeated")
			f.String(&o.assignment, "assignment", 0, "0:1,1:2", "brokers of each partition, instead of -p and -r")
			f.Bool(&o.ifNotExists, "if-not-exists", 0, "no error if the topic exists")
		},
		run: func(e *env, names []string) error {
			settings, err := parseConfigChanges(o.configs, nil)
			if err != nil {
				return err
			}
			var configs [][2]string
			for _, s := range settings {
				configs = append(configs, [2]string{s.Key, *s.Value})
			}
			assignment, err := cmdline.ParseAssignments(o.assignment)
			if err != nil {
				return err
			}
			if assignment != nil && (o.partitions >= 0 || o.replicas >= 0) {
				return cmdline.Usagef("--assignment cannot be combined with --partitions or --replicas")
			}
			var topics []*ops.NewTopic
			for _, name := range names {
				topics = append(topics, &ops.NewTopic{Name: name, Partitions: o.partitions, Replicas: int16(o.replicas), Assignment: assignment, Configs: configs})
			}
			if o.ifNotExists {
				e.allowedError = kerr.TopicAlreadyExists
			}
			return e.withAdmin(func(_ context.Context, a *admin) error {
				outcomes, err := a.executePlan(ops.PlanTopicCreation(topics, e.validateOnly))
				type result struct {
					Name              string `json:"name"`
					ID                string `json:"id,omitempty"`
					Created           bool   `json:"created"`
					Partitions        int32  `json:"partitions"`
					ReplicationFactor int16  `json:"replicationFactor"`
				}
				results, lines := []result{}, []string{}
				for i, t := range topics {
					if o.ifNotExists && errors.Is(outcomes[i].Err, kerr.TopicAlreadyExists) {
						results = append(results, result{Name: t.Name, Partitions: -1, ReplicationFactor: -1})
						lines = append(lines, "topic "+t.Name+" exists already")
					}
					if outcomes[i].Outcome != ops.Done {
						continue
					}
					results = append(results, result{Name: t.Name, ID: ops.FormatTopicID(t.ID), Created: !e.validateOnly,
						Partitions: t.Partitions, ReplicationFactor: t.Replicas})
					verb := "created topic "
					if e.validateOnly {
						verb = "could create topic "
					}
					line := verb + t.Name
					if t.Partitions > 0 {
						line += fmt.Sprintf(" with %s, %s each", ops.FormatCount(int(t.Partitions), "partition"), ops.FormatCount(int(t.Replicas), "replica"))
					}
					lines = append(lines, line)
				}
				return e.showPartial(results, asLines(lines...), len(results), err)
			})
		},
	}
}

func topicAlterCommand() *command {
	var o struct {
		partitions int32
		set, del   []string
		assignment string
	}
	return &command{
		name: "alter", validates: true, destroys: true, args: "TOPIC...", minArgs: 1, maxArgs: -1,
		needsExecute: dropsRecords + " or adds partitions to a compacted topic with records",
		summary:      "Add partitions to topics and change their settings",
		complete:     []string{"topic"},
		flags: func(f *cmdline.FlagSet) {
			f.Int32(&o.partitions, "partitions", 'p', "N", "new total number of partitions; must be higher than the current number")
			f.String(&o.assignment, "assignment", 0, "0:1,1:2", "brokers of each new partition")
			f.Strings(&o.set, "config", 'c', "KEY=VALUE", "a setting to change, such as retention.ms=7d; may be repeated")
			f.Strings(&o.del, "delete-config", 'd', "KEY", "a setting to reset to its default; may be repeated")
		},
		run: func(e *env, names []string) error {
			assignment, err := cmdline.ParseAssignments(o.assignment)
			if err != nil {
				return err
			}
			changes, err := parseConfigChanges(o.set, o.del)
			if err != nil {
				return err
			}
			if o.partitions == 0 && len(changes) == 0 {
				return cmdline.Usagef("nothing to change: it needs --partitions, --config or --delete-config")
			}
			var growths []ops.Growth
			var edits []ops.ConfigEdit
			var lines []string // for each effect
			if o.partitions != 0 {
				for _, name := range names {
					growths = append(growths, ops.Growth{Topic: name, Count: o.partitions, Assignment: assignment})
					lines = append(lines, fmt.Sprintf("topic %s has %s", name, ops.FormatCount(int(o.partitions), "partition")))
				}
			}
			if len(changes) > 0 {
				edits = ops.EditsOf(kmsg.ConfigResourceTypeTopic, names, changes...)
				for _, name := range names {
					lines = append(lines, "changed settings of topic "+name)
				}
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error { return a.alterTopics(ctx, growths, edits, lines) })
		},
	}
}

// alterTopics adds partitions, and then changes settings. It prints the line of each effect that is done.
func (a *admin) alterTopics(ctx context.Context, growths []ops.Growth, edits []ops.ConfigEdit, lines []string) error {
	plan, err := ops.PlanPartitions(ctx, a.AsClient(), growths, a.validateOnly)
	if err != nil {
		return err
	}
	settings, err := ops.PlanSettings(ctx, a.AsClient(), edits, a.validateOnly)
	if err != nil {
		return err
	}
	plan.Append(settings.Plan)
	results, err := a.executeSettings(plan, settings.Loss)
	result := struct {
		Done []string `json:"done"`
		ops.RetentionLoss
	}{RetentionLoss: settings.Loss}
	for i, r := range results {
		if r.Outcome == ops.Done {
			result.Done = append(result.Done, lines[i])
		}
	}
	if len(result.Done) == 0 || (a.validateOnly && err != nil) {
		return err
	}
	if a.validateOnly {
		result.Done = []string{"all changes are valid; nothing was changed"}
	}
	return errors.Join(err, a.reportDone(result, result.Done...))
}
