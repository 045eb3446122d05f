package kafkatools_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/cli/kafkatools"
	"github.com/barnabas-broker/barnabas/internal/cli/kafkatools/storage"
	"github.com/rogpeppe/go-internal/txtar"
	"github.com/twmb/franz-go/pkg/kgo"
)

// transcriptFile has commands, and what the tools of Apache Kafka print for them. Its head describes the format.
const transcriptFile = "testdata/transcript.txtar"

type result struct {
	Stdout, Stderr string
	Code           int
}

// runner runs one command, with our tools or with Apache Kafka's.
type runner func(tool string, args []string, stdin string) result

func runOurs(tool string, args []string, stdin string) result {
	var stdout, stderr strings.Builder
	var code int
	if tool == "kafka-storage" {
		code = storage.Run(args, &stdout, &stderr)
	} else {
		streams := session.Streams{Stdin: strings.NewReader(stdin), Stdout: &stdout, Stderr: &stderr, Getenv: func(string) string { return "" }}
		code = kafkatools.Run(tool, args, streams)
	}
	return result{Stdout: stdout.String(), Stderr: stderr.String(), Code: code}
}

func TestToolsPrintTheTranscript(t *testing.T) {
	replay(t, readTranscript(t), runOurs, t.Errorf)
}

func readTranscript(t *testing.T) *txtar.Archive {
	transcript, err := txtar.ParseFile(transcriptFile)
	if err != nil {
		t.Fatal(err)
	}
	return transcript
}

// transcriptStep matches a command with its mode and its output.
var transcriptStep = regexp.MustCompile(`(?m)^([$~?]) (.*)\n((?:[|!].*\n)*)`)

// replay runs the commands against a new broker, reports each difference, and returns the transcript with the new outputs.
func replay(t *testing.T, transcript *txtar.Archive, run runner, report func(string, ...any)) string {
	b := startTranscriptBroker(t)
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../testdata/dump-log")); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	files := map[string]string{}
	for _, f := range transcript.Files {
		files[f.Name] = strings.ReplaceAll(string(f.Data), "$PWD", dir)
		if err := os.WriteFile(f.Name, []byte(files[f.Name]), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return transcriptStep.ReplaceAllStringFunc(string(transcript.Comment), func(step string) string {
		parts := transcriptStep.FindStringSubmatch(step)
		mode, command, want := parts[1], parts[2], parts[3]
		line, input, _ := strings.Cut(command, " < ")
		words := strings.Fields(strings.ReplaceAll(line, "SERDE.", "org.apache.kafka.common.serialization."))
		switch words[0] {
		case "kafka-storage", "kafka-dump-log":
		case "kafka-features": // the options behind its action belong to that action
			words = slices.Insert(words, 1, "--bootstrap-server", b.Address())
		default:
			words = append(words, "--bootstrap-server", b.Address())
		}
		r := run(words[0], words[1:], files[input])
		got := formatResult(r, mode)
		if got != want {
			report("%s\ngot\n%swant\n%s%.300s", command, got, want, r.Stderr)
		}
		return mode + " " + command + "\n" + got
	})
}

// variableText matches what differs between two runs, behind a prefix that stays: ports, ids and directories.
var variableText = regexp.MustCompile(`(127\.0\.0\.1:)\d+|(member-)[0-9a-f-]{36}|(TopicId: |directory\.id=|^modern .*? )[\w+/-]{22}=*|("|\s)/[a-zA-Z][^"\s]*`)

func formatResult(r result, mode string) string {
	if r.Code != 0 {
		return fmt.Sprintf("! exit code %d\n", r.Code)
	}
	if mode == "?" {
		return ""
	}
	var lines []string
	for line := range strings.Lines(r.Stdout) {
		lines = append(lines, strings.TrimRight("| "+variableText.ReplaceAllString(line, "$1$2$3$4…"), " \n")+"\n")
	}
	if mode == "~" {
		slices.Sort(lines)
	}
	return strings.Join(lines, "")
}

// startTranscriptBroker starts a broker with records, and with a member in each of the groups classic, modern and workers.
func startTranscriptBroker(t *testing.T) *brokertest.Broker {
	b := brokertest.Start(t, "group.initial.rebalance.delay.ms=0", "log.retention.ms=-1", "super.users=User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	b.CreateTopics(
		brokertest.Topic{Name: "orders", Partitions: 1, Records: []brokertest.Record{
			{Key: []byte("k"), Value: []byte("first"), Timestamp: time.UnixMilli(1000), Headers: map[string]string{"a": "1", "b": ""}},
			{Key: []byte{}, Value: []byte("second"), Timestamp: time.UnixMilli(3000)},
			{Timestamp: time.UnixMilli(2000)},
		}},
		brokertest.Topic{Name: "numbers", Partitions: 1, Records: []brokertest.Record{
			{Key: []byte("\xff\xff\xff\xfe"), Value: []byte("\x40\x04\x00\x00\x00\x00\x00\x00"), Headers: map[string]string{"h": "\xff\x00"}},
			{Value: []byte("odd")},
			{Value: []byte("\x00\x00\x00\x00\x00\x00\x00\x07")},
			{},
		}},
		brokertest.Topic{Name: "wide", Partitions: 4})
	for group, option := range map[string]kgo.Opt{
		"classic": kgo.InstanceID("member"), "modern": kgo.ServerSideBalancer(), "workers": kgo.GroupProtocol("connect"),
	} {
		cl, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(), option)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cl.Close)
		if err := cl.CommitRecords(t.Context(), cl.PollRecords(t.Context(), 1).Records()...); err != nil {
			t.Fatal(err)
		}
	}
	return b
}
