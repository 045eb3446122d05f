//go:build long

package gray

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/faults/internal/offsets"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/writer"
)

const (
	registryPort    = 8081 // each node has an address of its own
	recordsPerRound = 10
)

var (
	payments = protocol.TopicPartition{Topic: "payments"} // is written with acks=all
	visits   = protocol.TopicPartition{Topic: "visits"}   // is written with acks=1
)

// replicatedState gives the internal topics three replicas, and turns the schema registry on.
var replicatedState = map[string]string{
	"offsets.topic.replication.factor": "3", "transaction.state.log.replication.factor": "3", "transaction.state.log.min.isr": "2",
	"barnabas.http.listeners": fmt.Sprint("HTTP://0.0.0.0:", registryPort),
}

// TestReplacedLeader checks what clients get from a broker that does not know of its successor, and from one that has none.
func TestReplacedLeader(t *testing.T) {
	tools.Need(t, "kcat")
	combined := cluster.Options{Config: replicatedState}
	dedicated := cluster.Options{Config: replicatedState, Controllers: 1}
	zooKeeper := cluster.Options{Config: replicatedState, ZooKeeper: true, Faults: true}
	behind := func(addRules func(*cluster.Node) error) func(*scene) {
		return func(s *scene) {
			l := s.startLeader()
			s.must(addRules(l.node))
			l.checkCutOff(func() { s.must(l.node.ClearFirewall()) })
		}
	}
	runCases(t, *cellsFlag, []testCase{
		{name: "paused", options: combined, run: pausedLeaderResumes},
		{name: "without-controllers", options: combined, run: behind((*cluster.Node).DropControllers)},
		{name: "names-successor", options: combined, run: cutOffLeaderNamesSuccessor},
		{name: "isolated", options: combined, run: behind((*cluster.Node).DropNodes)},
		{name: "isolated-coordinator", options: combined, run: isolatedCoordinatorSendsClientsAway},
		{name: "rejecting-firewall", options: combined, run: behind((*cluster.Node).RejectNodes)},
		{name: "lost-quorum", options: dedicated, run: func(s *scene) { s.startLeader().checkServiceAfter(s.c.ControllerNodes()[0].Kill) }},
		{name: "delayed-proof", options: dedicated, run: consumerWaitsForProof},
		{name: "zookeeper-paused", options: zooKeeper, run: pausedLeaderResumes},
		{name: "zookeeper-cut", options: zooKeeper, run: func(s *scene) {
			l := s.startLeader()
			l.checkCutOff(l.node.CutFromZooKeeper())
		}},
		{name: "zookeeper-lost", options: zooKeeper, run: func(s *scene) { s.startLeader().checkServiceAfter(s.c.KillZooKeeper) }},
	})
}

// firstLeader is the broker that at first leads payments, visits and the registry's topic, and coordinates a group.
type firstLeader struct {
	*scene
	node  *cluster.Node
	group string

	// What was acknowledged.
	end      int64 // of payments; also the group's offset
	schemaID int   // the newest
	hasVisit bool
}

func (s *scene) startLeader() *firstLeader {
	l := &firstLeader{scene: s}
	l.registerSchema(s.c.Nodes()[0])
	partitions, err := s.c.Nodes()[0].DescribeTopic(s.Context(), "_schemas")
	s.must(err)
	l.node = s.c.Nodes()[partitions[0].Leader-1]
	l.group = s.groupAt(l.node)
	for _, tp := range []protocol.TopicPartition{payments, visits} {
		s.must(s.activeBroker().CreateTopic(tp.Topic, append([]*cluster.Node{l.node}, s.brokersBut(l.node)...)))
	}
	l.advance(l.node)
	s.must(s.c.WaitForReplicas())
	return l
}

// activeBroker returns a broker that takes changes of the metadata.
func (s *scene) activeBroker() *cluster.Node {
	if s.c.ZooKeeper {
		return s.activeController()
	}
	return s.c.Nodes()[0]
}

// groupAt returns a group that this broker coordinates.
func (s *scene) groupAt(n *cluster.Node) (group string) {
	attempt := 0
	s.must(s.c.WaitFor(fmt.Sprint("a group at broker ", n.ID), func(ctx context.Context) error {
		attempt++
		group = fmt.Sprint("group-", attempt)
		if found := s.c.Admin.FindGroupCoordinators(ctx, group)[group]; found.Err != nil || found.NodeID != n.ID {
			return fmt.Errorf("the last one is %+v", found)
		}
		return nil
	}))
	return group
}

// connected calls send with a new connection to a broker.
func connected(n *cluster.Node, send func(*peers.Conn) error) error {
	conn, err := peers.Dial(n.Addr, "application")
	if err != nil {
		return err
	}
	defer conn.Close()
	return send(conn)
}

// atOneOf repeats a request until one of the brokers accepts it.
func (s *scene) atOneOf(brokers []*cluster.Node, what string, send func(*peers.Conn) error) {
	s.Helper()
	s.must(s.c.WaitFor(what, func(context.Context) (all error) {
		for _, n := range brokers {
			err := connected(n, send)
			if err == nil {
				return nil
			}
			all = errors.Join(all, err)
		}
		return all
	}))
}

