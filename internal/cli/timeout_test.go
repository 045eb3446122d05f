package cli_test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/cli/nodecmd"
	"github.com/spf13/cobra"
)

// If a broker accepts connections but does not respond, every command fails after --timeout, and
// not after the library's own ten seconds.
func TestBrokerThatSaysNothing(t *testing.T) {
	for _, command := range []string{"topic list", "group list", "produce t v", "consume t"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			var late atomic.Bool
			go func() {
				for {
					c, err := l.Accept()
					if err != nil {
						return
					}
					time.AfterFunc(8*time.Second, func() { late.Store(true); c.Close() })
				}
			}()
			var stdout, stderr bytes.Buffer
			args := append(strings.Fields(command), "-b", l.Addr().String(), "--timeout", "200ms")
			code := cli.Run(args, cli.Streams{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr, Getenv: func(string) string { return "" }})
			if code != 1 || late.Load() || !strings.Contains(stderr.String(), "no response from "+l.Addr().String()+" within 200ms") {
				t.Errorf("exit code %d, %s%s", code, stdout.String(), stderr.String())
			}
		})
	}
}

// timeoutArguments has the arguments of the commands that need some, or that have several ways to wait. $DIR is a directory,
// $BROKER the broker's address, and $NEW a new name for each run.
var timeoutArguments = map[string][]string{
	"topic create": {"$NEW"}, "topic alter": {"t -c retention.ms=30d"}, "topic delete": {"gone --execute"}, "topic offsets": {"t"},
	"topic undelete":       {"t"},
	"topic delete-records": {"t --before-offset 0 --execute"},
	"group describe":       {"g"}, "group offsets": {"g"}, "group reset-offsets": {"g --all-topics --to-earliest --execute"},
	"group delete": {"gone"}, "group delete-offsets": {"gone --topic t"},
	"config describe": {"topic t"}, "config set": {"topic t retention.ms=30d"}, "config delete": {"topic t segment.ms"},
	"config append": {"topic t cleanup.policy=delete"}, "config subtract": {"topic t cleanup.policy=compact"},
	"produce": {"p v", "p v --acks 1", "p v --timestamp 1000", "p --file $DIR/large"},
	"consume": {"t --from-beginning --exit", "t --from-beginning --exit -n 1 -g $NEW"},
	"copy":    {"t --to $BROKER", "t --to $SILENT"}, "backup": {"$DIR/$NEW t"}, "restore": {"$DIR/backup t --as $NEW --execute"},
	"schema list": {"", "--registry http://$SILENT"},
	"schema show": {"s"}, "schema check": {"s $DIR/s.avsc"}, "schema register": {"s $DIR/s.avsc"}, "schema delete": {"s"},
	"cluster can-restart": {"1"}, "cluster reassign": {"t -r 1 --execute"}, "cluster drain": {"1"}, "cluster remove": {"2"},
	"cluster move-logs": {"1 --from /a --to /b"}, "cluster producers": {"t"}, "top": {"-n 1"},
	"cluster quorum": {"", "--bootstrap-controller $SILENT"},
	"acl create":     {"--allow-principal User:a --operation Read --topic t"}, "acl delete": {"--principal User:b --force"},
	"acl explain": {"User:a Read topic:t"}, "acl lint": {"--admin $SILENT"},
	"user create": {"$NEW --password-stdin"}, "user password": {"u --password-stdin"}, "user expire-old-password": {"u"}, "user delete": {"u"},
	"user describe": {"u"},
	"quota set":     {"--user u producer_byte_rate=1000"}, "quota delete": {"--user u"}, "token renew": {"id"}, "token expire": {"id"},
	"mirror create": {"m t --from $SILENT"}, "mirror pause": {"m"}, "mirror resume": {"m"},
	"mirror promote": {"m"}, "mirror failover": {"m"}, "mirror undo": {"m"}, "mirror delete": {"m"},
	"mirror schemas": {"--from-registry http://$SILENT"}, "remote accept-loss": {"t"}, "topic accept-loss": {"t"},
	"apply": {"$DIR/topics.yaml --execute"}, "tenant add": {"$NEW. max.topics=1"},
	"migrate plan": {"", "$DIR/zookeeper"}, "migrate check": {"1"}, "migrate copy": {"$DIR/zookeeper"}, "migrate cancel": {"$DIR/zookeeper"},
	"migrate verify": {"$DIR/zookeeper"}, "migrate offsets": {"$DIR/zookeeper"}, "migrate leave": {"$DIR/zookeeper"},
	"topic list": {"", "--unused 1d", "-C $DIR/oauth --bootstrap-server $SASL"},
}

