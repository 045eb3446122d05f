package console

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// newTopicForm is the form that creates a topic.
type newTopicForm struct {
	Name       string
	Partitions string
	Replicas   string
	Settings   string // key=value, one a line
	plannedChange
}

func (v *pageRequest) serveNewTopicForm() error {
	f := &newTopicForm{Name: v.trimmedFormValue("name"), Partitions: v.trimmedFormValue("partitions"),
		Replicas: v.trimmedFormValue("replicas"), Settings: normalizeLineEnds(v.r.FormValue("settings"))}
	var words []string
	if f.Partitions != "" {
		words = append(words, "-p", f.Partitions)
	}
	if f.Replicas != "" {
		words = append(words, "-r", f.Replicas)
	}
	for _, line := range settingLines(f.Settings) {
		words = append(words, "-c", line)
	}
	f.Command = suggest.Unlogged("barnabas topic create %s %s", cmp.Or(f.Name, "NAME"), suggest.Options(words))
	f.needs, f.success, f.done = deniedError{acl.Create, acl.Topic(f.Name)}, "Created topic "+f.Name+".", "/topics/"+f.Name
	f.plan = f.planCreation
	return v.serveForm(&f.plannedChange, "new-topic", "New topic", "topics", f)
}

// normalizeLineEnds converts the CR LF line ends that browsers send in form fields to LF.
func normalizeLineEnds(s string) string { return strings.ReplaceAll(s, "\r\n", "\n") }

func (f *newTopicForm) planCreation(context.Context, ops.Client) (*ops.Plan, error) {
	t := &ops.NewTopic{Name: f.Name, Partitions: -1, Replicas: -1}
	if f.Name == "" {
		return nil, inputError("the topic needs a name")
	}
	if f.Partitions != "" {
		n, err := strconv.ParseInt(f.Partitions, 10, 32)
		if err != nil || n < 1 {
			return nil, inputError(fmt.Sprintf("%s is not a valid number of partitions", f.Partitions))
		}
		t.Partitions = int32(n)
	}
	if f.Replicas != "" {
		n, err := strconv.ParseInt(f.Replicas, 10, 16)
		if err != nil || n < 1 {
			return nil, inputError(fmt.Sprintf("%s is not a valid number of replicas", f.Replicas))
		}
		t.Replicas = int16(n)
	}
	for _, line := range formLines(f.Settings) {
		name, value, err := parseSetting(line)
		if err != nil {
			return nil, err
		}
		t.Configs = append(t.Configs, [2]string{name, *value})
	}
	return ops.PlanTopicCreation([]*ops.NewTopic{t}, false), nil
}
