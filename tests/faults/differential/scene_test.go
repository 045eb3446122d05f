//go:build long

package differential

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/faults/internal/offsets"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
	"github.com/barnabas-broker/barnabas/tests/internal/writer"
)

const (
	inputTopic      = "input" // all readers share it
	committedOffset = 5       // of each group, before its application starts
	// lateStart is when the last applications start. The session of a silent broker has ended then.
	lateStart = 13 * time.Second
	// resumeTime is how long after the repair an application may take.
	resumeTime = 90 * time.Second
)

// The moments at which applications start.
const (
	before = "before"
	early  = "early" // right after the fault
	late   = "late"
)

func (sit situation) clients() []*peers.Peer {
	names := []string{"java-4.4.0", "librdkafka", "franz-go", "sarama", "kafka-go", "kafka-python-3.0", "aiokafka", "kafkajs"}
	if sit.isOnZooKeeper() {
		names = names[:4]
	}
	if sit.hasMissingTopics {
		names = names[:3]
	}
	return slices.DeleteFunc(append(peers.All(), peers.LeaderReaders()...), func(p *peers.Peer) bool { return !slices.Contains(names, p.Name) })
}

func (sit situation) kindsOf(client *peers.Peer) []string {
	if sit.hasMissingTopics {
		return []string{"stray"}
	}
	if client.Name == "kafkajs" || client.Name == "kafka-go" { // their consumers use committed offsets only as members
		return []string{"write", "subscribe", "scan"}
	}
	return []string{"write", "subscribe", "assign", "scan"}
}

// application is one cell. Its name is that of its group, or of the topic that it writes.
type application struct {
	start        func(kind, name, topic string) error
	kind, moment string

	endAtStart    int64 // what had been acknowledged in the input
	numbers       []int64
	lastEvent     time.Time
	lastOK        time.Time
	err           string
	waited        time.Duration
	pauseFrom     time.Time // the latest of its start, the fault and lastOK
	paused        time.Duration
	pausedInFault time.Duration
	ending        string // the event that has ended it, or ""
}

func (a *application) writes() bool { return a.kind == "write" || a.kind == "stray" }

// scene is a situation that runs. The leader leads all partitions, and coordinates all groups.
type scene struct {
	*testing.T
	c                            *cluster.Cluster
	leader, follower, controller *cluster.Node
	brokers                      []*cluster.Node // the leader, the follower and the third
	server                       cluster.Server  // on ZooKeeper, it has the sessions of all brokers until the fault
	inputEnd                     atomic.Int64

	mu           sync.Mutex
	applications map[string]*application
}

func (s *scene) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// play returns the outcome of each application. If only is not empty, it names those that run.
func (sit situation) play(t *testing.T, options cluster.Options, only []string) map[string]outcome {
	options.Dir = workdir.New(t)
	options.Config = map[string]string{"min.insync.replicas": "2", "offsets.topic.num.partitions": "1", "offsets.topic.replication.factor": "3",
		"auto.create.topics.enable": "false"}
	maps.Copy(options.Config, sit.settings)
	options.Configure = func(n *cluster.Node, o *peers.BrokerOptions) error {
		o.Config["broker.rack"], o.Env = fmt.Sprint("zone", n.ID), sit.env
		return nil
	}
	s := &scene{T: t, applications: map[string]*application{}}
	if sit.isOnZooKeeper() {
		s.startOnZooKeeper(sit, options)
		s.addAdministrators(only)
	} else {
		s.c = cluster.Start(t, options)
	}
	s.prepare(sit, only)
	s.start(before)
	s.awaitStart()

	repair, err := sit.inject(s)
	s.must(err)
	s.c.Logf("the fault has begun; broker %d leads, and node %d is the controller", s.leader.ID, s.controller.ID)
	s.start(early)
	time.Sleep(lateStart)
	s.start(late)
	time.Sleep(sit.length - lateStart)
	s.notePauses()
	s.must(repair())
	s.c.Logf("the fault has ended")

	s.must(s.c.WaitForReplicas())
	return s.judge()
}

