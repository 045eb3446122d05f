package console

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// configResource identifies a resource that has settings: a topic, a broker, or all brokers.
type configResource struct {
	kind  kmsg.ConfigResourceType
	name  string
	own   kmsg.ConfigSource // the config source of settings made on this very resource
	guard acl.Resource
}

func topicConfigResource(name string) configResource {
	return configResource{kind: kmsg.ConfigResourceTypeTopic, name: name, own: kmsg.ConfigSourceDynamicTopicConfig, guard: acl.Topic(name)}
}

type settingRow struct {
	Name, Value, Source string
	Changed             bool // set on this topic or broker itself
	Fixed               bool // only a restart changes it
	Secret              bool // Value is not the value
}

// sources names where the value of a setting comes from.
var sources = map[kmsg.ConfigSource]string{
	kmsg.ConfigSourceDynamicTopicConfig:         "this topic",
	kmsg.ConfigSourceDynamicBrokerConfig:        "this broker (dynamic)",
	kmsg.ConfigSourceDynamicDefaultBrokerConfig: "all brokers",
	kmsg.ConfigSourceStaticBrokerConfig:         "the broker's file",
	kmsg.ConfigSourceDefaultConfig:              "default",
}

// settings returns the settings of a resource. Those with default values are included only if all is true. Settings made on
// the resource itself come first.
func (v *pageRequest) settings(of configResource, all bool) (rows []settingRow, err error) {
	req := ops.ConfigsRequest(of.kind, []string{of.name})
	req.IncludeSynonyms = true
	resources, err := ops.DescribeConfigs(v.ctx, v.newOpsClient(), req)
	if err != nil {
		return nil, opsError(err, acl.DescribeConfigs, of.guard)
	}
	for _, r := range resources {
		for _, c := range r.Configs {
			row := settingRow{Name: c.Name, Value: text(c.Value), Source: sources[ops.OriginOf(&c)], Changed: c.Source == of.own,
				Fixed: c.ReadOnly, Secret: c.IsSensitive}
			if c.IsSensitive {
				row.Value = "(secret)"
			}
			if all || c.Source != kmsg.ConfigSourceDefaultConfig {
				rows = append(rows, row)
			}
		}
	}
	slices.SortFunc(rows, func(a, b settingRow) int {
		if a.Changed != b.Changed {
			if a.Changed {
				return -1
			}
			return 1
		}
		return strings.Compare(a.Name, b.Name)
	})
	return rows, nil
}

// parseSettingLine parses a name=value line of a settings form.
func parseSettingLine(line string) (name string, value *string, err error) {
	name, text, ok := strings.Cut(line, "=")
	if !ok {
		return "", nil, inputError(fmt.Sprintf("write settings as name=value, one per line, not as %s", line))
	}
	return strings.TrimSpace(name), kmsg.StringPtr(strings.TrimSpace(text)), nil
}

// parseSetting is parseSettingLine for a setting of a topic or a broker. It converts a value with a unit, such as 7d.
func parseSetting(line string) (name string, value *string, err error) {
	if name, value, err = parseSettingLine(line); err != nil {
		return "", nil, err
	}
	if *value, err = ops.ConvertToSettingUnit(name, *value); err != nil {
		return "", nil, inputError("cannot set " + err.Error())
	}
	return name, value, nil
}

// settingLines returns the lines of a settings field in the form that a command takes, without spaces around the equals
// sign.
func settingLines(text string) []string {
	all := formLines(text)
	for i, line := range all {
		if name, value, err := parseSettingLine(line); err == nil {
			all[i] = name + "=" + *value
		}
	}
	return all
}

func (v *pageRequest) topicSettings(t *topicMetadata) error {
	c := topicChangeForm(t, "Change settings", "/settings")
	c.Back += "?tab=settings"
	return v.serveSettings(c, topicConfigResource(t.name), "retention.ms=7d", func(set, reset []string) suggest.Line {
		var options suggest.Options
		for _, line := range set {
			options = append(options, "-c", line)
		}
		for _, name := range reset {
			options = append(options, "-d", name)
		}
		return suggest.Unlogged("barnabas topic alter %s %s", t.name, options)
	})
}

