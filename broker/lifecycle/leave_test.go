package lifecycle

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit/metadatatest"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// imageOfThree returns the metadata of brokers 1 to 3 with one partition. The broker with the id away is fenced; 0 means none.
func imageOfThree(t *testing.T, replicas, isr []int32, offline int32) *metadata.Image {
	topic := protocol.NewUUID()
	records := []metadata.Record{&metadata.TopicRecord{Name: "orders", ID: topic}, &metadata.PartitionsRecord{TopicID: topic, Partitions: []*metadata.Partition{
		{Replicas: replicas, ISR: isr, Leader: isr[0], Directories: make([]protocol.UUID, len(replicas))}}}}
	for _, id := range []int32{1, 2, 3} {
		records = append(records, &metadata.BrokerRecord{Broker: metadata.Broker{ID: id, Fenced: id == offline}})
	}
	draft := metadata.NewDraft(metadata.EmptyImage())
	for _, r := range records {
		if err := draft.Apply(r); err != nil {
			t.Fatal(err)
		}
	}
	image, _ := draft.Finish(1)
	return image
}

// laggingStore is a store whose image is old until a heartbeat has succeeded.
type laggingStore struct {
	metadatatest.FixedStore
	current  *metadata.Image
	failures int // how many heartbeats fail first, as during the election of a controller
	response metadata.BrokerHeartbeatResult
}

func (s *laggingStore) Heartbeat(context.Context, metadata.BrokerHeartbeat) (metadata.BrokerHeartbeatResult, error) {
	s.failures--
	if s.failures >= 0 {
		return metadata.BrokerHeartbeatResult{}, protocol.ErrRequestTimedOut
	}
	s.Served = s.current
	return s.response, nil
}

// The broker follows the controller's decision. If there is none, it decides on current metadata and not on its old image,
// because a broker that leads nothing stops without waiting for the others to learn of it.
func TestStopIsDecidedByTheControllerOrOnCurrentMetadata(t *testing.T) {
	c, err := config.Load(config.Options{Overrides: []string{"log.dirs=" + t.TempDir(), "min.insync.replicas=2", "barnabas.shutdown.wait.ms=60000"}})
	if err != nil {
		t.Fatal(err)
	}
	logs, replicas := openEmptyReplicas(t)
	var undecided metadata.BrokerHeartbeatResult
	all := []int32{1, 2, 3}
	inSync, oneOffline := imageOfThree(t, all, all, 0), imageOfThree(t, all, []int32{1, 2}, 3)
	for _, tt := range []struct {
		name     string
		current  *metadata.Image
		failures int
		response metadata.BrokerHeartbeatResult
		want     time.Duration
	}{
		{"all are in sync", inSync, 0, undecided, 0},
		{"one has stopped", oneOffline, 0, undecided, time.Minute},
		{"the active controller has stopped", oneOffline, 3, undecided, time.Minute},
		{"the controller allows it", oneOffline, 0, metadata.BrokerHeartbeatResult{MayStop: true}, 0},
		{"the controller rejects the request", inSync, 0, metadata.BrokerHeartbeatResult{WaitReason: "another broker is stopping"}, time.Minute},
		{"no controller responds", inSync, 1000, undecided, time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &Node{opts: Options{Logs: logs}, Context: &request.Context{NodeID: 1,
				Metadata: &laggingStore{FixedStore: metadatatest.FixedStore{Served: inSync}, current: tt.current, failures: tt.failures, response: tt.response},
				Config:   func() *config.Config { return c }, Replicas: replicas, Logger: slog.New(slog.DiscardHandler)}}
			start := time.Now()
			n.awaitPermissionToStop(t.Context())
			if waited := time.Since(start); waited != tt.want {
				t.Errorf("%s: the broker waited for %v, want %v", tt.name, waited, tt.want)
			}
		})
	}
}

