//go:build long

package moves

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// occasion says why an application starts or stops. The guides have other steps for each.
type occasion int

const (
	atFirstSite occasion = iota
	byPromotion
	byFailover
)

// application turns each number that it is fed into a result.
type application interface {
	// prepare creates its topics and settings at the first site.
	prepare(first *site)
	start(at *site, why occasion)
	stop(at *site, why occasion)
	// noteSwitch keeps what the first site has written outside Kafka so far. That outlives the site.
	noteSwitch(first *site, why occasion)
	feed(at *site, numbers []int) error
	inputs(at *site) ([]int, error)
	// results returns what must have all inputs, by its name.
	results(at *site) (map[string]tally, error)
	common() *job
}

// tally has the numbers that have a result, and counts the results.
type tally struct {
	has   map[int]bool
	count int
}

func tallyOf(numbers []int) tally {
	t := tally{has: map[int]bool{}, count: len(numbers)}
	for _, n := range numbers {
		t.has[n] = true
	}
	return t
}

func (t tally) repeats() int { return t.count - len(t.has) }

func (t tally) lacking(inputs []int) (numbers []int) {
	for _, n := range inputs {
		if !t.has[n] {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

var applicationNames = []string{"streams", "streams-protocol", "connect", "share", "flink", "debezium", "spark"}

// chosenApplications installs and compiles what the applications of the flag need. It starts nothing, and only keeps t.
func chosenApplications(t *testing.T, cache *peers.Cache) (all []application, err error) {
	names := strings.Split(*chosen, ",")
	if *chosen == "all" {
		names = applicationNames
	}
	for _, name := range names {
		a, err := newApplication(t, cache, name)
		if err != nil {
			return nil, err
		}
		all = append(all, a)
	}
	return all, nil
}

func newApplication(t *testing.T, cache *peers.Cache, name string) (a application, err error) {
	const sources = "tests/compat/mirror/moves/java/"
	j := &job{t: t, name: name, group: "orders-" + name, input: "orders." + name + ".in", output: "orders." + name + ".out",
		jvms: map[*site]*jvm{}}
	version := peers.Apache44.Version()
	switch name {
	case "streams", "streams-protocol":
		a, j.mainClass = &streams{j}, "Totals"
		j.classPath, err = cache.JavaStreams(version, sources+"Totals.java")
	case "connect":
		a, j.mainClass, j.group = &connect{job: j}, "ConnectWorker", "connect-sink"
		j.sharesInput = true
		j.classPath, err = cache.JavaConnect(sources + "ConnectWorker.java")
	case "share":
		a, j.mainClass = &share{j}, "ShareWorker"
		j.classPath, err = cache.JavaStreams(version, sources+"ShareWorker.java")
	case "flink":
		a, j.mainClass = &flink{job: j}, "FlinkJob"
		j.classPath, err = cache.JavaFlink(sources + "FlinkJob.java")
	case "debezium":
		a, j.mainClass, j.group = &debezium{job: j}, "ConnectWorker", ""
		j.output, j.sharesInput = debeziumPrefix+".public.numbers", true
		if err := tools.Install(t.Output(), "PostgreSQL", "curl"); err != nil {
			return nil, err
		}
		j.classPath, err = cache.JavaDebezium(sources + "ConnectWorker.java")
	case "spark":
		a, j.mainClass, j.group = &spark{job: j}, "SparkJob", ""
		j.jvmOptions = sparkJVM
		j.classPath, err = cache.JavaSpark(sources + "SparkJob.java")
	default:
		err = fmt.Errorf("%q is none of %v", name, applicationNames)
	}
	return a, err
}

// job is what the applications share: they read numbers from one topic, and write the same numbers to another.
type job struct {
	t                    *testing.T
	name                 string
	group                string // empty if it commits no offsets
	input, output        string
	sharesInput          bool // both sites read the same input, which is outside Kafka
	classPath, mainClass string
	jvmOptions           []string
	jvms                 map[*site]*jvm
}

func (j *job) common() *job { return j }

func (j *job) dirAt(s *site) string { return filepath.Join(s.dir, j.name) }

func (j *job) jvmAt(s *site) *jvm {
	if j.jvms[s] == nil {
		j.jvms[s] = startJVM(j.t, j.dirAt(s), j.classPath, slices.Concat(j.jvmOptions, []string{j.mainClass, j.input, j.output})...)
	}
	return j.jvms[s]
}

func (j *job) prepare(first *site) {
	first.run("barnabas topic create -p 3 " + j.input + " " + j.output)
}

func (j *job) stop(at *site, _ occasion) { j.jvmAt(at).stop() }

func (j *job) noteSwitch(*site, occasion) {}

func (j *job) feed(at *site, numbers []int) error { return at.writeNumbers(j.input, numbers) }

func (j *job) inputs(at *site) ([]int, error) { return at.readNumbers(j.input) }

func (j *job) results(at *site) (map[string]tally, error) {
	numbers, err := at.readNumbers(j.output)
	return map[string]tally{j.output: tallyOf(numbers)}, err
}

// streams is Totals.java with exactly-once, in a classic group or with the protocol of KIP-1071.
type streams struct{ *job }

func (s *streams) start(at *site, why occasion) {
	stateDir := filepath.Join(filepath.Dir(at.dir), s.name+"-state") // the application's disk goes with it
	switch why {
	case byPromotion:
		moveGuide.says(s.t, "Start it with the same `application.id`. Its state folders may stay.")
	case byFailover:
		siteGuide.says(s.t, "**Delete its state folders**")
		stateDir = filepath.Join(s.dirAt(at), "state")
		check(s.t, os.RemoveAll(stateDir))
	}
	protocol := "classic"
	if s.name == "streams-protocol" {
		protocol = "streams"
	}
	s.jvmAt(at).start(at.clientSettings(), map[string]string{
		"application.id":                  s.group,
		"group.protocol":                  protocol,
		"state.dir":                       stateDir,
		"processing.guarantee":            "exactly_once_v2",
		"commit.interval.ms":              "1000",
		"producer.transaction.timeout.ms": "120000",
		"repartition.purge.interval.ms":   "5000", // short breaks leave holes too
	})
}

// results goes by the last total of each digit.
func (s *streams) results(at *site) (map[string]tally, error) {
	records, err := at.readCommitted(s.output)
	if err != nil {
		return nil, err
	}
	last := map[int][]byte{}
	for _, r := range records {
		last[int(r.Key[0]-'0')] = r.Value
	}
	all := tallyOf(nil)
	for digit, total := range last {
		var count int
		var bits big.Int
		if _, err := fmt.Sscanf(string(total), "%d %x", &count, &bits); err != nil {
			return nil, err
		}
		all.count += count
		for i := range bits.BitLen() {
			if bits.Bit(i) == 1 {
				all.has[10*i+digit] = true
			}
		}
	}
	return map[string]tally{s.output: all}, nil
}

// share is ShareWorker.java.
type share struct{ *job }

func (s *share) prepare(first *site) {
	s.job.prepare(first)
	first.run("barnabas config set group " + s.group +
		" share.auto.offset.reset=earliest share.record.lock.duration.ms=60000")
}

func (s *share) start(at *site, why occasion) {
	if why != atFirstSite {
		moveGuide.says(s.t, "| consumers of share groups | Start them.")
		siteGuide.says(s.t, "share groups | The same as [in a planned migration]")
	}
	s.jvmAt(at).start(at.clientSettings(), map[string]string{"group.id": s.group})
}

// stop first lets the group finish its records, if the move is planned.
func (s *share) stop(at *site, why occasion) {
	if why == byPromotion {
		moveGuide.says(s.t, "Let share groups finish their records, and then stop them too.")
		testkit.Eventually(s.t, "the end of the share group's backlog",
			func() error { return s.checkNoLag(at) }, testkit.Within(*waitTimeout), testkit.Every(pollInterval))
	}
	s.job.stop(at, why)
}

func (s *share) checkNoLag(at *site) error {
	req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	req.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: s.group}}
	resp, err := req.RequestWith(s.t.Context(), at.client)
	if err != nil {
		return err
	}
	if len(resp.Groups) != 1 || len(resp.Groups[0].Topics) != 1 {
		return fmt.Errorf("the response is %+v", resp)
	}
	for _, p := range resp.Groups[0].Topics[0].Partitions {
		if p.ErrorCode != 0 || p.Lag != 0 {
			return fmt.Errorf("partition %d has the lag %d, and the error code %d", p.Partition, p.Lag, p.ErrorCode)
		}
	}
	return nil
}

// flink is FlinkJob.java.
type flink struct {
	*job
	restoreFrom string // the savepoint, or the last checkpoint before the disaster
}

func (f *flink) start(at *site, why occasion) {
	settings := map[string]string{
		"source.uid": "source", "sink.uid": "sink", "sink.naming": "INCREMENTING",
		"kafka.group.id":                       f.group,
		"kafka.transaction.timeout.ms":         "600000",
		"execution.checkpointing.interval":     "2 s",
		"execution.checkpointing.dir":          "file://" + filepath.Join(f.dirAt(at), "checkpoints"),
		"execution.checkpointing.num-retained": "10",
	}
	if why != atFirstSite {
		guideFor(why).says(f.t, "`execution.state-recovery.ignore-unclaimed-state=true`")
		settings["execution.state-recovery.ignore-unclaimed-state"] = "true"
		settings["execution.state-recovery.path"] = "file://" + f.restoreFrom
		guideFor(why).says(f.t, "the naming strategy POOLING")
		settings["sink.uid"], settings["sink.naming"] = "new-sink", "POOLING"
	}
	switch why {
	case byPromotion:
		moveGuide.says(f.t, "Give each Kafka sink a new `uid`")
	case byFailover:
		siteGuide.says(f.t, "Give each Kafka source and each Kafka sink a new `uid`")
		siteGuide.says(f.t, "OffsetsInitializer.committedOffsets(EARLIEST)")
		settings["source.uid"] = "new-source"
	}
	f.jvmAt(at).start(withPrefix("kafka.", at.clientSettings()), settings)
}

func (f *flink) stop(at *site, why occasion) {
	if why == byFailover {
		f.jvmAt(at).stop()
		return
	}
	moveGuide.says(f.t, "Flink's jobs with a savepoint")
	f.jvmAt(at).send("file://" + filepath.Join(f.dirAt(at), "savepoints"))
}

func (f *flink) noteSwitch(first *site, why occasion) {
	if why == byPromotion {
		f.restoreFrom = filepath.Dir(f.newest(filepath.Join(f.dirAt(first), "savepoints", "*", "_metadata")))
		return
	}
	// The running job will delete its last checkpoint, so this is a copy. A state as small as this is all in one file.
	data, err := os.ReadFile(f.newest(filepath.Join(f.dirAt(first), "checkpoints", "*", "chk-*", "_metadata")))
	check(f.t, err)
	f.restoreFrom = filepath.Join(f.dirAt(first), "last-checkpoint")
	check(f.t, os.MkdirAll(f.restoreFrom, 0o755))
	check(f.t, os.WriteFile(filepath.Join(f.restoreFrom, "_metadata"), data, 0o644))
}

func (f *flink) newest(pattern string) (newest string) {
	paths, err := filepath.Glob(pattern)
	check(f.t, err)
	var newestAt time.Time
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && info.ModTime().After(newestAt) {
			newest, newestAt = path, info.ModTime()
		}
	}
	if newest == "" {
		f.t.Fatal("no file matches", pattern)
	}
	return newest
}