// timeoutCommandLines returns command lines for each command that has --timeout and uses the network.
func timeoutCommandLines() (lines []string) {
	offline := []string{"cert ", "profile ", "audit ", "key create", "user hash", "cluster plan", "cluster recover"}
	visitCommands(wholeTree(), func(cmd *cobra.Command) {
		name := strings.TrimPrefix(cmd.CommandPath(), "barnabas ")
		isOffline := slices.ContainsFunc(offline, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		if isOffline || cmd.HasSubCommands() || cmd.Flag("timeout") == nil {
			return
		}
		if timeoutArguments[name] == nil {
			lines = append(lines, name)
		}
		for _, arguments := range timeoutArguments[name] {
			lines = append(lines, name+" "+arguments)
		}
	})
	return lines
}

// runToEnd runs a command line, and fails the test if it hangs.
func runToEnd(t *testing.T, line string, stdin io.Reader) (code int, stderr string) {
	var errs bytes.Buffer
	args := strings.Fields(line)
	s := cli.Streams{Stdin: stdin, Stdout: io.Discard, Stderr: &errs, Getenv: func(string) string { return "" }}
	done := make(chan int, 1)
	go func() { done <- cli.Run(args, s, nodecmd.Commands(args, s, "test")...) }()
	select {
	case code := <-done:
		return code, errs.String()
	case <-time.After(30 * time.Second):
		t.Errorf("%s: does not end", line)
		return -1, ""
	}
}

// Each command runs again and again. The broker responds to none of its requests, then to the first one, and so on.
func TestTimeoutEndsEveryCommandAtEveryRequest(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, "num.partitions=1", "message.max.bytes=3000000", "super.users=User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=OAUTHBEARER", "barnabas.oauthbearer.unsecured.allowed=true",
		"listener.name.sasl_plaintext.oauthbearer."+bearerJAAS+";")
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	dir := t.TempDir()
	expand := strings.NewReplacer("$DIR", dir, "$BROKER", b.Address(), "$SASL", b.Address("SASL_PLAINTEXT"), "$SILENT", silent.Addr().String()).Replace
	for name, text := range map[string]string{
		"large": strings.Repeat("v", 1<<20), "s.avsc": `"string"`, "topics.yaml": "topics:\n  - name: declared\n    partitions: 1\n",
		"zookeeper": "broker.id=1\nlog.dirs=$DIR/data\nzookeeper.connect=$SILENT\nzookeeper.session.timeout.ms=600000\n",
		"oauth": "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=http://$SILENT\n" +
			"sasl.login.read.timeout.ms=600000\n" + bearerJAAS + " clientId=a clientSecret=b;",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(expand(text)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, line := range []string{"produce t v", "produce p v", "consume t --from-beginning -n 1 -g g", "backup $DIR/backup t"} {
		if code, stderr := runToEnd(t, expand(line+" -b $BROKER --timeout 30s"), strings.NewReader("")); code != 0 {
			t.Fatalf("%s: %s", line, stderr)
		}
	}
	var wg sync.WaitGroup
	running := make(chan struct{}, 24)
	for i, line := range timeoutCommandLines() {
		if !strings.Contains(line, "--bootstrap-") {
			line += " --bootstrap-server $BROKER"
		}
		if !strings.Contains(line, "zookeeper") {
			line += " -X client.id=$NEW"
		}
		wg.Go(func() {
			running <- struct{}{}
			defer func() { <-running }()
			for responses := range 30 {
				id := fmt.Sprintf("run-%d-%d", i, responses)
				if responses > 0 {
					b.AddRule(brokertest.Rule{ClientID: id, Count: responses, Delay: time.Nanosecond})
				}
				silence := b.AddRule(brokertest.Rule{ClientID: id, NoResponse: true})
				code, stderr := runToEnd(t, strings.ReplaceAll(expand(line), "$NEW", id)+" --timeout 200ms", strings.NewReader("a long enough password\n"))
				if code == session.ExitUsage {
					t.Errorf("%s: needs other timeoutArguments: %s", line, stderr)
				}
				wasSilenced := slices.ContainsFunc(b.Rules(), func(r brokertest.ActiveRule) bool { return r.ID == silence && r.Applied > 0 })
				b.RemoveRules(silence)
				// On a busy machine, the limit can pass before the command has reached the request without a response.
				wasSlow := strings.Contains(stderr, "--timeout waits longer") && !strings.Contains(line, "$SILENT") && !strings.Contains(line, "$SASL")
				if code < 0 || (!wasSilenced && !wasSlow) {
					return
				}
			}
		})
	}
	wg.Wait()
}

const bearerJAAS = "sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"

// A broker whose followers do not fetch responds with REQUEST_TIMED_OUT. The client library retries that without end.
func TestTimeoutEndsProducerWhoseInputStaysOpen(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.AddRule(brokertest.Rule{API: "Produce", Error: "REQUEST_TIMED_OUT", After: true})
	open, writer := io.Pipe()
	defer writer.Close()
	code, stderr := runToEnd(t, "produce t --timeout 1s -b "+b.Address(), io.MultiReader(strings.NewReader("v\n"), open))
	if code != session.ExitError || !strings.Contains(stderr, "cannot write to topic t") {
		t.Errorf("exit code %d, %s", code, stderr)
	}
}

func TestTimeoutEndsWritesWithoutResponse(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, "num.partitions=1")
	backup := filepath.Join(t.TempDir(), "backup")
	for _, line := range []string{"produce t v", "backup " + backup + " t"} {
		if code, stderr := runToEnd(t, line+" --timeout 30s -b "+b.Address(), nil); code != 0 {
			t.Fatalf("%s: %s", line, stderr)
		}
	}
	b.AddRule(brokertest.Rule{API: "Produce", NoResponse: true})
	for _, line := range []string{"produce t v", "restore " + backup + " t --as restored --execute"} {
		code, stderr := runToEnd(t, line+" --timeout 2s -b "+b.Address(), nil)
		t.Log(stderr)
		if code != session.ExitError {
			t.Errorf("%s: exit code %d", line, code)
		}
	}
}