// helm uninstall deletes the Service of the brokers' names first, so the last brokers cannot elect a controller.
func TestStopWithoutControllerEndsWhenTheServiceIsDeleted(t *testing.T) {
	const witness = "barnabas.ready.brokers.dns.name=ready"
	for _, tt := range []struct {
		name     string
		settings []string
		lookup   error // of the Service
		want     time.Duration
	}{
		{"the Service is deleted", []string{witness}, &net.DNSError{IsNotFound: true}, 0},
		{"the Service exists", []string{witness}, nil, time.Minute},
		{"DNS is not reached", []string{witness}, &net.DNSError{IsTimeout: true}, time.Minute},
		{"outside Kubernetes", nil, &net.DNSError{IsNotFound: true}, time.Minute},
	} {
		c, err := config.Load(config.Options{Overrides: append(tt.settings, "listeners=PLAINTEXT://:9092", "barnabas.shutdown.wait.ms=60000")})
		if err != nil {
			t.Fatal(err)
		}
		draft := metadata.NewDraft(metadata.EmptyImage())
		self := metadata.Broker{ID: 1, Endpoints: []metadata.Endpoint{{Name: "PLAINTEXT", Host: "barnabas-1.barnabas-nodes.shop"}}}
		if err := draft.Apply(&metadata.BrokerRecord{Broker: self}); err != nil {
			t.Fatal(err)
		}
		store := &laggingStore{failures: 1000}
		store.Served, _ = draft.Finish(1)
		lookUp := func(_ context.Context, name string) ([]string, error) {
			if name == "barnabas-nodes.shop" {
				return nil, tt.lookup
			}
			return []string{"192.0.2.1"}, nil // a pod has its own name in /etc/hosts
		}
		logs, replicas := openEmptyReplicas(t)
		synctest.Test(t, func(t *testing.T) {
			n := &Node{opts: Options{Logs: logs, LookupHost: lookUp}, Context: &request.Context{NodeID: 1, Metadata: store,
				Config: func() *config.Config { return c }, Replicas: replicas, Logger: slog.New(slog.DiscardHandler)}}
			start := time.Now()
			n.awaitPermissionToStop(t.Context())
			if waited := time.Since(start); waited != tt.want {
				t.Errorf("%s: the broker waited for %v, want %v", tt.name, waited, tt.want)
			}
		})
	}
}

// openEmptyReplicas returns the logs and the replicas of broker 1, which has no partition.
func openEmptyReplicas(t *testing.T) (*log.Manager, *replication.Manager) {
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 1, NoBackground: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { logs.Close(context.Background()) })
	replicas := replication.NewManager(replication.Options{BrokerID: 1, Logs: logs, NoBackground: true})
	t.Cleanup(replicas.Close)
	return logs, replicas
}

// slowStore delays the first heartbeat until it is released, and notes WantShutDown in the order in which heartbeats arrive.
type slowStore struct {
	metadatatest.FixedStore
	isUnderWay, release chan struct{}
	arrived             chan bool
}

func (s *slowStore) Heartbeat(_ context.Context, h metadata.BrokerHeartbeat) (metadata.BrokerHeartbeatResult, error) {
	if !h.WantShutDown {
		close(s.isUnderWay)
		<-s.release
	}
	s.arrived <- h.WantShutDown
	return metadata.BrokerHeartbeatResult{ShouldShutDown: h.WantShutDown}, nil
}

// Apache Kafka's controller unfences a stopped broker for a late heartbeat, and then gives it new partitions.
func TestNoEarlierHeartbeatFollowsTheRequestToShutDown(t *testing.T) {
	c, err := config.Load(config.Options{Overrides: []string{"log.dirs=" + t.TempDir(), "barnabas.shutdown.wait.ms=0"}})
	if err != nil {
		t.Fatal(err)
	}
	logs, replicas := openEmptyReplicas(t)
	all := []int32{1, 2, 3}
	store := &slowStore{FixedStore: metadatatest.FixedStore{Served: imageOfThree(t, all, all, 0)},
		isUnderWay: make(chan struct{}), release: make(chan struct{}), arrived: make(chan bool, 2)}
	n := &Node{opts: Options{Logs: logs, Clustered: true, Ready: func() bool { return true }}, Context: &request.Context{NodeID: 1,
		Metadata: store, Config: func() *config.Config { return c }, Replicas: replicas, Logger: slog.New(slog.DiscardHandler)}}

	go n.heartbeat(t.Context(), func(*metadata.BrokerHeartbeat) {})
	<-store.isUnderWay
	time.AfterFunc(100*time.Millisecond, func() { close(store.release) })
	n.Resign(t.Context())
	if first, last := <-store.arrived, <-store.arrived; first || !last {
		t.Errorf("the heartbeats arrive with WantShutDown %v, then %v", first, last)
	}
}
