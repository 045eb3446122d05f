//go:build long

package gray

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
	"github.com/barnabas-broker/barnabas/tests/internal/writer"
)

const adminPort = 9644 // each node has an address of its own

var (
	oneController = cluster.Options{Controllers: 1}
	withACLs      = map[string]string{
		"authorizer.class.name":          "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"barnabas.cluster.secret":        "0123456789abcdef0123456789abcdef",
		"allow.everyone.if.no.acl.found": "true",
		"barnabas.admin.listener":        fmt.Sprint("0.0.0.0:", adminPort),
	}
	separateMetadata = cluster.Options{Disks: 2, Config: withACLs, Configure: func(n *cluster.Node, o *peers.BrokerOptions) error {
		o.Config["metadata.log.dir"], o.Config["log.dirs"] = n.Disks[0].Dir, n.Disks[1].Dir
		return nil
	}}
	onePause = fault{name: "one-pause", start: func(_ *cluster.Cluster, n *cluster.Node) (func() error, error) {
		return func() error { return n.Signal(syscall.SIGCONT) }, n.Signal(syscall.SIGSTOP)
	}}
)

// TestGrayFaults has the cases that check more than a cell of the matrix. TestGraySample has two more.
func TestGrayFaults(t *testing.T) {
	active, other := (*scene).activeController, (*scene).otherBroker
	runCases(t, *cellsFlag, []testCase{
		{name: "paused-broker-delays-no-writes", run: pausedBrokerDelaysNoWrites},
		{name: "paused-broker-stays-in-sync", options: cluster.Options{Config: map[string]string{"barnabas.demote.slow.brokers": "false"}},
			run: pausedBrokerStaysInSync},
		{name: "kill-beside-slow-disk", run: killBesideDemoted(slowDisk)},
		{name: "kill-beside-pauses", run: killBesideDemoted(pauses)},
		{name: "broker-disk-hangs", options: cluster.Options{Config: withACLs}, run: brokerDiskHangs},
		{name: "stop-with-hanging-disk", run: stopWithHangingDisk},
		{name: "controller-connections-are-forgotten", options: oneController, run: brokersFindController(false)},
		{name: "controller-restarts-silently", options: oneController, run: brokersFindController(true)},
		{name: "controller-has-a-new-address", options: cluster.Options{Controllers: 1, VoterNames: true}, run: controllerHasNewAddress},
		{name: "status-beside-a-closed-port", run: statusNamesBrokerThatClientsCannotReach},
		{name: "longest-log-leads", options: cluster.Options{Controllers: 1, Config: map[string]string{"barnabas.durable": "off"}}, run: longestLogLeads},
		{name: "abandoned-requests-are-released", options: cluster.Options{Brokers: 1}, run: abandonedRequestsAreReleased},
		{name: "data-disk-of-controller-hangs", options: separateMetadata, run: onlyDataDiskHangs(active)},
		{name: "data-disk-of-voter-hangs", options: separateMetadata, run: onlyDataDiskHangs(other)},
		{name: "default-producer", run: defaultProducerFindsNewLeader},
		{name: "short-stall-of-controller-disk", run: shortStallMovesNothing(hangingDisk, active)},
		{name: "short-stall-of-broker-disk", run: shortStallMovesNothing(hangingDisk, other)},
		{name: "short-pause-of-controller", run: shortStallMovesNothing(onePause, active)},
		{name: "short-pause-of-broker", run: shortStallMovesNothing(onePause, other)},
	})
}

// Without a demotion, writes take up to a second. After a minute the p99 must be a tenth of that.
func pausedBrokerDelaysNoWrites(s *scene) {
	s.startWriter()
	_, repair := s.inject(pauses, s.otherBroker())
	time.Sleep(time.Minute)
	measured := time.Now()
	s.expectWrites(measured, session)
	p99 := s.writer.P99(measured)
	s.Logf("the p99 after a minute is %v", p99)
	if p99 > 100*time.Millisecond {
		s.Error("the goal for the p99 is 100ms")
	}
	s.expectRecovery(repair)
}