// connect is ConnectWorker.java. A source connector copies the lines of a file to a topic exactly once, and a sink connector copies
// these to another file. Both sites read the same file. Each has a sink file of its own, and together they stand for one system
// outside Kafka.
type connect struct {
	*job
	sourceFile string
	sunkBefore []int // by the first site, up to the switch
}

const (
	workersGroup = "orders-workers"
	sinkFile     = "sink.txt" // in the working directory of a worker
)

func (c *connect) prepare(first *site) {
	c.sourceFile = filepath.Join(filepath.Dir(first.dir), "source.txt")
	first.run("barnabas topic create -p 3 " + c.output)
}

func (c *connect) start(at *site, why occasion) {
	if why != atFirstSite {
		moveGuide.says(c.t, "Start the workers with the same `group.id` and the same three topics")
		siteGuide.says(c.t, "| Kafka Connect | The same as in a planned migration.")
	}
	client := at.clientSettings()
	worker := map[string]string{
		"listeners":                         fmt.Sprint("http://127.0.0.1:", at.restPort),
		"group.id":                          workersGroup,
		"exactly.once.source.support":       "enabled",
		"consumer.isolation.level":          "read_committed",
		"key.converter":                     "org.apache.kafka.connect.storage.StringConverter",
		"value.converter":                   "org.apache.kafka.connect.storage.StringConverter",
		"config.storage.topic":              "_connect-configs",
		"offset.storage.topic":              "_connect-offsets",
		"status.storage.topic":              "_connect-status",
		"offset.storage.partitions":         "3",
		"status.storage.partitions":         "1",
		"offset.flush.interval.ms":          "1000",
		"offset.flush.timeout.ms":           "60000",
		"task.shutdown.graceful.timeout.ms": "120000",
		"session.timeout.ms":                "45000",
		"plugin.discovery":                  "service_load", // saves a scan of all jars
	}
	c.jvmAt(at).start(worker, client,
		withPrefix("producer.", client), withPrefix("consumer.", client), withPrefix("admin.", client))
	if why == atFirstSite {
		addConnector(c.jvmAt(at), at.restPort, "source", map[string]string{
			"connector.class": "FileStreamSource", "file": c.sourceFile, "topic": c.output, "exactly.once.support": "required",
		})
		addConnector(c.jvmAt(at), at.restPort, "sink", map[string]string{
			"connector.class": "FileStreamSink", "file": sinkFile, "topics": c.output,
		})
	}
}

