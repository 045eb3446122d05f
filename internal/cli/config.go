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
	"github.com/twmb/franz-go/pkg/kmsg"
)

func configCommand() *command {
	return &command{name: "config", summary: "show and change settings of topics, brokers, groups and client metrics", sub: []*command{
		configListCommand(), configDescribeCommand(),
		configEditCommand("set", "Change settings", kmsg.IncrementalAlterConfigOpSet),
		configEditCommand("delete", "Reset settings to their defaults", kmsg.IncrementalAlterConfigOpDelete),
		configEditCommand("append", "Add values to settings that are lists", kmsg.IncrementalAlterConfigOpAppend),
		configEditCommand("subtract", "Take values out of settings that are lists", kmsg.IncrementalAlterConfigOpSubtract),
	}}
}

const configTypes = "topic|broker|cluster|group|client-metrics|broker-logger"

const configDetail = `
TYPE is topic, broker, group, client-metrics or broker-logger, followed by a NAME. The TYPE cluster takes no NAME and
selects the settings that all brokers share.`

// parseConfigResource reads TYPE [NAME] from the front of args.
func parseConfigResource(args []string) (kind kmsg.ConfigResourceType, name string, rest []string, err error) {
	if len(args) == 0 {
		return 0, "", nil, cmdline.Usagef("this command needs TYPE [NAME]")
	}
	switch args[0] {
	case "topic", "topics":
		kind = kmsg.ConfigResourceTypeTopic
	case "broker", "brokers":
		kind = kmsg.ConfigResourceTypeBroker
	case "cluster", "broker-defaults":
		return kmsg.ConfigResourceTypeBroker, "", args[1:], nil
	case "group", "groups":
		kind = kmsg.ConfigResourceTypeGroupConfig
	case "client-metrics":
		kind = kmsg.ConfigResourceTypeClientMetrics
	case "broker-logger", "broker-loggers":
		kind = kmsg.ConfigResourceTypeBrokerLogger
	default:
		return 0, "", nil, cmdline.Usagef("%q is not one of %s", args[0], strings.ReplaceAll(configTypes, "|", ", "))
	}
	if len(args) < 2 || args[1] == "" {
		return 0, "", nil, cmdline.Usagef("this command needs the name of the %s", args[0])
	}
	return kind, args[1], args[2:], nil
}

func configDescribeCommand() *command {
	var all, docs bool
	var keys []string
	return &command{
		name: "describe", controllers: true, args: "TYPE [NAME] [KEY...]", minArgs: 1, maxArgs: -1,
		summary: "Show the settings that have been set explicitly, or all with --all", detail: configDetail,
		complete: []string{configTypes, "topic"},
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&all, "all", 'a', "include settings that have their default value")
			f.Strings(&keys, "key", 'k', "KEY", "only this setting; may be repeated")
			f.Bool(&docs, "docs", 0, "include type and documentation")
		},
		run: func(e *env, args []string) error {
			kind, name, rest, err := parseConfigResource(args)
			if err != nil {
				return err
			}
			keys = append(keys, rest...)
			req := ops.ConfigsRequest(kind, []string{name}, keys...)
			req.IncludeSynonyms, req.IncludeDocumentation = true, docs
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				resources, err := a.DescribeConfigs(ctx, req)
				if err != nil {
					return err
				}
				entries := []ops.ConfigEntry{}
				for i := range resources {
					for _, c := range resources[i].Configs {
						if !all && len(keys) == 0 && !hasExplicitValue(&c) {
							continue
						}
						entries = append(entries, ops.NewConfigEntry(&c, docs))
					}
				}
				slices.SortFunc(entries, func(a, b ops.ConfigEntry) int { return strings.Compare(a.Name, b.Name) })
				var errs []error
				for _, key := range keys {
					// For the cluster-wide broker defaults, the response contains only the keys that are set, so a missing
					// key is not an error there.
					if !slices.ContainsFunc(entries, func(c ops.ConfigEntry) bool { return c.Name == key }) && (kind != kmsg.ConfigResourceTypeBroker || name != "") {
						errs = append(errs, &session.Failure{What: fmt.Sprintf("%s has no setting %s", ops.DescribeResource(kind, name), key)})
					}
				}
				return e.showPartial(entries, func(w io.Writer) { writeConfigs(w, entries, docs) }, len(entries), errors.Join(errs...))
			})
		},
	}
}

// hasExplicitValue reports whether the setting has an explicit value, not the default.
func hasExplicitValue(c *kmsg.DescribeConfigsResponseResourceConfig) bool {
	if c.Source == kmsg.ConfigSourceUnknown {
		return !c.IsDefault
	}
	return c.Source != kmsg.ConfigSourceDefaultConfig
}