// The ISRs have two replicas, and lose one. The demoted broker must take its place, although it is still slow.
func killBesideDemoted(f fault) func(*scene) {
	return func(s *scene) {
		s.startWriter()
		others := s.brokersBut(s.activeController())
		slow, killed := others[0], others[1]
		_, repair := s.inject(f, slow)
		testkit.Eventually(s, "the slow broker to leave all ISRs", func() bool {
			return !slices.ContainsFunc(s.writer.Partitions(), func(p kmsg.MetadataResponseTopicPartition) bool { return slices.Contains(p.ISR, slow.ID) })
		})
		killed.Kill()
		s.expectWrites(time.Now(), 4*session) // the quorum now needs the slow voter, and can lose its leader at each pause
		s.must(repair())
		s.expectRecovery(killed.Start)
	}
}

// The broker cannot store an ACL that is added now. So it must not call itself ready, nor serve the records that the ACL denies.
func brokerDiskHangs(s *scene) {
	s.startWriter()
	sick := s.otherBroker()
	s.createSecret(sick)
	began, repair := s.inject(hangingDisk, sick)
	s.denySecret(s.brokersBut(sick)[0])
	s.expectWrites(began, 2*session)
	s.expectIncident(sick, hangingDisk.incident)
	if values, _ := writer.Read(sick, secretTopic, 0); len(values) > 0 {
		s.Errorf("broker %d serves records that an ACL denies", sick.ID)
	}
	client := http.Client{Transport: &http.Transport{}, Timeout: session} // without a proxy
	resp, err := client.Get("http://" + sick.Address(adminPort) + "/readyz")
	s.must(err)
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	s.must(err)
	s.Logf("/readyz: %s: %q", resp.Status, page)
	if string(page) == "ok\n" {
		s.Errorf("/readyz of broker %d names no problem", sick.ID)
	}
	s.expectRecovery(repair)
}

// The metadata is on another disk. So the node must go on applying it, also topics whose directories it cannot create.
func onlyDataDiskHangs(node func(*scene) *cluster.Node) func(*scene) {
	return func(s *scene) {
		s.startWriter()
		sick := node(s)
		healthy := s.brokersBut(sick)[0]
		s.createSecret(sick)
		began, repair := s.inject(hangingDisk, sick)
		for _, topic := range []string{"first", "second", "third"} {
			s.must(healthy.CreateTopic(topic, s.c.Nodes()))
		}
		s.expectWithin(2*session, "three topics were created", time.Since(began))
		s.denySecret(healthy)
		s.must(s.c.WaitFor("the ACL to take effect", func(context.Context) error {
			if _, err := writer.Read(sick, secretTopic, 0); !errors.Is(err, protocol.ErrTopicAuthorizationFailed) {
				return fmt.Errorf("a fetch from broker %d has the error %v", sick.ID, err)
			}
			return nil
		}))
		s.expectWithin(2*session, "the ACL took effect", time.Since(began))
		s.expectWrites(began, 2*session)
		s.expectRecovery(repair)
	}
}

const secretTopic = "salaries"

// createSecret creates a topic with one record, whose only replica is on a given broker.
func (s *scene) createSecret(n *cluster.Node) {
	s.must(n.CreateTopic(secretTopic, []*cluster.Node{n}))
	s.must(s.c.WaitFor("a first record", func(ctx context.Context) error {
		_, err := writer.Produce(ctx, n, secretTopic, 0, []byte("secret"))
		return err
	}))
}

// denySecret asks a broker for an ACL that denies all users to read the topic of createSecret.
func (s *scene) denySecret(at *cluster.Node) {
	s.must(s.c.WaitFor("a new ACL", func(ctx context.Context) error {
		req, resp := kmsg.NewPtrCreateACLsRequest(), kmsg.NewPtrCreateACLsResponse()
		req.Version = 1
		req.Creations = []kmsg.CreateACLsRequestCreation{{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: secretTopic,
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: "User:*", Host: "*",
			Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeDeny}}
		if err := at.Call(ctx, req, resp); err != nil {
			return err
		}
		if code := resp.Results[0].ErrorCode; code != 0 {
			return protocol.ErrorCode(code)
		}
		return nil
	}))
}

