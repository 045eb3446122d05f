// Command barnabas is a Kafka-wire-compatible broker and the tool to administer it.
// docs/reference/cli.md lists its commands; packages cli, nodecmd and kafkatools implement them.
package main

import (
	"io"
	"os"
	"runtime/debug"

	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/kafkatools"
	"github.com/barnabas-broker/barnabas/internal/cli/nodecmd"
	"github.com/barnabas-broker/barnabas/internal/cli/strimzi"
)

// version is set by the linker. If it is not, versionString uses the module version from the build information.
var version string

func main() {
	if script := strimzi.Script(os.Args); script != "" {
		os.Exit(nodecmd.RunStrimziScript(script, versionString(), os.Stdout, os.Stderr))
	}
	args := os.Args[1:]
	if tool := kafkatools.ToolName(os.Args[0]); tool != "" {
		args = append([]string{tool}, args...) // called as kafka-topics.sh and the like
	}
	os.Exit(run(args, os.Stdout, os.Stderr))
}

// run executes the command line args and returns the exit code. Unlike main, it does not exit the process.
func run(args []string, stdout, stderr io.Writer) int {
	args = nodecmd.WithCommand(args)
	s := cli.Streams{Stdin: os.Stdin, Stdout: stdout, Stderr: stderr, Getenv: os.Getenv}
	return cli.Run(args, s, nodecmd.Commands(args, s, versionString())...)
}

func versionString() string {
	if version != "" {
		return version
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "(devel)"
}
