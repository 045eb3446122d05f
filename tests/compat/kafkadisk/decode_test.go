//go:build long

package kafkadisk

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// decoders are the options of Apache's DumpLogSegments for the topics of coordinators, with the kinds of records
// that the load leaves there.
var decoders = []struct {
	topic, option string
	kinds         int
}{
	{"__consumer_offsets", "--offsets-decoder", 18},
	{"__transaction_state", "--transaction-log-decoder", 1},
	{"__share_group_state", "--share-group-state-decoder", 2},
}

// decode fills a broker with groups of all kinds and with transactions, and has Apache Kafka 4.4.0 decode what the
// coordinators have written.
func (r *runner) decode(t *testing.T) error {
	ctx := t.Context()
	dir := filepath.Join(r.dir, "coordinators")
	b, err := r.cache.StartBroker(peers.Barnabas, peers.BrokerOptions{Dir: dir, Config: map[string]string{"group.initial.rebalance.delay.ms": "0"}})
	if err != nil {
		return err
	}
	defer b.Close()
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	if err := loadCoordinators(ctx, b.Addr); err != nil {
		return fmt.Errorf("load: %w", err)
	}
	if err := b.Stop(waitTimeout); err != nil {
		return err
	}
	var wrong []error
	for _, d := range decoders {
		files, err := filepath.Glob(filepath.Join(dir, "data", d.topic+"-*", "*.log"))
		if err != nil {
			return err
		}
		out, err := r.decodeLogs(d.option, files)
		if err != nil {
			return err
		}
		records, kinds, undecoded := scanDecoded(out)
		if err := r.compareDecoded(out, d.option, files); err != nil {
			wrong = append(wrong, err)
		}
		t.Logf("%s: %d records of %d kinds, %d not decoded", d.topic, records, len(kinds), len(undecoded))
		if len(kinds) < d.kinds {
			wrong = append(wrong, fmt.Errorf("%s: only the kinds %v", d.topic, kinds))
		}
		wrong = append(wrong, undecoded[:min(len(undecoded), 5)]...)
	}
	return errors.Join(wrong...)
}

func (r *runner) decodeLogs(option string, files []string) ([]byte, error) {
	libs, err := r.cache.Jars("4.4.0")
	if err != nil {
		return nil, err
	}
	classPath, err := r.cache.ToolClassPath(libs)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("java", slices.Concat(peers.ToolJVM,
		[]string{"-cp", classPath, "org.apache.kafka.tools.DumpLogSegments", option, "--files", strings.Join(files, ",")})...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("DumpLogSegments %s: %w: %s", option, err, out[max(0, len(out)-2000):])
	}
	return out, nil
}

// compareDecoded holds our kafka-dump-log.sh to what Apache's printed.
func (r *runner) compareDecoded(apache []byte, option string, files []string) error {
	program, err := r.cache.Barnabas()
	if err != nil {
		return err
	}
	ours, err := exec.Command(program, "kafka-dump-log.sh", option, "--files", strings.Join(files, ",")).Output()
	if err != nil {
		return err
	}
	want := strings.Split(string(apache), "\n")
	want = slices.DeleteFunc(want, func(line string) bool { return strings.HasPrefix(line, "SLF4J") })
	for i, line := range strings.Split(string(ours), "\n") {
		if i >= len(want) || line != want[i] {
			return fmt.Errorf("kafka-dump-log.sh %s prints otherwise than Apache's in line %d: %s", option, i+1, line)
		}
	}
	return nil
}

// A record that was decoded has the type of its key, and its value has a version, or is null.
var (
	decodedKey   = regexp.MustCompile(` key: \{"type":"(\d+)","data":\{`)
	decodedValue = regexp.MustCompile(` payload: (\{"version":"\d+","data":\{|<DELETE>|null|NULL)`)
)

func scanDecoded(out []byte) (records int, kinds map[string]int, undecoded []error) {
	kinds = map[string]int{}
	lines := bufio.NewScanner(bytes.NewReader(out))
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		line := lines.Text()
		if !strings.HasPrefix(line, "| offset:") {
			if dumpComplaints.MatchString(line) {
				undecoded = append(undecoded, fmt.Errorf("%.300s", line))
			}
			continue
		}
		if strings.Contains(line, " endTxnMarker: ") {
			continue
		}
		records++
		key := decodedKey.FindStringSubmatch(line)
		if key == nil || !decodedValue.MatchString(line) {
			undecoded = append(undecoded, fmt.Errorf("%.600s", line))
			continue
		}
		kinds[key[1]]++
	}
	if err := lines.Err(); err != nil {
		undecoded = append(undecoded, err)
	}
	return records, kinds, undecoded
}