// appendRound writes some records through these brokers, and returns the new end offset.
func (s *scene) appendRound(brokers []*cluster.Node, tp protocol.TopicPartition) (end int64) {
	for range recordsPerRound {
		s.atOneOf(brokers, "a write to "+tp.Topic, func(conn *peers.Conn) (err error) {
			end, err = offsets.Append(conn, tp, -1, "record")
			return err
		})
	}
	return end
}

// advance writes records, commits their end and registers a schema. It waits until these brokers lead.
func (l *firstLeader) advance(brokers ...*cluster.Node) {
	l.end = l.appendRound(brokers, payments)
	l.atOneOf(brokers, "a commit", func(conn *peers.Conn) error { return offsets.Commit(conn, l.group, payments, l.end) })
	l.registerSchema(brokers[0])
}

// callRegistry returns the status of the response, and the id in it.
func callRegistry(n *cluster.Node, method, path, body string) (status, id int, err error) {
	req, err := http.NewRequest(method, "http://"+n.Address(registryPort)+path, strings.NewReader(body))
	if err != nil {
		return 0, 0, err
	}
	req.Header.Set("Content-Type", "application/json")
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 2 * session} // without a proxy
	resp, err := client.Do(req)
	if err != nil {
		return 0, 0, err
	}
	defer resp.Body.Close()
	var result struct{ ID int }
	err = json.NewDecoder(resp.Body).Decode(&result)
	if resp.StatusCode != http.StatusOK {
		err = errors.New(resp.Status)
	}
	return resp.StatusCode, result.ID, err
}

func (l *firstLeader) registerSchema(at *cluster.Node) {
	schema := fmt.Sprintf(`{"type":"enum","name":"Round","symbols":["R%d"]}`, l.end)
	l.must(l.c.WaitFor("a new schema", func(context.Context) (err error) {
		_, l.schemaID, err = callRegistry(at, http.MethodPost, fmt.Sprintf("/subjects/round-%d/versions", l.end), fmt.Sprintf(`{"schema":%q}`, schema))
		return err
	}))
}

// questions are requests to the first leader, by name. Each fails the test at an outdated response, and returns any other error.
type questions map[string]func() error

// exactQuestions returns the questions whose responses must never be outdated.
func (l *firstLeader) exactQuestions() questions {
	all := questions{}
	for _, query := range slices.Concat(offsets.EndQueries(payments), offsets.CommittedQueries(l.group, payments)) {
		all[query.Name] = func() error {
			return connected(l.node, func(conn *peers.Conn) error {
				offset, err := query.Ask(conn)
				if err == nil && offset != l.end {
					l.Errorf("%s gives %d instead of %d", query.Name, offset, l.end)
				}
				return err
			})
		}
	}
	for _, path := range []string{fmt.Sprint("/schemas/ids/", l.schemaID), fmt.Sprintf("/subjects/round-%d/versions/latest", l.end)} {
		all[path] = func() error {
			status, _, err := callRegistry(l.node, http.MethodGet, path, "")
			if status/100 == 4 {
				l.Errorf("the registry gives %d for %s, which exists", status, path)
			}
			return err
		}
	}
	return all
}

// allQuestions adds the questions for which a recent confirmation is enough.
func (l *firstLeader) allQuestions() questions {
	all := l.exactQuestions()
	all["kcat"], all["Fetch"] = l.consumeToEnd, l.fetchAtFirstEnd
	all["acks=1"] = func() error {
		return connected(l.node, func(conn *peers.Conn) error {
			_, err := offsets.Append(conn, visits, 1, "visit")
			l.hasVisit = err == nil
			return err
		})
	}
	return all
}

// consumeToEnd runs a consumer of librdkafka that exits at the end of the partition.
func (l *firstLeader) consumeToEnd() error {
	ctx, cancel := context.WithTimeout(l.Context(), session)
	defer cancel()
	out, err := exec.CommandContext(ctx, "kcat", "-C", "-b", l.node.Addr, "-t", payments.Topic, "-p", "0", "-o", "0", "-e").Output()
	if count := bytes.Count(out, []byte("\n")); err == nil && int64(count) != l.end {
		l.Errorf("a consumer sees the end of the partition after %d of %d records", count, l.end)
	}
	return err
}

