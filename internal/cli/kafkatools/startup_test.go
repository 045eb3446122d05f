package kafkatools_test

import (
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/cli/kafkatools"
)

// waitWatcher is the standard error of a tool. It calls onWait when the tool says that it waits.
type waitWatcher struct {
	io.Writer
	onWait func()
}

func (w waitWatcher) Write(b []byte) (int, error) {
	if strings.Contains(string(b), "waiting for the cluster") {
		w.onWait()
	}
	return w.Writer.Write(b)
}

// startProxy forwards connections as a container engine does: it accepts them even while the target does not listen.
func startProxy(t *testing.T, target string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	forward := func(to, from net.Conn) {
		io.Copy(to, from)
		to.Close()
	}
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", target)
			if err != nil {
				in.Close()
				continue
			}
			go forward(in, out)
			go forward(out, in)
		}
	}()
	return l.Addr().String()
}

func TestToolsWaitForABrokerThatIsStarting(t *testing.T) {
	b := brokertest.Start(t, "group.initial.rebalance.delay.ms=0", "super.users=User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	b.CreateTopics(brokertest.Topic{Name: "t", Partitions: 1, Records: []brokertest.Record{{Value: []byte("v")}}})
	lists := []string{"PLAINTEXT://127.0.0.1:1, PLAINTEXT://" + b.Address(), startProxy(t, b.Address())}
	b.Cause(brokertest.Event{Kind: brokertest.BrokerDown})
	var waiting, running sync.WaitGroup
	for _, command := range []string{
		"kafka-acls --list",
		"kafka-broker-api-versions",
		"kafka-configs --describe --topic t",
		"kafka-console-consumer --topic t --from-beginning --max-messages 1",
		"kafka-console-producer --topic t",
		"kafka-consumer-groups --list",
		"kafka-consumer-perf-test --topic t --num-records 1 --timeout 60000",
		"kafka-features upgrade --feature share.version=1",
		"kafka-get-offsets --topic t",
		"kafka-log-dirs --describe",
		"kafka-producer-perf-test --topic t --num-records 1 --record-size 1 --throughput -1",
		"kafka-reassign-partitions --list",
		"kafka-topics --create --if-not-exists --topic orders",
	} {
		for _, list := range lists {
			waiting.Add(1)
			running.Go(func() {
				done := sync.OnceFunc(waiting.Done)
				defer done()
				words := append(strings.Fields(command), "--bootstrap-server", list)
				streams := session.Streams{Stdin: strings.NewReader("v\n"), Stdout: io.Discard, Stderr: waitWatcher{t.Output(), done},
					Getenv: func(string) string { return "" }}
				if kafkatools.Run(words[0], words[1:], streams) != 0 {
					t.Errorf("%v has failed", words)
				}
			})
		}
	}
	waiting.Wait()
	b.Cause(brokertest.Event{Kind: brokertest.BrokerUp})
	running.Wait()
}

func TestToolsGiveUpAtTheirOwnTimeouts(t *testing.T) {
	for _, command := range []string{
		"kafka-topics --list --command-config " + writeFile(t, "default.api.timeout.ms=300"),
		"kafka-consumer-groups --list --timeout 300",
		"kafka-console-consumer --topic t --timeout-ms 1",
		"kafka-console-producer --topic t --max-block-ms 1",
	} {
		words := strings.Fields(command + " --bootstrap-server 127.0.0.1:1")
		if r := runOurs(words[0], words[1:], ""); r.Code != 1 || !strings.HasPrefix(r.Stderr, "barnabas: cannot connect") {
			t.Errorf("%s: %+v", command, r)
		}
	}
}

func TestToolRejectsAMalformedAddress(t *testing.T) {
	r := runOurs("kafka-topics", []string{"--list", "--bootstrap-server", "kafka:9092/"}, "")
	if r.Code != 1 || !strings.Contains(r.Stderr, `"kafka:9092/" is not HOST:PORT`) {
		t.Errorf("%+v", r)
	}
}

func TestToolDoesNotWaitWithTheWrongProtocol(t *testing.T) {
	b := brokertest.Start(t)
	r := runOurs("kafka-topics", []string{"--list", "--bootstrap-server", b.Address(), "--command-config", writeFile(t, "security.protocol=SSL")}, "")
	if strings.Contains(r.Stderr, "waiting") || !strings.Contains(r.Stderr, "this client used security.protocol=SSL") {
		t.Errorf("%+v", r)
	}
}
