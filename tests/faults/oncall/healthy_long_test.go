//go:build long

package oncall

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

var (
	duration = flag.Duration("d", time.Hour, "how long TestHealthyLoadRaisesNoIncident runs")
	services = flag.Int("services", 10, "how many services with ten clients each library has in that test; at least 3")
	unusual  = flag.Duration("unusual", 0, "how long TestUnusualApplicationsGetNoRow runs")
)

// In each round of five minutes, groups restart their members one after the other. A member comes back with the same client id.
// Every fourth round also restarts the brokers, the sinks and Kafka Streams, so that the brokers observe these for 20 minutes.
func TestHealthyLoadRaisesNoIncident(t *testing.T) {
	s := startScene(t, *services)
	w := &observer{scene: s, reported: map[string]bool{}}
	pipelines := s.startPipelines()
	s.startIrregularReaders()
	s.startUnusualApplications()
	connect := s.startConnect()
	groups, committed := []string{connect, s.startSpring()}, map[string]int64{}
	for _, v := range pipelines {
		if v.role == "count" {
			groups = append(groups, v.topic)
		}
	}
	for round, end := 0, time.Now().Add(*duration); time.Now().Before(end); round++ {
		next := time.Now().Add(5 * time.Minute)
		w.watch(30 * time.Second)
		if round%4 == 0 {
			w.restartBrokers()
			w.restartMembers(slices.Concat(s.services, pipelines))
		} else {
			w.restartMembers(s.services)
		}
		w.watch(time.Until(next))
		t.Logf("%d checks, %d restarts of members, offsets committed up to %d in all", w.checks, w.restarts, s.checkProgress(committed, groups...))
	}
	t.Log(s.run("group list"), s.run("group describe "+longJobs+" "+pipelines[0].topic))
}

const longJobs = healthy + "films"

// startPipelines starts long jobs. It also starts and returns sinks that commit every ten minutes, and applications of Kafka Streams.
func (s *scene) startPipelines() []service {
	java, python := s.libraries[0], s.libraries[1]
	s.must(s.CreateTopic(longJobs, 1, nil))
	s.run("config set group " + longJobs + " share.auto.offset.reset=earliest")
	s.run("produce " + longJobs + strings.Repeat(" film", 20))
	java.send("render", longJobs+"-1", longJobs, longJobs, "-")

	all := []service{
		{java, healthy + "archive", "sink", "classic"}, {python, healthy + "warehouse", "sink", "consumer"},
		{java, healthy + "totals", "count", "classic"}, {java, healthy + "trends", "count", "streams"},
	}
	for _, v := range all {
		s.must(s.CreateTopic(v.topic, 2, nil))
		v.send("produce", v.topic+"-writer", v.topic, "-", "-")
		for i := range v.members() {
			v.startMember(i)
		}
	}
	return all
}

// startIrregularReaders starts applications that pause, never commit or come and go on purpose, and an exporter that asks for
// the offsets of two of them.
func (s *scene) startIrregularReaders() {
	const topic = healthy + "prices-retry"
	python := s.libraries[1]
	s.must(s.CreateTopic(topic, 1, nil))
	python.send("produce", topic+"-writer", topic, "-", "-")
	for _, role := range []string{"delay", "cache", "job", "reload"} {
		python.send(role, healthy+role+"-1", topic, healthy+role, "classic")
	}
	for _, role := range []string{"delay", "job"} {
		python.send("export", healthy+"exporter-"+role, topic, healthy+role, "-")
	}
}

// TestUnusualApplicationsGetNoRow runs these applications of the hour alone, which needs no Java.
func TestUnusualApplicationsGetNoRow(t *testing.T) {
	if *unusual == 0 {
		t.Skip("TestHealthyLoadRaisesNoIncident has them too; -unusual runs them alone")
	}
	s := startBrokers(t, configure)
	s.startPython()
	s.startUnusualApplications()
	w := &observer{scene: s, reported: map[string]bool{}}
	w.watch(*unusual)
	t.Log(s.run("group list"))
}

// startUnusualApplications starts healthy applications that a rule could take for broken ones. testdata/applications.py describes
// their roles.
func (s *scene) startUnusualApplications() {
	python := s.libraries[len(s.libraries)-1]
	shortRetention := map[string]*string{"retention.ms": new("300000"), "segment.ms": new("60000")}
	for _, a := range []struct {
		name, writer string
		readers      []string
		config       map[string]*string
	}{
		{"history", "backfill", []string{"consume"}, nil},
		{"ledger", "produce", []string{"database"}, shortRetention},
		{"scaled", "produce", []string{"scaled"}, nil},
		{"ticker", "produce", []string{"hosts"}, nil},
		{"standby", "produce", []string{"consume", "consume", "consume"}, nil},
		{"quarterly", "backfill", []string{"quarterly"}, nil},
		{"calls", "call", []string{"probe"}, nil},
		{"aborted", "abort", []string{"consume"}, nil},
		{"renders", "rare", []string{"long"}, nil},
		{"purged", "produce", []string{"purge"}, nil},
	} {
		topic := healthy + a.name
		s.must(s.CreateTopic(topic, 1, a.config))
		python.send(a.writer, topic+"-writer", topic, topic, "-")
		for i, role := range a.readers {
			python.send(role, fmt.Sprint(topic, "-reader-", i), topic, topic, "classic")
		}
	}
}

