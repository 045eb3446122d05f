//go:build peers

package kafkatools_test

import (
	"encoding/json"
	"flag"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

var update = flag.Bool("update", false, "write what Apache Kafka's tools print into testdata")

// apacheClasses has the class of each tool and of each client's settings, without the package that differs between releases.
var apacheClasses = map[string]string{
	"kafka-acls":                "AclCommand",
	"kafka-broker-api-versions": "BrokerApiVersionsCommand",
	"kafka-configs":             "ConfigCommand",
	"kafka-console-consumer":    "consumer.ConsoleConsumer",
	"kafka-console-producer":    "ConsoleProducer",
	"kafka-consumer-groups":     "consumer.group.ConsumerGroupCommand",
	"kafka-consumer-perf-test":  "ConsumerPerformance",
	"kafka-delegation-tokens":   "DelegationTokenCommand",
	"kafka-dump-log":            "DumpLogSegments",
	"kafka-features":            "FeatureCommand",
	"kafka-get-offsets":         "GetOffsetShell",
	"kafka-log-dirs":            "LogDirsCommand",
	"kafka-producer-perf-test":  "ProducerPerformance",
	"kafka-reassign-partitions": "reassign.ReassignPartitionsCommand",
	"kafka-storage":             "StorageTool",
	"kafka-topics":              "TopicCommand",
	"admin":                     "admin.AdminClientConfig",
	"consumer":                  "consumer.ConsumerConfig",
	"producer":                  "producer.ProducerConfig",
}

// startApacheTools starts one JVM for all commands of a test. It begins at the first command, in the directory of that time.
func startApacheTools(t *testing.T, version string) runner {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cache := peers.CacheFor(t)
	classPath, err := cache.JavaWithBroker(version, "internal/cli/kafkatools/testdata/RunTools.java")
	check(err)
	cmd := exec.CommandContext(t.Context(), "java", slices.Concat(peers.ToolJVM, []string{"-Dlog4j2.level=OFF", "-cp", classPath, "RunTools"})...)
	commands, err := cmd.StdinPipe()
	check(err)
	output, err := cmd.StdoutPipe()
	check(err)
	results := json.NewDecoder(output)
	return func(tool string, args []string, stdin string) (r result) {
		if cmd.Process == nil {
			check(cmd.Start())
			t.Cleanup(func() { cmd.Wait() })
		}
		var classes []string
		for _, prefix := range []string{"org.apache.kafka.tools.", "org.apache.kafka.clients.", "kafka.admin.", "kafka.tools."} {
			classes = append(classes, prefix+apacheClasses[tool])
		}
		check(json.NewEncoder(commands).Encode(map[string]any{"classes": classes, "args": args, "stdin": stdin}))
		check(results.Decode(&r))
		return r
	}
}

func TestApacheToolsHaveTheListedNames(t *testing.T) {
	option := regexp.MustCompile(`(?m)^ {0,2}(--[a-z][\w.-]*)`)
	setting := regexp.MustCompile(`(?m)^([a-z][\w.]*)$`)
	propertyInHelp := regexp.MustCompile(`(?m)^ +([a-z]+(?:\.[a-z]+)+)=`)
	names := map[string]bool{}
	collect := func(owner string, pattern *regexp.Regexp, r result) {
		matches := pattern.FindAllStringSubmatch(r.Stdout+r.Stderr, -1)
		if len(matches) == 0 {
			t.Fatalf("%s has no names: %+v", owner, r)
		}
		for _, m := range matches {
			names[owner+" "+m[1]+"\n"] = true
		}
	}
	for _, version := range []string{"4.4.0", "3.9.2"} {
		run := startApacheTools(t, version)
		for owner := range apacheClasses {
			if owner == "kafka-features" && version == "3.9.2" {
				continue // its help ends the JVM, and it has no option that 4.4.0 lacks
			}
			if strings.HasPrefix(owner, "kafka-") {
				collect(owner, option, help(run, owner))
			} else {
				collect(owner, setting, help(run, owner))
			}
		}
		collect("formatter", propertyInHelp, help(run, "kafka-console-consumer"))
		collect("reader", propertyInHelp, help(run, "kafka-console-producer"))
	}
	got := strings.Join(slices.Sorted(maps.Keys(names)), "")
	if *update {
		if err := os.WriteFile(namesFile, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(namesFile); string(want) != got {
		t.Errorf("%s is not the list of Apache Kafka's tools; -update writes it (%v)", namesFile, err)
	}
}