func addConnector(worker *jvm, restPort int, name string, config map[string]string) {
	t := worker.t
	body, err := json.Marshal(config)
	check(t, err)
	testkit.Eventually(t, "the connector "+name, func() error {
		worker.checkRuns()
		url := fmt.Sprintf("http://127.0.0.1:%d/connectors/%s/config", restPort, name)
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, url, bytes.NewReader(body))
		check(t, err)
		req.Header.Set("Content-Type", "application/json")
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if resp.StatusCode >= http.StatusMultipleChoices {
			return fmt.Errorf("%s: %s", resp.Status, text)
		}
		return err
	}, testkit.Within(*waitTimeout), testkit.Every(pollInterval))
}

func (c *connect) stop(at *site, why occasion) {
	c.jvmAt(at).stop()
	if why == byFailover {
		check(c.t, os.RemoveAll(filepath.Join(c.dirAt(at), sinkFile))) // the next failover must not count these lines
	}
}

func (c *connect) noteSwitch(first *site, why occasion) {
	var err error
	c.sunkBefore, err = readLines(filepath.Join(c.dirAt(first), sinkFile))
	check(c.t, err)
	if why != byPromotion {
		return
	}
	// The workers' group has no offsets, so a broker deletes it some time after its last member. Its ACLs must still come along.
	testkit.Eventually(c.t, "the end of the workers' group", func() error {
		groups, err := kadm.NewClient(first.client).ListGroups(c.t.Context())
		if _, exists := groups[workersGroup]; exists {
			return errors.New("it is still listed")
		}
		return err
	}, testkit.Within(*waitTimeout), testkit.Every(pollInterval))
}

func (c *connect) feed(_ *site, numbers []int) error {
	var lines []byte
	for _, n := range numbers {
		lines = fmt.Appendln(lines, n)
	}
	return appendToFile(c.sourceFile, lines)
}

func appendToFile(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}

func (c *connect) inputs(*site) ([]int, error) { return readLines(c.sourceFile) }

func (c *connect) results(at *site) (map[string]tally, error) {
	results, err := c.job.results(at)
	if err != nil {
		return nil, err
	}
	sunk, err := readLines(filepath.Join(c.dirAt(at), sinkFile))
	if at.name == secondSite {
		sunk = append(sunk, c.sunkBefore...)
	}
	results[sinkFile] = tallyOf(sunk)
	return results, err
}

// readLines returns the numbers in the complete lines of a file. A file that does not exist has none.
func readLines(path string) (numbers []int, err error) {
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	for line := range strings.Lines(string(data)) {
		text, isComplete := strings.CutSuffix(line, "\n")
		if !isComplete {
			break
		}
		n, err := strconv.Atoi(text)
		if err != nil {
			return nil, err
		}
		numbers = append(numbers, n)
	}
	return numbers, nil
}
