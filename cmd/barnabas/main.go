// Command barnabas is a Kafka-wire-compatible broker and the tool to administer it.
//
//	barnabas                                    start with defaults
//	barnabas start [server.properties] [--override key=value]... [--import]
//	barnabas doctor [server.properties] [--override key=value]...
//	barnabas migrate plan|check ...
//	barnabas migrate plan|copy|cancel|verify|offsets server.properties
//	barnabas dev-cluster
//	barnabas test-broker [--as RELEASE] [--override key=value]...
//	barnabas debug bundle [server.properties]
//	barnabas version
//	barnabas topic|group|config|produce|consume|cluster|acl|user|token|cert ...
package main

import (
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/bundle"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/devcluster"
	"github.com/barnabas-broker/barnabas/internal/kafkatools/storage"
	"github.com/barnabas-broker/barnabas/internal/migrate"
	"github.com/barnabas-broker/barnabas/internal/testbroker"
)

// version is set by the linker. If it is not, versionString uses the module version from the build information.
var version string

func main() {
	args := os.Args[1:]
	if tool := cli.ToolName(os.Args[0]); tool != "" {
		args = append([]string{tool}, args...) // called as kafka-topics.sh and the like
	}
	os.Exit(run(args, os.Stdout, os.Stderr))
}

// run executes the command line args and returns the exit code. Unlike main, it does not exit the process.
func run(args []string, stdout, stderr io.Writer) int {
	command := "start"
	if len(args) > 0 && (!strings.HasPrefix(args[0], "-") || args[0] == "-h" || args[0] == "--help" || args[0] == "--version") {
		command, args = args[0], args[1:]
	}
	switch command {
	case "start":
		return start(args, stdout, stderr)
	case "kafka-server-start", "kafka-server-start.sh":
		return serverStart(args, stdout, stderr)
	case "kafka-storage", "kafka-storage.sh":
		return storage.Run(args, stdout, stderr)
	case "dev-cluster":
		return devcluster.Run(args, stdout, stderr)
	case "test-broker":
		return testbroker.Run(args, os.Stdin, stdout, stderr)
	case "migrate":
		return migrate.Run(args, stdout, stderr)
	case "doctor":
		return examine(args, stdout, stderr)
	case "debug":
		program, err := os.Executable()
		if err != nil {
			fmt.Fprintln(stderr, "barnabas debug:", err)
			return 1
		}
		return bundle.Run(args, program, stdout, stderr)
	case "version", "--version":
		fmt.Fprintln(stdout, "barnabas", versionString())
		return 0
	case "help", "-h", "--help":
		fmt.Fprint(stdout, usage, cli.Usage())
		return 0
	default:
		if cli.Has(command) {
			return cli.Run(append([]string{command}, args...), cli.Streams{Stdin: os.Stdin, Stdout: stdout, Stderr: stderr, Getenv: os.Getenv})
		}
		fmt.Fprintf(stderr, "barnabas: unknown command %q\n\n%s%s", command, usage, cli.Usage())
		return 2
	}
}

const usage = `Usage: barnabas COMMAND

  barnabas start               start a broker; this is also what barnabas without a command does
  barnabas doctor              check a broker's configuration before starting it, and show what clients need
  barnabas migrate             move a running cluster of Apache Kafka to Barnabas, broker by broker
  barnabas dev-cluster         run three brokers on this machine, to try a cluster
  barnabas test-broker         run a broker for the tests of an application, in any language
  barnabas debug bundle        collect diagnostic data in one file, for a bug report
  barnabas version             show the version
`

const startUsage = `Usage: barnabas start [server.properties] [flags]

Start a broker. Without a file it listens on port 9092 and stores its data in /var/lib/barnabas (root)
or ~/.local/share/barnabas. A server.properties of Apache Kafka works as it is. docs/config.md lists all keys.
Data directories of Apache Kafka in KRaft mode are converted only with --import; the exit code is 78 without it.

Flags:
` + configFlags + `  -h, --help                  show this help
`

// configFlags are the flags of start and doctor.
const configFlags = `      --override KEY=VALUE    set a configuration key; may be repeated; takes precedence over the file and --env
      --env                   take configuration keys from KAFKA_* variables, as Kafka's container images do:
                              KAFKA_LOG_RETENTION_HOURS=24 sets log.retention.hours
      --import                convert data directories of Apache Kafka, which cannot use them afterwards; has no
                              effect on those of Barnabas
`

func versionString() string {
	if version != "" {
		return version
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "(devel)"
}
