package kafkatools_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/cli/kafkatools"
)

// namesFile lists the options and properties of Apache Kafka 4.4.0 and 3.9.2, each behind its tool or its kind of client.
const namesFile = "testdata/names.txt"

func help(run runner, tool string) result { return run(tool, withAction(tool, "--help"), "") }

// withAction puts before the options the word that kafka-storage and kafka-features need there.
func withAction(tool string, options ...string) []string {
	if action := map[string]string{"kafka-storage": "format", "kafka-features": "downgrade"}[tool]; action != "" {
		return append([]string{action}, options...)
	}
	return options
}

// Each name of Apache Kafka must be declared. An option must be rejected by name, say why it has no effect, be another name
// of an option, or be in the transcript, where Apache Kafka's tool has shown what it does.
func TestEveryOptionAndPropertyIsAccountedFor(t *testing.T) {
	names, err := os.ReadFile(namesFile)
	if err != nil {
		t.Fatal(err)
	}
	for _, tool := range kafkatools.Names() {
		if !strings.Contains(string(names), tool+" --") {
			t.Errorf("%s lacks %s", namesFile, tool)
		}
	}
	// These need other files, a login, ZooKeeper or a controller listener, or are common to all tools.
	exempt := []string{"kafka-dump-log", "kafka-delegation-tokens", "--bootstrap-controller", "--bootstrap-server", "--command-config", "--version", "--zookeeper"}
	inTranscript := map[string]bool{}
	for _, step := range transcriptStep.FindAllStringSubmatch(string(readTranscript(t).Comment), -1) {
		words := strings.Fields(step[2])
		for _, word := range words {
			inTranscript[words[0]+" "+word] = true
		}
	}
	for line := range strings.Lines(string(names)) {
		owner, name, _ := strings.Cut(strings.TrimSpace(line), " ")
		if !strings.HasPrefix(name, "--") {
			if !kafkatools.HasProperty(owner, name) {
				t.Errorf("the %s ignores the property %s", owner, name)
			}
			continue
		}
		_, rest, isDeclared := strings.Cut(help(runOurs, owner).Stdout, "\n  "+name+" ")
		usage, _, _ := strings.Cut(rest, "\n")
		switch {
		case name == "--help", strings.Contains(usage, " no effect: "), strings.Contains(usage, " same as --"):
		case !isDeclared:
			t.Errorf("%s does not declare %s", owner, name)
		case strings.Contains(usage, " not supported: "):
			r := runOurs(owner, withAction(owner, name, "x"), "")
			if r.Code != 1 || !strings.Contains(r.Stderr, name[1:]+": not supported") {
				t.Errorf("%s does not reject %s by name: %+v", owner, name, r)
			}
		case !inTranscript[owner+" "+name] && !slices.Contains(exempt, owner) && !slices.Contains(exempt, name):
			t.Errorf("%s has no command with %s %s", transcriptFile, owner, name)
		}
	}
}
