//go:build peers

package zkstore_test

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/zkstore"
)

// startSlowObserver starts an ensemble of a server that votes and an observer that gets every change late. While
// isCutOff is true, nothing passes between the two.
func startSlowObserver(t *testing.T, delay time.Duration, isCutOff *atomic.Bool) (server, observer *peers.ZooKeeper) {
	t.Helper()
	tools.Need(t, "java", "mvn")
	cache := peers.CacheFor(t)
	var ports []string
	for range 4 {
		ports = append(ports, strconv.Itoa(peers.HoldPort(t)))
	}
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { proxy.Close() })
	go func() {
		for {
			in, err := proxy.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", "127.0.0.1:"+ports[0])
			if err != nil {
				in.Close()
				continue
			}
			go io.Copy(droppingWriter{out, isCutOff}, in)
			go forwardLater(droppingWriter{in, isCutOff}, out, delay)
		}
	}()
	start := func(id, leaderPort, kind string) *peers.ZooKeeper {
		dir := t.TempDir()
		if err := os.Mkdir(filepath.Join(dir, "zookeeper"), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "zookeeper", "myid"), []byte(id), 0o644); err != nil {
			t.Fatal(err)
		}
		z, err := cache.StartZooKeeperWith(dir, map[string]string{"initLimit": "10", "syncLimit": "5", "standaloneEnabled": "false", "peerType": kind,
			"server.1": "127.0.0.1:" + leaderPort + ":" + ports[1] + ":participant", "server.2": "127.0.0.1:" + ports[2] + ":" + ports[3] + ":observer"})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(z.Close)
		return z
	}
	_, proxyPort, _ := net.SplitHostPort(proxy.Addr().String())
	return start("1", ports[0], "participant"), start("2", proxyPort, "observer")
}

type droppingWriter struct {
	io.Writer
	drops *atomic.Bool
}

func (w droppingWriter) Write(b []byte) (int, error) {
	if w.drops.Load() {
		return len(b), nil
	}
	return w.Writer.Write(b)
}

// forwardLater copies what it reads, each piece after a delay.
func forwardLater(to io.Writer, from io.Reader, delay time.Duration) {
	type piece struct {
		data []byte
		due  time.Time
	}
	pieces := make(chan piece, 10_000)
	go func() {
		defer close(pieces)
		for {
			b := make([]byte, 64<<10)
			n, err := from.Read(b)
			if err != nil {
				return
			}
			pieces <- piece{b[:n], time.Now().Add(delay)}
		}
	}()
	for p := range pieces {
		time.Sleep(time.Until(p.due))
		to.Write(p.data)
	}
}

// A log that took the defaults for the settings of its topic could delete records that are to be kept.
func TestNewReplicaHasTheSettingsThatItsServerHasYetToHearOf(t *testing.T) {
	server, observer := startSlowObserver(t, 200*time.Millisecond, new(atomic.Bool))
	c := &cluster{T: t, connect: server.Addr + "/kafka", stores: map[int32]*zkstore.Store{}}
	first := c.start(1)
	c.connect = observer.Addr + "/kafka"
	second := c.start(2)
	waitForImage(t, first, "the other broker", func(m *metadata.Image) bool { return m.Broker(2) != nil })
	found := make(chan string, 10)
	second.Direct(func(image *metadata.Image, commands []metadata.ReplicaCommand) []error {
		found <- image.Config(metadata.TopicResource, commands[0].Topic)["cleanup.policy"]
		return make([]error, len(commands))
	})
	value := "compact"
	results, err := first.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "orders", Partitions: 1, ReplicationFactor: 2,
		Configs: []metadata.ConfigEntry{{Name: "cleanup.policy", Value: &value}}}}})
	if err != nil || results[0].Err != nil {
		t.Fatal(err, results)
	}
	if got := <-found; got != value {
		t.Errorf("the log of the new topic has cleanup.policy=%q", got)
	}
}