// The signal comes before the disk is overdue, while an append holds the lock of the partition.
func stopWithHangingDisk(s *scene) {
	s.startWriter()
	sick := s.otherBroker()
	_, repair := s.inject(hangingDisk, sick)
	time.Sleep(500 * time.Millisecond)
	s.must(sick.Signal(syscall.SIGTERM))
	s.expectWrites(time.Now(), session)
	s.must(repair())
	if !sick.EndsWithin(time.Minute) {
		s.Fatalf("broker %d does not exit, although its disk works again", sick.ID)
	}
	s.expectRecovery(sick.Start)
}

// The connections of the only controller go silent. With restarts, its process is also replaced, and no broker sees a reset.
func brokersFindController(restarts bool) func(*scene) {
	return func(s *scene) {
		s.startWriter()
		controller := s.activeController()
		began, repair := s.inject(forgottenConnections, controller)
		if restarts {
			controller.Kill()
			s.must(controller.Start())
		}
		s.must(s.c.Nodes()[0].CreateTopic("new", s.c.Nodes()))
		s.waitUntilInSync("new")
		s.expectWithin(2*session, "all brokers had a new topic", time.Since(began))
		s.expectWrites(began, 2*session)
		s.expectRecovery(repair)
	}
}

// The machine of the only controller goes silent. The controller starts again with its disk and its name, at another address.
func controllerHasNewAddress(s *scene) {
	s.startWriter()
	controller := s.activeController()
	s.must(controller.MoveToNewAddress())
	s.must(controller.Start())
	began := time.Now()
	s.must(s.c.Nodes()[0].CreateTopic("new", s.c.Nodes()))
	s.waitUntilInSync("new")
	s.expectWithin(2*session, "all brokers had a new topic", time.Since(began))
	s.expectWrites(began, 2*session)
	s.expectRecovery(func() error { return nil })
}

// The client library sends its requests to the brokers in turn, so some go to the one that drops them.
func statusNamesBrokerThatClientsCannotReach(s *scene) {
	sick := s.otherBroker()
	s.must(sick.DropClients())
	s.inject(brokerPortIn, sick)
	s.expectIncident(sick, brokerPortIn.incident)
	for range 6 {
		_, err := s.problems(s.brokersBut(sick)[0])
		s.must(err)
	}
}

// waitUntilInSync waits until each broker says that all partitions of a topic have a leader and a full ISR.
func (s *scene) waitUntilInSync(topic string) {
	s.must(s.c.WaitFor("full ISRs of "+topic, func(ctx context.Context) error {
		for _, n := range s.c.Nodes() {
			partitions, err := n.DescribeTopic(ctx, topic)
			if err != nil {
				return err
			}
			for _, p := range partitions {
				if p.Leader < 1 || len(p.ISR) < len(p.Replicas) {
					return fmt.Errorf("broker %d knows partition %d with leader %d and ISR %v", n.ID, p.Partition, p.Leader, p.ISR)
				}
			}
		}
		return nil
	}))
}

// All brokers lose power at once, and return after their sessions have ended. Each keeps all records of another partition. So
// the order in which they are fenced must not matter. The brokers must not sync, or their journals would restore what the test removes.
func longestLogLeads(s *scene) {
	const topic, written, kept = "orders", 100, 40
	brokers := s.c.Nodes()
	s.must(brokers[0].CreateTopic(topic, brokers, brokers, brokers))
	s.waitUntilInSync(topic)
	for i := range len(brokers) * written {
		_, err := writer.Produce(s.Context(), brokers[0], topic, int32(i/written), []byte("order"))
		s.must(err)
	}
	for _, n := range brokers {
		s.must(n.Signal(syscall.SIGSTOP)) // none sees the end of another
	}
	for i, n := range brokers {
		n.Kill()
		s.must(os.RemoveAll(filepath.Join(n.Disks[0].Dir, ".barnabas-progress"))) // a reboot makes its notes invalid
		for partition := range brokers {
			if partition == i {
				continue
			}
			segment := filepath.Join(n.Disks[0].Dir, fmt.Sprint(topic, "-", partition), "00000000000000000000.log")
			info, err := os.Stat(segment)
			s.must(err)
			s.must(os.Truncate(segment, info.Size()/written*kept))
		}
	}
	time.Sleep(session + allowance)
	s.must(s.c.StartNodes(brokers...))
	s.waitUntilInSync(topic)
	for partition := range brokers {
		testkit.Eventually(s, fmt.Sprint("all records of partition ", partition), func() error {
			values, err := writer.Read(brokers[0], topic, int32(partition))
			if err == nil && len(values) != written {
				err = fmt.Errorf("it has %d of %d", len(values), written)
			}
			return err
		}, testkit.Within(session))
	}
}