// brokerSettings serves the settings of one broker, or with the name "all" those that all brokers have in common.
func (v *pageRequest) brokerSettings() error {
	name := v.r.PathValue("broker")
	of, words := configResource{kind: kmsg.ConfigResourceTypeBroker, name: "",
		own: kmsg.ConfigSourceDynamicDefaultBrokerConfig, guard: acl.Cluster()}, []string{"cluster"}
	c := &changeForm{Title: "Settings of all brokers", Button: "Change settings", Section: "brokers", Back: "/brokers", BackText: "Brokers"}
	if name != "all" {
		info, err := v.describe()
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(info.Brokers, func(b ops.Broker) bool { return strconv.Itoa(int(b.ID)) == name }) {
			return inputError("the URL does not specify a broker")
		}
		of.name, of.own = name, kmsg.ConfigSourceDynamicBrokerConfig
		c.Title, words = "Settings of broker "+name, []string{"broker", name}
	}
	c.Action = "/brokers/" + name + "/settings"
	c.done = c.Action
	return v.serveSettings(c, of, "log.retention.ms=7d", func(set, reset []string) suggest.Line {
		var commands []suggest.Line
		if len(set) > 0 {
			commands = append(commands, suggest.Unlogged("barnabas config set %s %s", words, set))
		}
		if len(reset) > 0 {
			commands = append(commands, suggest.Unlogged("barnabas config delete %s %s", words, reset))
		}
		return suggest.Join("&&", commands...)
	})
}

// serveSettings completes and serves a form that sets some settings and resets others.
func (v *pageRequest) serveSettings(c *changeForm, of configResource, example string, command func(set, reset []string) suggest.Line) error {
	c.Fields = []formField{
		{Name: "set", Label: "Set", Value: normalizeLineEnds(v.r.PostFormValue("set")), Kind: "lines",
			Help: "One per line, such as " + example + ". The others stay as they are."},
		{Name: "reset", Label: "Reset to the default", Value: normalizeLineEnds(v.r.PostFormValue("reset")), Kind: "lines", Help: "Names, one per line."},
	}
	set, reset := settingLines(c.Fields[0].Value), formLines(c.Fields[1].Value)
	c.Command = command(set, reset)
	if len(set)+len(reset) == 0 {
		c.Command = command([]string{"KEY=VALUE"}, nil)
	}
	if v.serveCommandIfRequested(c.Command) {
		return nil
	}
	c.needs, c.success = deniedError{acl.AlterConfigs, of.guard}, "Changed the settings of "+ops.DescribeResource(of.kind, of.name)+"."
	c.plan = func(ctx context.Context, client ops.Client) (*ops.Plan, error) {
		changes, err := parseSettingChanges(set, reset)
		if err != nil {
			return nil, err
		}
		plan, err := ops.PlanSettings(ctx, client, ops.EditsOf(of.kind, []string{of.name}, changes...), false)
		if err != nil {
			return nil, err
		}
		c.Loss = newLossPreview(plan.Loss)
		return plan.Plan, nil
	}
	c.ShowsSettings, c.All = true, v.trimmedFormValue("settings") == "all"
	var err error
	c.Settings, err = v.settings(of, c.All)
	v.noteHidden(&c.Hidden, err)
	return v.serveChange(c)
}

func parseSettingChanges(set, reset []string) (changes []ops.ConfigChange, _ error) {
	if len(set)+len(reset) == 0 {
		return nil, inputError("no setting is specified")
	}
	for _, line := range set {
		name, value, err := parseSetting(line)
		if err != nil {
			return nil, err
		}
		changes = append(changes, ops.ConfigChange{Key: name, Op: kmsg.IncrementalAlterConfigOpSet, Value: value})
	}
	for _, name := range reset {
		changes = append(changes, ops.ConfigChange{Key: name, Op: kmsg.IncrementalAlterConfigOpDelete})
	}
	return changes, nil
}

// maxDroppedRows limits a table of dropped records. Its title has the sum of all.
const maxDroppedRows = 100

// lossPreview shows the records that a change drops.
type lossPreview struct {
	Headings []string
	Tables   []droppedTable
}

type droppedTable struct {
	Title string
	Rows  [][]string
	More  int // rows that are left out
}

func newLossPreview(loss ops.RetentionLoss) *lossPreview {
	p, now := &lossPreview{}, time.Now()
	for _, heading := range ops.DroppedHeadings() {
		heading = strings.TrimPrefix(heading, ">")
		p.Headings = append(p.Headings, heading[:1]+strings.ToLower(heading[1:]))
	}
	add := func(title string, dropped []ops.Dropped) {
		if len(dropped) == 0 {
			return
		}
		t := droppedTable{Title: title + ops.SummarizeDropped(dropped, now), More: max(0, len(dropped)-maxDroppedRows)}
		for _, d := range dropped[:len(dropped)-t.More] {
			t.Rows = append(t.Rows, d.Cells(now))
		}
		p.Tables = append(p.Tables, t)
	}
	add("The change drops ", loss.Dropped)
	add("Compaction can then remove records among ", loss.Compacted)
	return p
}
