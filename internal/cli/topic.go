package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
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
		partitions, replicas      int32
		configs                   []string
		assignment                string
		ifNotExists, validateOnly bool
	}
	o.partitions, o.replicas = -1, -1
	return &command{
		name: "create", args: "TOPIC...", minArgs: 1, maxArgs: -1, summary: "Create topics",
		flags: func(f *cmdline.FlagSet) {
			f.Int32(&o.partitions, "partitions", 'p', "N", "number of partitions (default: the broker's num.partitions)")
			f.Int32(&o.replicas, "replicas", 'r', "N", "replication factor (default: default.replication.factor, or up to 3)")
			f.Strings(&o.configs, "config", 'c', "KEY=VALUE", "a setting of the topic, such as retention.ms=7d; may be repeated")
			f.String(&o.assignment, "assignment", 0, "0:1,1:2", "brokers of each partition, instead of -p and -r")
			f.Bool(&o.ifNotExists, "if-not-exists", 0, "no error if the topic exists")
			f.Bool(&o.validateOnly, "validate-only", 0, "check only, create nothing")
		},
		run: func(e *env, names []string) error {
			withNumbers, err := convertSettingUnits(o.configs)
			if err != nil {
				return err
			}
			configs, err := cmdline.KeyValues(withNumbers)
			if err != nil {
				return err
			}
			assignment, err := cmdline.ParseAssignments(o.assignment)
			if err != nil {
				return err
			}
			if assignment != nil && (o.partitions >= 0 || o.replicas >= 0) {
				return cmdline.Usagef("--assignment cannot be combined with --partitions or --replicas")
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				created, err := a.CreateTopics(ctx, names, o.partitions, o.replicas, assignment, configs, o.validateOnly)
				if err != nil {
					return session.WrapFailure(err, "cannot create %s", strings.Join(names, ", "))
				}
				type result struct {
					Name              string `json:"name"`
					ID                string `json:"id,omitempty"`
					Created           bool   `json:"created"`
					Partitions        int32  `json:"partitions"`
					ReplicationFactor int16  `json:"replicationFactor"`
				}
				results, lines, errs := []result{}, []string{}, []error{}
				for _, t := range created {
					if t.ErrorCode == kerr.TopicAlreadyExists.Code && o.ifNotExists {
						results = append(results, result{Name: t.Topic, Partitions: -1, ReplicationFactor: -1})
						lines = append(lines, "topic "+t.Topic+" exists already")
						continue
					}
					if err := ops.ResponseError(t.ErrorCode, t.ErrorMessage, "cannot create topic %s", t.Topic); err != nil {
						errs = append(errs, err)
						continue
					}
					results = append(results, result{Name: t.Topic, ID: ops.FormatTopicID(t.TopicID), Created: !o.validateOnly,
						Partitions: t.NumPartitions, ReplicationFactor: t.ReplicationFactor})
					verb := "created topic "
					if o.validateOnly {
						verb = "could create topic "
					}
					line := verb + t.Topic
					if t.NumPartitions > 0 {
						line += fmt.Sprintf(" with %s, %s each", ops.FormatCount(int(t.NumPartitions), "partition"), ops.FormatCount(int(t.ReplicationFactor), "replica"))
					}
					lines = append(lines, line)
				}
				if len(results) > 0 {
					errs = append(errs, e.reportDone(results, lines...))
				}
				return errors.Join(errs...)
			})
		},
	}
}

func topicAlterCommand() *command {
	var o struct {
		partitions   int32
		set, del     []string
		assignment   string
		validateOnly bool
	}
	return &command{
		name: "alter", destroys: true, changesSettings: true, args: "TOPIC...", minArgs: 1, maxArgs: -1,
		summary:  "Add partitions to topics and change their settings",
		complete: []string{"topic"},
		flags: func(f *cmdline.FlagSet) {
			f.Int32(&o.partitions, "partitions", 'p', "N", "new total number of partitions; must be higher than the current number")
			f.String(&o.assignment, "assignment", 0, "0:1,1:2", "brokers of each new partition")
			f.Strings(&o.set, "config", 'c', "KEY=VALUE", "a setting to change, such as retention.ms=7d; may be repeated")
			f.Strings(&o.del, "delete-config", 'd', "KEY", "a setting to reset to its default; may be repeated")
			f.Bool(&o.validateOnly, "validate-only", 0, "check only, change nothing")
		},
		run: func(e *env, names []string) error {
			assignment, err := cmdline.ParseAssignments(o.assignment)
			if err != nil {
				return err
			}
			set, err := convertSettingUnits(o.set)
			if err != nil {
				return err
			}
			changes, err := cmdline.ConfigChanges(set, o.del)
			if err != nil {
				return err
			}
			if o.partitions == 0 && len(changes) == 0 {
				return cmdline.Usagef("nothing to change: it needs --partitions, --config or --delete-config")
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				loss, err := a.confirmRetentionLoss(ctx, kmsg.ConfigResourceTypeTopic, names, changes)
				if err != nil {
					return err
				}
				var errs []error
				var done []string
				if o.partitions != 0 {
					grown, err := a.AddPartitions(ctx, names, o.partitions, assignment, o.validateOnly)
					if err != nil {
						return err
					}
					for _, t := range grown {
						if err := ops.ResponseError(t.ErrorCode, t.ErrorMessage, "cannot add partitions to topic %s", t.Topic); err != nil {
							errs = append(errs, err)
							continue
						}
						done = append(done, fmt.Sprintf("topic %s has %s", t.Topic, ops.FormatCount(int(o.partitions), "partition")))
					}
				}
				if len(changes) > 0 {
					altered, err := a.AlterConfigs(ctx, kmsg.ConfigResourceTypeTopic, names, changes, o.validateOnly)
					errs = append(errs, err)
					for _, name := range altered {
						done = append(done, "changed settings of topic "+name)
					}
				}
				if len(done) > 0 {
					if o.validateOnly {
						done = []string{"all changes are valid; nothing was changed"}
					}
					type result struct {
						Done []string `json:"done"`
						ops.RetentionLoss
					}
					errs = append(errs, e.reportDone(result{Done: done, RetentionLoss: loss}, done...))
				}
				return errors.Join(errs...)
			})
		},
	}
}

// printSections writes several parts with an empty line between them.
func printSections(parts ...func(io.Writer) error) func(io.Writer) error {
	return func(w io.Writer) error {
		for i, part := range parts {
			if i > 0 {
				if _, err := io.WriteString(w, "\n"); err != nil {
					return err
				}
			}
			if err := part(w); err != nil {
				return err
			}
		}
		return nil
	}
}
