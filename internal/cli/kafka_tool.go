package cli

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// kafkaTool implements one of Apache Kafka's command-line tools. Its flags, output and exit codes match Apache's as far as
// scripts depend on them.
type kafkaTool func(e *env, args []string) error

// ToolName returns the name of the Kafka tool that a program name stands for, or "" if there is none. It runs at every start
// of the process, so it must stay cheap.
func ToolName(program string) string {
	name := filepath.Base(program)
	if !strings.HasPrefix(name, "kafka-") {
		return ""
	}
	return strings.TrimSuffix(name, ".sh")
}

func kafkaTools() map[string]kafkaTool {
	return map[string]kafkaTool{
		"kafka-acls":                runKafkaACLs,
		"kafka-delegation-tokens":   runKafkaDelegationTokens,
		"kafka-topics":              runKafkaTopics,
		"kafka-configs":             runKafkaConfigs,
		"kafka-consumer-groups":     runKafkaConsumerGroups,
		"kafka-console-producer":    runKafkaConsoleProducer,
		"kafka-console-consumer":    runKafkaConsoleConsumer,
		"kafka-get-offsets":         runKafkaGetOffsets,
		"kafka-log-dirs":            runKafkaLogDirs,
		"kafka-dump-log":            runKafkaDumpLog,
		"kafka-reassign-partitions": runKafkaReassignPartitions,
		"kafka-producer-perf-test":  runKafkaProducerPerf,
		"kafka-consumer-perf-test":  runKafkaConsumerPerf,
	}
}

// insteadOfTools maps the Kafka tools that this program does not implement to the commands to use instead.
var insteadOfTools = map[string]string{
	"kafka-broker-api-versions": "barnabas cluster api-versions",
	"kafka-client-metrics":      "barnabas config",
	"kafka-cluster":             "barnabas cluster info",
	"kafka-delete-records":      "barnabas topic delete-records",
	"kafka-features":            "barnabas cluster features",
	"kafka-groups":              "barnabas group list",
	"kafka-leader-election":     "barnabas cluster elect",
	"kafka-metadata-quorum":     "barnabas cluster status",
	"kafka-server-stop":         "systemctl stop barnabas, or kill PID", // SIGTERM is a clean stop
	"kafka-transactions":        "barnabas cluster producers",
}

// toolError is an error that is printed verbatim, in the Kafka tool's wording and on the stream that the tool uses for it.
type toolError struct {
	text   string
	stdout bool
}

func (e *toolError) Error() string { return e.text }

// runTool runs a Kafka tool and returns its exit code, which is 0 or 1, as in Apache's tools.
func (e *env) runTool(name string, args []string) int {
	tool := kafkaTools()[name]
	if instead := insteadOfTools[name]; instead != "" {
		fmt.Fprintf(e.stderr, "%s is not among the Kafka commands that this program has. Use: %s\n", name, instead)
		return exitError
	}
	if tool == nil {
		fmt.Fprintf(e.stderr, "%s is not among the Kafka commands that this program has: %s. Apache Kafka's own commands work with Barnabas too\n", name, strings.Join(sortedKeys(kafkaTools()), ", "))
		return exitError
	}
	e.output, e.timeout = "table", 30*time.Second
	err := tool(e, args)
	var own *toolError
	var usage *usageError
	switch {
	case err == nil:
		return exitOK
	case errors.Is(err, errHelp):
		return exitOK
	case errors.As(err, &own):
		if own.stdout {
			fmt.Fprintln(e.stdout, own.text)
		} else {
			fmt.Fprintln(e.stderr, own.text)
		}
		return exitError
	case errors.As(err, &usage):
		fmt.Fprintf(e.stderr, "%s\n%s --help shows its options\n", usage.message, name)
		return exitError
	}
	return min(e.exitCode(err), exitError)
}

// toolFlags is the flag set of a Kafka tool, including the flags that all tools share.
type toolFlags struct {
	flagSet
	version bool
	// If bootstrapLater is set, --bootstrap-server is optional: the tool also looks for it in the client properties.
	bootstrapLater bool
}

func (e *env) newToolFlags() *toolFlags {
	f := &toolFlags{}
	e.bootstrap, e.commandConfig, e.asNode = e.getenv("BARNABAS_BOOTSTRAP"), e.getenv("BARNABAS_COMMAND_CONFIG"), e.getenv("BARNABAS_AS_NODE")
	f.string(&e.bootstrap, "bootstrap-server", 0, "HOST:PORT,...", "addresses of brokers to connect to first")
	f.string(&e.commandConfig, "command-config", 0, "FILE", "client properties file")
	f.bool(&f.version, "version", 0, "show the version")
	return f
}

// parseTool reads a tool's command line, which may have flags only.
func (e *env) parseTool(f *toolFlags, args []string) error {
	positional, err := f.parse(args)
	if errors.Is(err, errHelp) {
		fmt.Fprintln(e.stdout, "Options:")
		for i := range f.flags {
			fmt.Fprintf(e.stdout, "  --%-38s %s\n", f.flags[i].name+" "+f.flags[i].value, f.flags[i].usage)
		}
		return errHelp
	}
	if err == nil && len(positional) > 0 {
		err = fmt.Errorf("%q is not an option", positional[0])
	}
	if err != nil {
		return &usageError{message: err.Error()}
	}
	if f.version {
		fmt.Fprintln(e.stdout, "barnabas")
		return errHelp
	}
	if e.bootstrap == "" && !f.bootstrapLater {
		return &usageError{message: "Missing required argument \"[bootstrap-server]\""}
	}
	return nil
}

// checkExclusive returns an error, in Kafka's words, if the named option is given together with any of the other listed options.
func (f *toolFlags) checkExclusive(name string, others ...string) error {
	for _, other := range others {
		if f.long(name).given && f.long(other).given {
			return &usageError{message: fmt.Sprintf(`Option "[%s]" can't be used with option "[%s]"`, other, name)}
		}
	}
	return nil
}

// nameFilter returns a matcher for topic names in the syntax of Kafka's tools: a regular expression in which commas separate
// alternatives.
func nameFilter(pattern string) (func(string) bool, error) {
	if pattern == "" {
		return func(string) bool { return true }, nil
	}
	cleaned := strings.Trim(strings.NewReplacer(",", "|", " ", "").Replace(pattern), `"'`)
	re, err := regexp.Compile("^(?:" + cleaned + ")$")
	if err != nil {
		return nil, &usageError{message: fmt.Sprintf("%s is an invalid regex.", pattern)}
	}
	return re.MatchString, nil
}

// brokerMessage returns the broker's message about a refused request.
func brokerMessage(code int16, message *string) string {
	if message != nil && *message != "" {
		return *message
	}
	if e := kerr.TypedErrorForCode(code); e != nil {
		return e.Description
	}
	return fmt.Sprintf("error %d", code)
}