func writeConfigs(w io.Writer, entries []ops.ConfigEntry, docs bool) {
	if docs {
		for _, c := range entries {
			fmt.Fprintf(w, "%s=%s\n  %s, from %s\n  %s\n",
				c.Name, ops.WithReadableUnit(c.Name, ops.FormatConfigEntry(&c)), strings.ToLower(c.Type), configSourceText(c.Source), c.Documentation)
		}
		return
	}
	t := newTable("KEY", "VALUE", "FROM")
	for _, c := range entries {
		t.addRow(c.Name, ops.WithReadableUnit(c.Name, ops.FormatConfigEntry(&c)), configSourceText(c.Source)+textIf(c.ReadOnly, ", read-only"))
	}
	t.writeTo(w)
}

func configSourceText(source string) string {
	switch source {
	case "DYNAMIC_TOPIC_CONFIG":
		return "topic"
	case "DYNAMIC_BROKER_CONFIG":
		return "broker, dynamic"
	case "DYNAMIC_DEFAULT_BROKER_CONFIG":
		return "cluster, dynamic"
	case "STATIC_BROKER_CONFIG":
		return "broker's file"
	case "DEFAULT_CONFIG":
		return "default"
	}
	return strings.ToLower(strings.ReplaceAll(strings.TrimSuffix(source, "_CONFIG"), "_", " "))
}

func configEditCommand(name, summary string, op kmsg.IncrementalAlterConfigOp) *command {
	isDelete := op == kmsg.IncrementalAlterConfigOpDelete
	argument := "KEY" + textIf(!isDelete, "=VALUE")
	return &command{
		name: name, destroys: true, needsExecute: dropsRecords, controllers: true, args: "TYPE [NAME] " + argument + "...", minArgs: 2, maxArgs: -1,
		summary: summary, detail: configDetail + textIf(!isDelete, unitDetail),
		complete: []string{configTypes, "topic"}, validates: true,
		run: func(e *env, args []string) error {
			kind, resource, rest, err := parseConfigResource(args)
			if err != nil {
				return err
			}
			if len(rest) == 0 {
				return cmdline.Usagef("this command needs %s", argument)
			}
			var changes []ops.ConfigChange
			if isDelete {
				changes, err = parseConfigChanges(nil, rest)
			} else {
				changes, err = parseConfigChanges(rest, nil)
			}
			if err != nil {
				return err
			}
			for i := range changes {
				changes[i].Op = op
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error { return a.changeConfigs(ctx, kind, resource, changes) })
		},
	}
}

func (a *admin) changeConfigs(ctx context.Context, kind kmsg.ConfigResourceType, name string, changes []ops.ConfigChange) error {
	plan, err := ops.PlanSettings(ctx, a.AsClient(), ops.EditsOf(kind, []string{name}, changes...), a.validateOnly)
	if err != nil {
		return err
	}
	if kind == kmsg.ConfigResourceTypeGroupConfig {
		warnings, err := a.CheckDeadLetterTopic(ctx, changes)
		if err != nil {
			return err
		}
		a.printWarnings(warnings)
	}
	if _, err := a.executeSettings(plan.Plan, plan.Loss); err != nil {
		return err
	}
	verb := "changed "
	if a.validateOnly {
		verb = "could change "
	}
	var keys []string
	for _, c := range changes {
		keys = append(keys, c.Key)
	}
	type result struct {
		Changed      []string `json:"changed"`
		ValidateOnly bool     `json:"validateOnly"`
		ops.RetentionLoss
	}
	return a.reportDone(result{Changed: keys, ValidateOnly: a.validateOnly, RetentionLoss: plan.Loss},
		verb+strings.Join(keys, ", ")+" of "+ops.DescribeResource(kind, name))
}

func configListCommand() *command {
	return &command{
		name: "list", summary: "List the resources that can have settings, such as topics and brokers",
		runConnected: func(ctx context.Context, a *admin, _ []string) error {
			listed, err := a.ListConfigResources(ctx)
			if err != nil {
				return session.WrapFailure(err, "cannot list config resources")
			}
			type row struct {
				Type string `json:"type"`
				Name string `json:"name"`
			}
			rows := []row{}
			t := newTable("TYPE", "NAME")
			for _, r := range listed.Sorted() {
				kind := strings.ToLower(strings.ReplaceAll(strings.TrimSuffix(r.Type.String(), "_CONFIG"), "_", "-"))
				rows = append(rows, row{kind, r.Name})
				t.addRow(kind, r.Name)
			}
			return a.show(rows, t.writeTo)
		},
	}
}