// fetchAtFirstEnd is the last request of such a consumer, if it asks no other broker for the leader.
func (l *firstLeader) fetchAtFirstEnd() error {
	req, resp, asked := kmsg.NewPtrFetchRequest(), kmsg.NewPtrFetchResponse(), kmsg.NewFetchRequestTopicPartition()
	asked.FetchOffset, asked.PartitionMaxBytes = recordsPerRound, 1<<20
	req.Version, req.ReplicaID = 10, -1 // from version 11 on, a follower responds too
	req.MinBytes, req.MaxWaitMillis = 1, 500
	req.Topics = []kmsg.FetchRequestTopic{{Topic: payments.Topic, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
	if err := l.node.Call(l.Context(), req, resp); err != nil {
		return err
	}
	for _, topic := range resp.Topics {
		result := topic.Partitions[0]
		if result.ErrorCode != 0 {
			return protocol.ErrorCode(result.ErrorCode)
		}
		if result.HighWatermark == asked.FetchOffset && l.end > asked.FetchOffset {
			l.Errorf("Fetch signals the end of the partition at %d instead of %d", result.HighWatermark, l.end)
		}
	}
	return nil
}

// ask asks all questions at once, and reports their errors.
func (all questions) ask(report func(format string, args ...any)) {
	var asking sync.WaitGroup
	for name, ask := range all {
		asking.Go(func() {
			if err := ask(); err != nil {
				report("%s: %v", name, err)
			}
		})
	}
	asking.Wait()
}

// The requests wait in the sockets of the paused broker, so it reads them before it learns of its successor.
func pausedLeaderResumes(s *scene) {
	l := s.startLeader()
	s.must(l.node.Signal(syscall.SIGSTOP))
	l.advance(s.brokersBut(l.node)...)
	time.AfterFunc(time.Second, func() { l.node.Signal(syscall.SIGCONT) })
	l.allQuestions().ask(s.Logf)
	l.checkReturn()
}

// The coordinator has no proof for a while, and no successor. librdkafka must wait for it.
func consumerWaitsForProof(s *scene) {
	l := s.startLeader()
	s.c.ControllerNodes()[0].Kill()
	s.must(l.node.DropNodes())
	time.AfterFunc(session, func() { l.node.ClearFirewall() })
	all := questions{}
	for _, start := range []string{"stored", "end"} {
		all["a consumer with the offset "+start] = func() error {
			ctx, cancel := context.WithTimeout(s.Context(), cluster.WaitTimeout)
			defer cancel()
			cmd := exec.CommandContext(ctx, "kcat", "-C", "-b", l.node.Addr, "-X", "group.id="+l.group, "-t", payments.Topic, "-p", "0", "-o", start, "-e")
			if out, err := cmd.CombinedOutput(); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		}
	}
	all.ask(s.Errorf)
}

// The Java client repeats OffsetFetch at the same broker until it gets NOT_COORDINATOR, or loses its connection.
func isolatedCoordinatorSendsClientsAway(s *scene) {
	l := s.startLeader()
	s.must(l.node.DropNodes())
	all := questions{}
	for _, query := range offsets.CommittedQueries(l.group, payments) {
		all[query.Name] = func() error {
			return connected(l.node, func(conn *peers.Conn) error {
				if _, err := query.Ask(conn); !errors.Is(err, io.EOF) {
					return errors.Join(errors.New("the connection stays open"), err)
				}
				return nil
			})
		}
	}
	all.ask(s.Errorf)
	s.must(l.node.ClearFirewall())
}

// A client may know no other broker, and some give up after a few rejections.
func cutOffLeaderNamesSuccessor(s *scene) {
	l := s.startLeader()
	s.must(l.node.DropControllers())
	l.advance(s.brokersBut(l.node)...)
	l.exactQuestions().ask(s.Logf)
	states, err := l.node.DescribeTopic(s.Context(), payments.Topic)
	s.must(err)
	found := kmsg.NewPtrFindCoordinatorResponse()
	s.must(l.node.Call(s.Context(), &kmsg.FindCoordinatorRequest{CoordinatorKey: l.group}, found))
	for _, id := range []int32{states[0].Leader, found.NodeID} {
		if id < 0 || id == l.node.ID {
			s.Errorf("broker %d names the leader %d and the coordinator %d", l.node.ID, states[0].Leader, found.NodeID)
		}
	}
	s.must(l.node.ClearFirewall())
}

// checkCutOff checks a leader that has just been cut off: as soon as it has successors, and again after its session.
func (l *firstLeader) checkCutOff(repair func()) {
	began := time.Now()
	l.advance(l.brokersBut(l.node)...)
	l.exactQuestions().ask(l.Logf)
	time.Sleep(time.Until(began.Add(session + allowance)))
	l.allQuestions().ask(l.Logf)
	repair()
	l.checkReturn()
}

// checkReturn waits until the broker leads again. It must then serve everything, and have what it has acknowledged with acks=1.
func (l *firstLeader) checkReturn() {
	l.appendRound([]*cluster.Node{l.node}, visits)
	values, err := writer.Read(l.node, visits.Topic, visits.Partition)
	l.must(err)
	if l.hasVisit && !slices.Contains(values, "visit") {
		l.Error("the replaced leader has acknowledged a record with acks=1, and has lost it")
	}
	for name, ask := range l.allQuestions() {
		l.must(l.c.WaitFor(name, func(context.Context) error { return ask() }))
	}
}

// checkServiceAfter checks that no request fails while the metadata is offline and the replicas reach each other. That must hold
// for idle partitions too, and beyond the end of any session.
func (l *firstLeader) checkServiceAfter(loseMetadata func()) {
	loseMetadata()
	for end := time.Now().Add(3 * session); time.Now().Before(end); time.Sleep(time.Second) {
		l.allQuestions().ask(l.Errorf)
	}
	l.advance(l.node)
	l.allQuestions().ask(l.Errorf)
}