// loadCoordinators leaves records of every kind that coordinators write.
func loadCoordinators(ctx context.Context, addr string) error {
	admin, done, err := dial(addr)
	if err != nil {
		return err
	}
	defer done()
	for _, topic := range []string{"read", "written"} {
		if err := create(ctx, admin, topic, 3, nil); err != nil {
			return err
		}
	}
	if err := produce(ctx, addr, "read", "none", 3, 0, 300); err != nil {
		return err
	}
	for _, load := range []struct {
		name string
		run  func() error
	}{
		{"classic group", func() error {
			return readAndCommit(ctx, addr, "classic", kgo.ConsumeTopics("read"), kgo.InstanceID("static"))
		}},
		{"consumer group", func() error {
			return readAndCommit(ctx, addr, "consumer", kgo.ConsumeTopics("read"), kgo.ServerSideBalancer())
		}},
		{"consumer group with a pattern", func() error {
			return readAndCommit(ctx, addr, "pattern", kgo.ConsumeTopics("^re.*"), kgo.ConsumeRegex(), kgo.ServerSideBalancer())
		}},
		{"transactions", func() error { return runTransactions(ctx, addr) }},
		{"share group", func() error { return readShared(ctx, addr) }},
		{"streams group", func() error { return runStreams(ctx, addr) }},
	} {
		if err := load.run(); err != nil {
			return fmt.Errorf("%s: %w", load.name, err)
		}
	}
	deleted, err := admin.DeleteGroups(ctx, "copiers", "pattern")
	return errors.Join(err, deleted.Error())
}

func readAndCommit(ctx context.Context, addr, group string, opts ...kgo.Opt) error {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addr), kgo.ConsumerGroup(group),
		kgo.DisableAutoCommit(), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
	if err != nil {
		return err
	}
	defer client.Close()
	for read := 0; read < 300; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		read += fetches.NumRecords()
	}
	return client.CommitUncommittedOffsets(ctx)
}

// runTransactions commits one transaction with offsets and aborts one.
func runTransactions(ctx context.Context, addr string) error {
	s, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(addr), kgo.TransactionalID("copier"), kgo.ConsumerGroup("copiers"), kgo.ConsumeTopics("read"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	defer s.Close()
	for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		fetches := s.PollRecords(ctx, 100)
		if err := fetches.Err(); err != nil {
			return err
		}
		if err := s.Begin(); err != nil {
			return err
		}
		if err := s.ProduceSync(ctx, &kgo.Record{Topic: "written", Value: []byte("copy")}).FirstErr(); err != nil {
			return err
		}
		if committed, err := s.End(ctx, end); err != nil || committed != bool(end) {
			return fmt.Errorf("the end of a transaction: %v, %w", committed, err)
		}
	}
	return nil
}

func readShared(ctx context.Context, addr string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ShareGroup("sharers"), kgo.ConsumeTopics("written"))
	if err != nil {
		return err
	}
	defer client.Close()
	producer, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DefaultProduceTopic("written"))
	if err != nil {
		return err
	}
	defer producer.Close()
	for read := 0; read == 0; { // the group begins at the end of the topic
		if err := producer.ProduceSync(ctx, kgo.StringRecord("work")).FirstErr(); err != nil {
			return err
		}
		soon, cancel := context.WithTimeout(ctx, time.Second)
		fetches := client.PollFetches(soon)
		cancel()
		if err := ctx.Err(); err != nil {
			return err
		}
		read = fetches.NumRecords()
	}
	return client.FlushAcks(ctx)
}

// runStreams is the life of a member of a streams group.
func runStreams(ctx context.Context, addr string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(addr))
	if err != nil {
		return err
	}
	defer client.Close()
	brokers, err := kadm.NewClient(client).ListBrokers(ctx)
	if err != nil {
		return err
	}
	process := "process"
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Group, req.MemberID, req.ProcessID, req.RebalanceTimeoutMillis = "streams", "member", &process, 30_000
	req.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: "localhost", Port: 1}
	req.ClientTags = []kmsg.StreamsGroupHeartbeatRequestClientTag{{Key: "zone", Value: "a"}}
	req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
		{SubtopologyID: "0", SourceTopics: []string{"read"}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: "streams-changelog", ReplicationFactor: 1}}},
	}}
	req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	return testkit.Poll(ctx, "the tasks of the streams member", func() error {
		response, err := client.Broker(int(brokers[0].NodeID)).Request(ctx, req)
		if err != nil {
			return testkit.Permanent(err)
		}
		resp := response.(*kmsg.StreamsGroupHeartbeatResponse)
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return testkit.Permanent(err)
		}
		if len(resp.ActiveTasks) > 0 {
			return nil
		}
		req.MemberEpoch, req.Topology, req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = resp.MemberEpoch, nil, nil, nil, nil
		return errors.New("no active tasks")
	}, testkit.Within(waitTimeout), testkit.Every(100*time.Millisecond))
}
