// Applyplan times a plan of `barnabas apply` beside Apache's `kafka-topics --describe` and `kafka-acls --list`, for the same
// cluster. It fails if the plan needs more than a third of the time of the two tools.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func main() {
	broker := flag.String("broker", string(peers.Barnabas), "the broker: barnabas or apache-4.4.0")
	topics := flag.Int("topics", 5000, "the number of topics; each has four ACLs")
	rounds := flag.Int("rounds", 5, "runs of each command; the median counts")
	flag.Parse()
	if err := run(peers.Kind(*broker), *topics, max(*rounds, 1)); err != nil {
		fmt.Fprintln(os.Stderr, "applyplan:", err)
		os.Exit(1)
	}
}

func declaration(topics int) []byte {
	var text strings.Builder
	text.WriteString("topics:\n")
	for i := range topics {
		fmt.Fprintf(&text, "  - name: team.topic%d\n    partitions: 1\n    replicas: 1\n    config:\n      retention.ms: 3d\n", i)
	}
	text.WriteString("acls:\n")
	for i := range topics {
		fmt.Fprintf(&text, "  - principal: User:writer%d\n    preset: producer\n    topics: [team.topic%[1]d]\n", i)
		fmt.Fprintf(&text, "  - principal: User:reader%d\n    operations: [Read, Describe]\n    topics: [team.topic%[1]d]\n", i)
	}
	return []byte(text.String())
}

func run(kind peers.Kind, topics, rounds int) error {
	dir, err := os.MkdirTemp("", "applyplan")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	file := filepath.Join(dir, "kafka.yaml")
	if err := os.WriteFile(file, declaration(topics), 0o600); err != nil {
		return err
	}
	cache, err := peers.OpenCache(os.Stderr)
	if err != nil {
		return err
	}
	program, err := cache.Barnabas()
	if err != nil {
		return err
	}
	libs, err := cache.Jars(peers.Apache44.Version())
	if err != nil {
		return err
	}
	classPath, err := cache.ToolClassPath(libs)
	if err != nil {
		return err
	}
	b, err := cache.StartBroker(kind, peers.BrokerOptions{Dir: filepath.Join(dir, "broker"), Config: map[string]string{
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}})
	if err != nil {
		return err
	}
	defer b.Close()
	plan := []string{program, "apply", "-f", file, "--prune", "--prefix", "team.", "--timeout", "5m", "--bootstrap-server", b.Addr}
	if _, err := timeOf(append(slices.Clone(plan), "--execute")); err != nil {
		return err
	}
	// The JVM has the options of kafka-run-class.sh that matter for its speed.
	tool := func(class, action string) []string {
		return []string{"java", "-Xmx256M", "-XX:+UseG1GC", "-cp", classPath, "org.apache.kafka.tools." + class, action, "--bootstrap-server", b.Addr}
	}
	commands := [][]string{plan, tool("TopicCommand", "--describe"), tool("AclCommand", "--list")}
	times := make([][]time.Duration, len(commands))
	for range rounds {
		for i, command := range commands {
			took, err := timeOf(command)
			if err != nil {
				return err
			}
			times[i] = append(times[i], took)
		}
	}
	median := func(i int) float64 { return slices.Sorted(slices.Values(times[i]))[rounds/2].Seconds() }
	share := median(0) / (median(1) + median(2))
	fmt.Printf("%s, %d topics, %d ACLs: plan %.2f s, kafka-topics %.2f s, kafka-acls %.2f s; the plan needs %.0f%%\n",
		kind, topics, 4*topics, median(0), median(1), median(2), 100*share)
	if share > 1.0/3 {
		return fmt.Errorf("the plan needs more than a third of the time of Apache's tools")
	}
	return nil
}

func timeOf(command []string) (time.Duration, error) {
	cmd := exec.Command(command[0], command[1:]...)
	var stderr strings.Builder
	cmd.Stdout, cmd.Stderr = io.Discard, &stderr
	began := time.Now()
	if err := cmd.Run(); err != nil {
		return 0, fmt.Errorf("%s: %w: %s", filepath.Base(command[0]), err, &stderr)
	}
	return time.Since(began), nil
}