// Producers time out behind a hanging disk and close their connections. The broker must not keep these.
func abandonedRequestsAreReleased(s *scene) {
	const attempts, mostKept = 200, 50
	n, value := s.c.Nodes()[0], make([]byte, 500_000)
	s.createSecret(n)
	before, err := procfs.Read(n.Pid)
	s.must(err)
	s.inject(hangingDisk, n)
	for range attempts {
		ctx, cancel := context.WithTimeout(s.Context(), 150*time.Millisecond)
		writer.Produce(ctx, n, secretTopic, 0, value) // it fails
		cancel()
	}
	testkit.Eventually(s, "the broker to close the connections", func() error {
		now, err := procfs.Read(n.Pid)
		s.must(err)
		use := fmt.Sprintf("it has %d more descriptors and %d MiB more", now.OpenFiles-before.OpenFiles, (now.RSS-before.RSS)>>20)
		if now.OpenFiles-before.OpenFiles >= mostKept {
			return errors.New(use)
		}
		s.Log(use)
		return nil
	}, testkit.Within(2*session))
}

// An ordinary client waits for the response of the old leader, and asks for metadata only when its own timers say so.
func defaultProducerFindsNewLeader(s *scene) {
	s.startWriter()
	sick := s.otherBroker()
	client, err := kgo.NewClient(kgo.SeedBrokers(s.c.Addresses()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	s.must(err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(s.Context(), cluster.WaitTimeout)
	defer cancel()
	writeToAll := func() {
		var records []*kgo.Record
		for _, p := range s.writer.Partitions() {
			records = append(records, &kgo.Record{Topic: writer.Topic, Partition: p.Partition, Value: []byte("ordinary")})
		}
		s.must(client.ProduceSync(ctx, records...).FirstErr())
	}
	writeToAll()
	began, repair := s.inject(hangingDisk, sick)
	writeToAll()
	s.expectWithin(2*session, "the producer's records were acknowledged", time.Since(began))
	s.expectRecovery(repair)
}

// A single stall of three seconds changes no leader, and demotes no broker.
func shortStallMovesNothing(f fault, node func(*scene) *cluster.Node) func(*scene) {
	return func(s *scene) {
		s.startWriter()
		before := s.writer.Partitions()
		_, repair := s.inject(f, node(s))
		time.Sleep(3 * time.Second)
		s.must(repair())
		time.Sleep(2 * session)
		for i, p := range s.writer.Partitions() {
			if p.LeaderEpoch != before[i].LeaderEpoch || len(p.ISR) < len(p.Replicas) {
				s.Errorf("partition %d was %+v, and is %+v", i, before[i], p)
			}
		}
		s.expectNoAlarm()
		s.must(s.writer.Verify())
	}
}

// pausedBrokerStaysInSync checks that a slow broker is named although it is not demoted.
func pausedBrokerStaysInSync(s *scene) {
	s.startWriter()
	sick := s.lastBroker()
	began, repair := s.inject(pauses, sick)
	s.expectIncident(sick, "Writes wait for broker")
	s.expectWithin(time.Minute, "the status named the broker", time.Since(began))
	testkit.Eventually(s, "the incident in the broker's log", func() bool {
		logged, _ := os.ReadFile(sick.LogPath)
		return bytes.Contains(logged, []byte("Writes wait for broker"))
	}, testkit.Every(time.Second))
	out, err := s.command(s.brokersBut(sick)[0], "cluster", "latency")
	s.must(err)
	s.Logf("cluster latency:\n%s", out)
	s.expectRecovery(repair)
}
