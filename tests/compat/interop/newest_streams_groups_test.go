//go:build long

package interop

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// Calls of kafka-streams-groups while the application of NewClient.java runs, and after it.
var (
	whileRunning = []string{
		"--list", "--list --state", "--list --state stable", "--list --state Empty",
		"--describe --group word-count-streams", "--describe --group word-count-streams --verbose", "--describe --all-groups --offsets",
		"--describe --group word-count-streams --state", "--describe --group word-count-streams --state --verbose",
		"--describe --group word-count-streams --members", "--describe --group word-count-streams --members --verbose",
		"--describe --group word-count-streams --topology", "--describe --group nobody",
		"--reset-offsets --group word-count-streams --all-input-topics --to-earliest --dry-run", "--delete --group word-count-streams",
		"--delete-offsets --group word-count-streams --input-topic words",
	}
	afterwards = []string{
		"--list --state", "--describe --group word-count-streams", "--describe --group word-count-streams --state", "--describe --group word-count-streams --members",
		"--reset-offsets --group word-count-streams --input-topic words:1 --shift-by -3 --dry-run",
		"--reset-offsets --group word-count-streams --input-topic words --to-offset 7 --export --dry-run",
		"--reset-offsets --group word-count-streams --input-topic nothing --to-earliest --execute",
		"--reset-offsets --group word-count-streams --all-input-topics --to-earliest --execute --delete-all-internal-topics",
		"--describe --group word-count-streams --offsets --verbose",
		"--delete-offsets --group word-count-streams --input-topic words:0", "--describe --group word-count-streams",
		"--delete --group nobody", "--delete --group word-count-streams --delete-all-internal-topics", "--list",
	}
)

// streamsGroups compares what kafka-streams-groups prints of a Streams application (KIP-1071).
func (s *comparison) streamsGroups() error {
	printed := map[peers.Kind][]string{}
	for _, kind := range both {
		b, err := s.start(kind, "streams-groups-"+string(kind), peers.BrokerOptions{})
		if err != nil {
			return err
		}
		printed[kind], err = s.callStreamsGroups(kind, b)
		b.Close()
		if err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
	}
	for i, call := range slices.Concat(whileRunning, afterwards) {
		theirs, ours := printed[peers.Apache44][i], printed[peers.Barnabas][i]
		if theirs != ours {
			s.t.Errorf("kafka-streams-groups %s\n--- Apache Kafka %s\n%s\n--- Barnabas\n%s", call, newestVersion, theirs, ours)
		}
	}
	return nil
}

func (s *comparison) callStreamsGroups(kind peers.Kind, b *peers.Broker) (printed []string, err error) {
	app, err := s.java("streams-groups-client-"+string(kind), "info", "application", b.Addr)
	if err != nil {
		return nil, err
	}
	if !app.out.Scan() {
		return nil, fmt.Errorf("the application has ended: see %s", app.logPath)
	}
	time.Sleep(time.Second) // it commits every 200 ms
	for _, call := range whileRunning {
		out, err := s.streamsGroupsTool(b.Addr, call)
		if err != nil {
			return nil, err
		}
		printed = append(printed, out)
	}
	app.in.Close()
	if _, err := app.rest(); err != nil {
		return nil, fmt.Errorf("the application: %w: see %s", err, app.logPath)
	}
	for _, call := range afterwards {
		out, err := s.streamsGroupsTool(b.Addr, call)
		if err != nil {
			return nil, err
		}
		printed = append(printed, out)
	}
	return printed, nil
}

// streamsGroupsTool returns what a call prints, without what differs from run to run.
func (s *comparison) streamsGroupsTool(address, call string) (string, error) {
	libs, err := s.cache.Jars(newestVersion)
	if err != nil {
		return "", err
	}
	classPath, err := s.cache.ToolClassPath(libs)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	args := slices.Concat(peers.ToolJVM,
		[]string{"-cp", classPath, "org.apache.kafka.tools.streams.StreamsGroupCommand", "--bootstrap-server", address}, strings.Fields(call))
	cmd := exec.CommandContext(ctx, "java", args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, _ := cmd.CombinedOutput() // the exit code is compared
	if ctx.Err() != nil {
		return "", fmt.Errorf("kafka-streams-groups %s takes too long", call)
	}
	return steady(string(out), address) + fmt.Sprintf("exit code %d", cmd.ProcessState.ExitCode()), nil
}

// varies are parts of lines that differ from run to run, and epochs: Apache Kafka counts the changes of a group,
// Barnabas its assignments.
var varies = []struct {
	what *regexp.Regexp
	with string
}{
	{regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}`), "ID"},
	{regexp.MustCompile(` [A-Za-z0-9_-]{22} (ID|streams) `), " MEMBER $1 "},
	{regexp.MustCompile(` (Stable|Empty) \d+ \d+ (\d+)$`), " $1 EPOCH EPOCH $2"},
	{regexp.MustCompile(` \d+ (\d+) MEMBER streams \d+ `), " EPOCH $1 MEMBER streams EPOCH "},
}

// steady removes what varies, and the width of columns.
func steady(out, address string) string {
	var b strings.Builder
	for line := range strings.Lines(strings.ReplaceAll(out, address, "ADDRESS")) {
		if strings.HasPrefix(line, "SLF4J") {
			continue
		}
		line = strings.Join(strings.Fields(line), " ")
		for _, v := range varies {
			line = v.what.ReplaceAllString(line, v.with)
		}
		b.WriteString(line + "\n")
	}
	return b.String()
}
