package console

import (
	"cmp"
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
	Command    suggest.Line
	Failure    *displayedError
}

func (v *pageRequest) showNewTopicForm() error {
	f := v.readNewTopicForm()
	return v.showPage("new-topic", "New topic", "topics", f)
}

func (v *pageRequest) readNewTopicForm() *newTopicForm {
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
	return f
}

// normalizeLineEnds converts the CR LF line ends that browsers send in form fields to LF.
func normalizeLineEnds(s string) string { return strings.ReplaceAll(s, "\r\n", "\n") }

func (v *pageRequest) submitNewTopicForm() error {
	f := v.readNewTopicForm()
	if v.serveCommandIfRequested(f.Command) {
		return nil
	}
	if err := v.createTopic(f); err != nil {
		f.Failure = v.toDisplayedError(err)
		return v.showPage("new-topic", "New topic", "topics", f)
	}
	return v.succeed("Created topic "+f.Name+".", "/topics/"+f.Name)
}

func (v *pageRequest) createTopic(f *newTopicForm) error {
	t := &ops.NewTopic{Name: f.Name, Partitions: -1, Replicas: -1}
	if f.Name == "" {
		return inputError("the topic needs a name")
	}
	if f.Partitions != "" {
		n, err := strconv.ParseInt(f.Partitions, 10, 32)
		if err != nil || n < 1 {
			return inputError(fmt.Sprintf("%s is not a valid number of partitions", f.Partitions))
		}
		t.Partitions = int32(n)
	}
	if f.Replicas != "" {
		n, err := strconv.ParseInt(f.Replicas, 10, 16)
		if err != nil || n < 1 {
			return inputError(fmt.Sprintf("%s is not a valid number of replicas", f.Replicas))
		}
		t.Replicas = int16(n)
	}
	for _, line := range formLines(f.Settings) {
		name, value, err := parseSetting(line)
		if err != nil {
			return err
		}
		t.Configs = append(t.Configs, [2]string{name, *value})
	}
	_, err := ops.PlanTopicCreation([]*ops.NewTopic{t}, false).Execute(v.ctx, v.newOpsClient(), ops.Unconfirmed)
	return opsError(err, acl.Create, acl.Topic(f.Name))
}
