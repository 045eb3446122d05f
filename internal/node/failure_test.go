package node

import (
	"context"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
)

// A broker that cannot write its metadata reports that to the program that runs it, and can be closed.
func TestLostMetadataDirectoryIsReported(t *testing.T) {
	meta := t.TempDir()
	c, err := config.Load(config.Options{Overrides: []string{"listeners=PLAINTEXT://127.0.0.1:0",
		"log.dirs=" + t.TempDir(), "metadata.log.dir=" + meta, "barnabas.admin.listener="}})
	if err != nil {
		t.Fatal(err)
	}
	ctx := context.Background()
	s, err := Open(ctx, Options{Config: c})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(ctx)
	if err := os.RemoveAll(meta); err != nil {
		t.Skip(err)
	}
	// The file that is open takes some MiB more.
	large := strings.Repeat("0:1,", 8000)
	for i := range 700 {
		value := large + strconv.Itoa(i) + ":1"
		out, err := s.store.IncrementalAlterConfigs(ctx, metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
			Resource: metadata.ConfigResource{Type: metadata.BrokerResource},
			Changes:  []metadata.ConfigChange{{Name: "plugin.key", Value: &value}}}}})
		if err != nil {
			break
		}
		if out[0].Err != nil {
			t.Fatal(out[0].Err)
		}
	}
	if err := <-s.Failed(); !strings.Contains(err.Error(), meta) {
		t.Error(err)
	}
	s.Close(ctx)
}

// lineCounter counts the log lines that contain a text.
type lineCounter struct {
	text  string
	count atomic.Int64
}

func (c *lineCounter) Write(line []byte) (int, error) {
	if strings.Contains(string(line), c.text) {
		c.count.Add(1)
	}
	return len(line), nil
}

// A hand-over needs new metadata. A broker that waited for it would serve with old leaders and old ACLs until it gives up.
func TestBrokerWithFrozenMetadataStopsWithoutHandOver(t *testing.T) {
	voters := []string{peers.HoldAddress(t)}
	failedHandOvers := &lineCounter{text: "shutting down"}
	start := func(id int, roles string) *Node {
		c, err := config.Load(config.Options{Overrides: testkit.QuorumNode(id, roles, voters, "log.dirs="+t.TempDir(), "barnabas.admin.listener=",
			"barnabas.cluster.secret=the secret of the cluster of a test")})
		if err != nil {
			t.Fatal(err)
		}
		n, err := Open(t.Context(), Options{Config: c, NoSync: true, Logger: slog.New(slog.NewTextHandler(failedHandOvers, nil))})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.Close(context.Background()) })
		return n
	}
	first := start(1, "broker,controller")
	second := start(2, "broker")
	if err := first.store.(*raftstore.Store).Raft().Apply([]byte("an entry of a later version"), 0).Error(); err != nil {
		t.Fatal(err)
	}
	for _, n := range []*Node{second, first} {
		if err := <-n.Failed(); !strings.Contains(err.Error(), "metadata entry") {
			t.Error(err)
		}
		// It stops serving by itself, because its program may be in the middle of a long clean stop.
		testkit.Eventually(t, "the broker to stop serving", n.broker.Sockets.Closing)
		n.Close(t.Context())
	}
	if failedHandOvers.count.Load() > 0 {
		t.Error("a broker has tried to hand over its partitions")
	}
}

// A broker without any data directory left ends, as Apache's does.
func TestBrokerFailsWithItsLastDataDirectory(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir()}
	c, err := config.Load(config.Options{Overrides: []string{"listeners=PLAINTEXT://127.0.0.1:0", "log.dirs=" + strings.Join(dirs, ","),
		"metadata.log.dir=" + t.TempDir(), "barnabas.admin.listener="}})
	if err != nil {
		t.Fatal(err)
	}
	ctx := context.Background()
	s, err := Open(ctx, Options{Config: c})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(ctx)
	s.logs.FailDir(dirs[0], syscall.EIO)
	select {
	case err := <-s.Failed():
		t.Fatalf("ended with one of two directories left: %v", err)
	default:
	}
	s.logs.FailDir(dirs[1], syscall.EIO)
	if err := <-s.Failed(); !strings.Contains(err.Error(), dirs[1]) {
		t.Error(err)
	}
}