func (s *scene) prepare(sit situation, only []string) {
	var err error
	s.controller, err = s.c.Controller()
	s.must(err)
	others := slices.DeleteFunc(slices.Clone(s.c.Nodes()), func(n *cluster.Node) bool { return n == s.controller })
	s.leader, s.follower = others[0], others[1]
	s.brokers = append(others, s.controller)[:3]
	if s.c.Config["replica.selector.class"] != "" && !s.leader.Kind.IsApache() {
		s.must(s.c.Command(s.Context(), "config", "set", "cluster", fmt.Sprint("barnabas.client.racks=0.0.0.0/0=zone", s.follower.ID)))
	}
	replicas := s.brokers
	creator := s.leader
	if s.c.ZooKeeper { // there, the other brokers reject CreateTopics
		creator = s.controller
	}
	s.must(creator.CreateTopic("__consumer_offsets", replicas))
	s.must(creator.CreateTopic(inputTopic, replicas))
	s.feedInput()
	for _, client := range sit.clients() {
		s.openHost(client, sit.kindsOf(client), only)
	}
	conn, err := peers.Dial(s.leader.Addr, "setup")
	s.must(err)
	defer conn.Close()
	for name, a := range s.applications {
		switch a.kind {
		case "write", "stray":
			s.must(creator.CreateTopic(name, replicas))
		case "subscribe", "assign":
			s.must(s.c.WaitFor("a commit", func(context.Context) error {
				return offsets.Commit(conn, name, protocol.TopicPartition{Topic: inputTopic}, committedOffset)
			}))
		}
	}
	testkit.Eventually(s, "a backlog", func() bool { return s.inputEnd.Load() > 2*committedOffset })
}

// feedInput writes with acks=all until the test ends. It finds a new leader sooner than the applications.
func (s *scene) feedInput() {
	client, err := kgo.NewClient(kgo.SeedBrokers(s.c.Addresses()...), kgo.MetadataMinAge(250*time.Millisecond), kgo.MetadataMaxAge(time.Second),
		kgo.ProduceRequestTimeout(time.Second), kgo.RequestTimeoutOverhead(2*time.Second), kgo.AlwaysRetryEOF(), kgo.ProducerBatchCompression(kgo.NoCompression()))
	s.must(err)
	s.Cleanup(client.Close)
	go func() {
		for pace.Sleep(s.Context(), 700*time.Millisecond) == nil {
			client.Produce(s.Context(), &kgo.Record{Topic: inputTopic, Value: []byte("order")}, func(r *kgo.Record, err error) {
				if err == nil {
					s.inputEnd.Store(r.Offset + 1)
				}
			})
		}
	}()
}

func (s *scene) openHost(client *peers.Peer, kinds, only []string) {
	if len(only) > 0 && !slices.ContainsFunc(only, func(name string) bool { return strings.HasPrefix(name, client.Name+".") }) {
		return
	}
	bootstrap := strings.Join([]string{s.leader.Addr, s.follower.Addr, s.brokers[2].Addr}, ",")
	opened, err := client.Open(peers.CacheFor(s), bootstrap, filepath.Join(s.c.Dir, client.Name+".log"))
	s.must(err)
	host := opened.(peers.ApplicationHost)
	s.Cleanup(host.Kill)
	for _, kind := range kinds {
		for _, moment := range []string{before, early, late} {
			name := client.Name + "." + kind + "." + moment
			meetsFault := kind != "scan" || moment != before
			if meetsFault && (len(only) == 0 || slices.Contains(only, name)) {
				s.applications[name] = &application{start: host.Start, kind: kind, moment: moment}
			}
		}
	}
	go host.ReadEvents(s.note)
}

func (s *scene) start(moment string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, a := range s.applications {
		if a.moment != moment {
			continue
		}
		topic := inputTopic
		if a.writes() {
			topic = name
		}
		a.endAtStart, a.lastEvent = s.inputEnd.Load(), time.Now()
		a.pauseFrom = a.lastEvent
		if err := a.start(a.kind, name, topic); err != nil {
			a.err, a.ending = "the process has ended", "fatal"
		}
	}
}

