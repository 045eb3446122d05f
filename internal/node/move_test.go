package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/kraftimport"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
)

func TestBrokerFollowsOnlyControllersThatHaveWhatItHasSeen(t *testing.T) {
	seen := followedPosition{"ours", raftstore.Position{Epoch: 5, End: 100}}
	began := func(epoch int32, end int64) raftstore.Peer {
		return raftstore.Peer{ClusterID: "ours", InCluster: true, Origin: &raftstore.Position{Epoch: epoch, End: end}}
	}
	foreign := began(5, 100)
	foreign.ClusterID = "theirs"
	for _, test := range []struct {
		name      string
		peer      raftstore.Peer
		rejection string
	}{
		{"the same", began(5, 100), ""},
		{"more", began(6, 101), ""},
		{"one record less", began(5, 99), "changes are missing"},
		{"a longer log of an older epoch", began(4, 500), "changes are missing"},
		{"a shorter log of a newer epoch", began(6, 99), "changes are missing"},
		{"another cluster", foreign, "belong to cluster theirs"},
		{"empty directories", raftstore.Peer{ClusterID: "ours", InCluster: true}, "without the metadata log"},
		{"no cluster yet", raftstore.Peer{ClusterID: "ours", Importing: true}, "waits for the other controllers"},
	} {
		if err := seen.check(test.peer); (err == nil) != (test.rejection == "") || (err != nil && !strings.Contains(err.Error(), test.rejection)) {
			t.Errorf("%s: %v", test.name, err)
		}
	}
}

// listenAnywhere listens on a drawn host, so that no other test takes the port after it is closed.
func listenAnywhere(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", fmt.Sprintf("127.%d.%d.%d:0", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func TestOnlyRunningBrokersOfApacheKafkaStopTheMove(t *testing.T) {
	running, stopped := listenAnywhere(t), listenAnywhere(t)
	stopped.Close()
	at := func(name string, l net.Listener) metadata.Endpoint {
		a := l.Addr().(*net.TCPAddr)
		return metadata.Endpoint{Name: name, Host: a.IP.String(), Port: int32(a.Port)}
	}
	up, down := []metadata.Endpoint{at("INTERNAL", running)}, []metadata.Endpoint{at("PROXY", running), at("INTERNAL", stopped)}
	var records []metadata.Record
	for _, b := range []metadata.Broker{
		{ID: 1, Endpoints: up}, // this node
		{ID: 2, Endpoints: up, Fenced: true},
		{ID: 3, Endpoints: up, Features: []metadata.FeatureRange{followsMove}},
		{ID: 4, Endpoints: down},
	} {
		records = append(records, &metadata.BrokerRecord{Broker: b})
	}
	if err := checkNoApacheBrokerRuns(t.Context(), records, 1, "INTERNAL"); err != nil {
		t.Error(err)
	}
	records = append(records, &metadata.BrokerRecord{Broker: metadata.Broker{ID: 5, Endpoints: up}})
	if err := checkNoApacheBrokerRuns(t.Context(), records, 1, "INTERNAL"); err == nil || !strings.Contains(err.Error(), ": 5 at "+running.Addr().String()+". ") {
		t.Errorf("with a running broker: %v", err)
	}
}

// cancelAt is a log that ends a context when a line has a text.
type cancelAt struct {
	text   string
	cancel context.CancelFunc
}

func (c cancelAt) Write(line []byte) (int, error) {
	if strings.Contains(string(line), c.text) {
		c.cancel()
	}
	return len(line), nil
}

// The controller has a directory of Apache Kafka 3.9.2. A broker that was down during the move rejects it if it has seen more,
// and otherwise joins it without --import, although its own directory still has Apache Kafka's metadata.
func TestBrokerThatWasDownDuringTheMove(t *testing.T) {
	c, brokerConfig := apacheNodes(t)
	controllerDir := dataDir(c)
	old, err := readKRaft(env.OS{}, controllerDir)
	if err != nil {
		t.Fatal(err)
	}
	controller, err := Open(t.Context(), Options{Config: c, Import: true})
	if err != nil {
		t.Fatal(err)
	}
	defer controller.Close(context.Background())
	state, err := os.ReadFile(filepath.Join(controllerDir, kraftimport.DirName, "quorum-state"))
	if err != nil || !strings.Contains(string(state), `"data_version":1000`) || !strings.Contains(string(state), `"currentVoters":[{"voterId":1}]`) {
		t.Errorf("quorum-state: %s, %v", state, err)
	}

	dir, c := dataDir(brokerConfig), brokerConfig
	seen := followedPosition{apacheClusterID, raftstore.Position{Epoch: old.Epoch, End: old.NextOffset + 1}}
	secret, err := loadOrCreatePepper(env.OS{}, dir, false)
	if err = errors.Join(err, seen.write(env.OS{}, dir)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	log := cancelAt{"changes are missing", cancel}
	if _, err := Open(ctx, Options{Config: c, Import: true, Logger: slog.New(slog.NewTextHandler(log, nil))}); err == nil || hasStore(env.OS{}, dir) {
		t.Fatalf("a broker that has seen more has joined: %v", err)
	}
	if finishMove(env.OS{}, dir, controller.Store().(*raftstore.Store)) == nil {
		t.Error("the check of an open store passes")
	}

	seen.End--
	if err := seen.write(env.OS{}, dir); err != nil {
		t.Fatal(err)
	}
	s, err := Open(t.Context(), Options{Config: c})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(context.Background())
	if _, left := readFollowedPosition(env.OS{}, dir); left || !hasStore(env.OS{}, dir) || s.Store().Image().Topic("late") == nil {
		t.Errorf("position left: %v, store: %v, %d topics", left, hasStore(env.OS{}, dir), s.Store().Image().TopicCount())
	}
	if now, err := loadOrCreatePepper(env.OS{}, pepperDir(env.OS{}, filepath.Join(dir, raftstore.DirName), dir), false); err != nil || !now.Equal(secret) {
		t.Errorf("the salts of unknown users have changed: %v", err)
	}
}