// startSpring starts an application whose retry topic has a backoff of 15 minutes. It returns the group of its main topic.
func (s *scene) startSpring() string {
	const name = healthy + "payments"
	classPath, err := peers.CacheFor(s.t).JavaSpring("4.4.0", "tests/faults/oncall/testdata/Retries.java")
	s.must(err)
	process := exec.CommandContext(s.t.Context(), "java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=off", "-cp", classPath, "Retries", strings.Join(s.Addresses(), ","))
	process.Stderr = s.t.Output()
	s.must(process.Start())
	s.t.Cleanup(func() { process.Wait() })
	testkit.Eventually(s.t, "a record in Spring's retry topic", func() bool {
		ends, _ := s.Admin.ListEndOffsets(s.t.Context(), name+"-retry")
		end, _ := ends.Lookup(name+"-retry", 0)
		return end.Offset > 0
	}, testkit.Within(5*time.Minute), testkit.Every(time.Second))
	return name
}

func (v service) members() int {
	if v.role == "count" {
		return 2
	}
	return membersOfService
}

// startConnect starts a worker whose sink writes a topic to a file, and whose source reads that file. It returns the sink's group.
func (s *scene) startConnect() string {
	dir, url := s.t.TempDir(), fmt.Sprint("http://127.0.0.1:", peers.HoldPort(s.t))
	const converter = "org.apache.kafka.connect.storage.StringConverter"
	worker, err := peers.CacheFor(s.t).StartConnectWorker(dir, map[string]string{
		"bootstrap.servers": strings.Join(s.Addresses(), ","), "listeners": url, "group.id": healthy + "connect", "plugin.discovery": "service_load",
		"key.converter": converter, "value.converter": converter,
		"config.storage.topic": "connect-configs", "offset.storage.topic": "connect-offsets", "status.storage.topic": "connect-status",
	})
	s.must(err)
	s.t.Cleanup(worker.Kill)
	file := filepath.Join(dir, "lines")
	s.must(os.WriteFile(file, nil, 0o600))
	s.must(s.CreateTopic(healthy+"lines", 1, nil))
	for name, config := range map[string]map[string]string{
		"export": {"connector.class": "FileStreamSink", "file": file, "topics": s.services[1].topic},
		"import": {"connector.class": "FileStreamSource", "file": file, "topic": healthy + "lines"},
	} {
		body, err := json.Marshal(config)
		s.must(err)
		testkit.Eventually(s.t, "the connector "+name, func() error {
			req, err := http.NewRequestWithContext(s.t.Context(), http.MethodPut, url+"/connectors/"+name+"/config", strings.NewReader(string(body)))
			s.must(err)
			req.Header.Set("Content-Type", "application/json")
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				return err
			}
			resp.Body.Close()
			if resp.StatusCode >= 300 {
				return fmt.Errorf("status %s", resp.Status)
			}
			return nil
		}, testkit.Within(10*time.Minute), testkit.Every(2*time.Second))
	}
	return "connect-export"
}

// observer fails the test at once for each incident, and goes on.
type observer struct {
	*scene
	checks, restarts int
	reported         map[string]bool // the lines that have been judged
	isRestarting     bool            // the cluster has problems then, but still no notices
}

func (w *observer) watch(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); w.checks++ {
		time.Sleep(10 * time.Second)
		// The exit code only repeats the problems.
		out, _ := exec.CommandContext(w.t.Context(), w.Program, "cluster", "status", "-o", "json", "-b", strings.Join(w.Addresses(), ",")).Output()
		var now status
		if err := json.Unmarshal(out, &now); err != nil {
			w.t.Errorf("cluster status: %v\n%s", err, out)
		}
		for _, line := range now.Notices {
			w.judge(line, true)
		}
		for _, line := range now.Problems {
			w.judge(line, false)
		}
		for _, line := range w.loggedIncidents() {
			w.judge(line, slices.ContainsFunc(incident.Table(), func(r incident.Row) bool {
				return incident.Incident{Kind: r.Kind}.IsNotice() && strings.Contains(line, " kind="+string(r.Kind)+" ")
			}))
		}
	}
}

func (w *observer) judge(line string, isNotice bool) {
	isExpected := (w.isRestarting && !isNotice) || strings.Contains(line, "% full") // the disk of this machine
	if !isExpected && !w.reported[line] {
		w.t.Errorf("a false alarm at %s: %s", time.Now().Format(time.TimeOnly), line)
	}
	w.reported[line] = true
}

func (w *observer) restartBrokers() {
	w.isRestarting = true
	for _, n := range w.Nodes() {
		w.t.Logf("restarting broker %d", n.ID)
		w.must(w.StopNodes(n))
		w.watch(10 * time.Second)
		w.must(w.StartNodes(n))
		w.must(w.WaitForReplicas())
		w.watch(10 * time.Second)
	}
	w.isRestarting = false
	// A problem of the restart that stays is reported.
	clear(w.reported)
	for _, line := range w.loggedIncidents() {
		w.reported[line] = true
	}
}

func (w *observer) restartMembers(services []service) {
	for i := range membersOfService {
		services = slices.DeleteFunc(slices.Clone(services), func(v service) bool { return i >= v.members() })
		for _, v := range services {
			v.send("stop", v.member(i))
		}
		w.watch(10 * time.Second)
		for _, v := range services {
			v.startMember(i)
			w.restarts++
		}
		w.watch(20 * time.Second)
	}
}

// checkProgress fails the test unless each consumer group is beyond its sum of offsets in committed. It updates these sums, and
// returns their total.
func (s *scene) checkProgress(committed map[string]int64, moreGroups ...string) (total int64) {
	groups := slices.Clone(moreGroups)
	for _, v := range s.services {
		if v.role == "consume" {
			groups = append(groups, v.topic)
		}
	}
	for _, group := range groups {
		offsets, err := s.Admin.FetchOffsets(s.t.Context(), group)
		s.must(err)
		var sum int64
		for _, o := range offsets.Sorted() {
			sum += o.At
		}
		if sum <= committed[group] {
			s.t.Errorf("group %s has made no progress", group)
		}
		committed[group] = sum
		total += sum
	}
	return total
}