func (s *scene) note(name, event, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.applications[name]
	if a == nil {
		s.c.Logf("no application has the event %q %q %q", name, event, text)
		return
	}
	if a.ending != "" {
		return
	}
	if event == "ok" {
		number, _ := strconv.ParseInt(text, 10, 64)
		a.numbers, a.lastOK = append(a.numbers, number), time.Now()
		a.paused = max(a.paused, time.Since(a.pauseFrom))
		a.pauseFrom = a.lastOK
	} else if event != "end" && a.err == "" {
		a.err, a.waited = text, time.Since(a.lastEvent)
	}
	if event == "end" || event == "fatal" {
		a.ending = event
	}
	a.lastEvent = time.Now()
}

// notePauses is called at the end of the fault. A pause that has not ended by then counts too.
func (s *scene) notePauses() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.applications {
		a.pausedInFault = a.paused
		if a.ending == "" {
			a.pausedInFault = max(a.paused, time.Since(a.pauseFrom))
		}
	}
}

// isBehind reports whether an application runs, and has got nothing since a time.
func (a *application) isBehind(since time.Time) bool {
	return !a.lastEvent.IsZero() && a.ending == "" && (a.kind == "scan" || a.lastOK.Before(since))
}

// awaitProgress waits until each application that runs has got a record or an acknowledgement.
func (s *scene) awaitProgress() error {
	since := time.Now()
	return testkit.Poll(s.Context(), "the applications", func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		for name, a := range s.applications {
			if a.isBehind(since) && (a.err == "" || time.Since(since) < resumeTime/6) { // after an error, few resume
				return errors.New(name + " gets nothing")
			}
		}
		return nil
	}, testkit.Within(resumeTime), testkit.Every(time.Second))
}

// awaitStart waits until the first applications work. Rarely one does not, on either broker, and it is then left out.
func (s *scene) awaitStart() {
	began, leftOut := time.Now(), 0
	_ = s.awaitProgress()
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, a := range s.applications {
		a.pauseFrom, a.paused = time.Now(), 0
		if a.err != "" || a.isBehind(began) {
			s.Logf("%s does not work without a fault: %s", name, a.err)
			delete(s.applications, name)
			leftOut++
		}
	}
	if leftOut > 1 {
		s.Fatal("several applications do not work")
	}
}

func (s *scene) judge() map[string]outcome {
	repaired := time.Now()
	_ = s.awaitProgress() // the outcomes say which are stalled
	s.mu.Lock()
	defer s.mu.Unlock()
	outcomes := map[string]outcome{}
	for name, a := range s.applications {
		var o outcome
		switch {
		case a.writes():
			o = judgeWrites(a.numbers, s.readNumbers(name))
		case administrators[a.kind].change != nil:
			o = s.judgeChanges(name, a)
		case a.kind != "scan":
			o = judgeReads(a.numbers, committedOffset, 0)
		case a.ending == "end":
			o = judgeReads(a.numbers, 0, a.endAtStart)
		}
		o.Error, o.Waited, o.IsStalled = a.err, a.waited.Round(time.Millisecond), a.isBehind(repaired)
		o.IsFatal = a.ending == "fatal"
		o.Paused, o.PausedInFault = a.paused.Round(time.Millisecond), a.pausedInFault.Round(time.Millisecond)
		outcomes[name] = o
	}
	return outcomes
}

// readNumbers returns what a topic has. A write with acks=all comes first, so that all earlier ones are committed.
func (s *scene) readNumbers(topic string) (numbers []int64) {
	var values []string
	attempt := 0
	s.must(s.c.WaitFor("the records of "+topic, func(context.Context) error {
		attempt++
		n := s.c.Nodes()[attempt%len(s.c.Nodes())]
		conn, err := peers.Dial(n.Addr, "audit")
		if err != nil {
			return err
		}
		defer conn.Close()
		if _, err := offsets.Append(conn, protocol.TopicPartition{Topic: topic}, -1, "audit"); err != nil {
			return err
		}
		values, err = writer.Read(n, topic, 0)
		return err
	}))
	for _, value := range values {
		if number, err := strconv.ParseInt(value, 10, 64); err == nil {
			numbers = append(numbers, number)
		}
	}
	return numbers
}
