package integration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func openServer(t *testing.T, overrides ...string) (*node.Node, error) {
	t.Helper()
	c, err := config.Load(config.Options{Overrides: append([]string{"listeners=PLAINTEXT://127.0.0.1:0", "barnabas.admin.listener="}, overrides...)})
	if err != nil {
		t.Fatal(err)
	}
	return node.Open(t.Context(), node.Options{Config: c})
}

// clients are those of one broker.
type clients struct {
	*kadm.Client
	producer *kgo.Client
}

// withServer runs a broker while use runs, and stops it cleanly.
func withServer(t *testing.T, use func(clients), overrides ...string) {
	t.Helper()
	s, err := openServer(t, overrides...)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := s.Close(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Broker().Addresses()["PLAINTEXT"]), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	use(clients{kadm.NewClient(client), client})
}

func createTopic(t *testing.T, name string, partitions int32) func(clients) {
	return func(a clients) {
		t.Helper()
		if _, err := a.CreateTopic(t.Context(), partitions, 1, nil, name); err != nil {
			t.Fatal(err)
		}
	}
}

func wantTopic(t *testing.T, name string) func(clients) {
	return func(a clients) {
		t.Helper()
		if topics, err := a.ListTopics(t.Context()); err != nil || !topics.Has(name) {
			t.Errorf("topic %s is not there: %v, %v", name, topics.Names(), err)
		}
	}
}

func TestMetadataStoreIsFoundInAnotherLogDir(t *testing.T) {
	a, b := filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")
	withServer(t, createTopic(t, "t", 1), "log.dirs="+a+","+b)
	withServer(t, wantTopic(t, "t"), "log.dirs="+b+","+a)
	if raftstore.Exists(env.OS{}, filepath.Join(b, raftstore.DirName)) {
		t.Error("there is a second metadata store")
	}
}

func TestStartWithoutMetadataStoreIsRejected(t *testing.T) {
	for _, tt := range []struct {
		name          string
		before, after []string // overrides; A, B and M are directories
		lose          string
		want          string
	}{
		{"metadata.log.dir is new", []string{"log.dirs=A"}, []string{"log.dirs=A", "metadata.log.dir=M"}, "", "metadata.log.dir=A"},
		{"metadata.log.dir is another", []string{"log.dirs=A", "metadata.log.dir=M"}, []string{"log.dirs=A", "metadata.log.dir=B"}, "", "metadata.log.dir=M"},
		{"metadata.log.dir is no longer set", []string{"log.dirs=A", "metadata.log.dir=M"}, []string{"log.dirs=A"}, "", "metadata.log.dir=M"},
		{"its log dir is no longer named", []string{"log.dirs=A,B"}, []string{"log.dirs=B"}, "", "metadata.log.dir=A"},
		{"it is lost", []string{"log.dirs=A"}, []string{"log.dirs=A"}, "A/" + raftstore.DirName, "A/" + raftstore.DirName + " is missing"},
		{"its disk is not mounted", []string{"log.dirs=A,B"}, []string{"log.dirs=A,B"}, "A", "A/" + raftstore.DirName + " is missing"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			top := t.TempDir()
			places := strings.NewReplacer("=A", "="+top+"/a", "A/", top+"/a/", ",B", ","+top+"/b", "=B", "="+top+"/b", "=M", "="+top+"/m")
			replace := func(list []string) (out []string) {
				for _, s := range list {
					out = append(out, places.Replace(s))
				}
				return out
			}
			withServer(t, func(clients) {}, replace(tt.before)...)
			if tt.lose != "" {
				if err := os.RemoveAll(strings.Replace(tt.lose, "A", top+"/a", 1)); err != nil {
					t.Fatal(err)
				}
			}
			for range 2 { // the rejected start leaves nothing that lets the next one pass
				s, err := openServer(t, replace(tt.after)...)
				if err == nil {
					s.Close(context.Background())
					t.Fatal("the broker started with a new metadata store")
				}
				if !strings.Contains(err.Error(), places.Replace(tt.want)) {
					t.Errorf("%v; want %s in it", err, places.Replace(tt.want))
				}
			}
		})
	}
}

func TestLostMetaPropertiesAreRestored(t *testing.T) {
	dir := t.TempDir()
	withServer(t, createTopic(t, "t", 1), "log.dirs="+dir)
	before, err := log.ReadMetaProperties(log.OS{}, dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(dir, log.MetaPropertiesName)); err != nil {
		t.Fatal(err)
	}
	withServer(t, wantTopic(t, "t"), "log.dirs="+dir, "node.id=1") // a node does not guess its id
	after, err := log.ReadMetaProperties(log.OS{}, dir)
	if err != nil || after.ClusterID != before.ClusterID || after.NodeID != before.NodeID {
		t.Errorf("%+v, %v; want %+v", after, err, before)
	}
}

// produceTo writes one record to a partition and returns the error of doing so.
func produceTo(t *testing.T, a clients, topic string, partition int32) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return a.producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: partition, Value: []byte("x")}).FirstErr()
}

func wantOffsets(t *testing.T, a clients, want ...int64) {
	t.Helper()
	ends, err := a.ListEndOffsets(t.Context(), "t")
	if err != nil {
		t.Fatal(err)
	}
	for partition, offset := range want {
		got, _ := ends.Lookup("t", int32(partition))
		if (offset < 0) != (got.Err != nil) || (offset >= 0 && got.Offset != offset) {
			t.Errorf("partition %d ends at %d, %v; want %d (-1: offline)", partition, got.Offset, got.Err, offset)
		}
	}
}

// Partitions of a disk that is not mounted are offline until it is back, however often the
// broker starts. Partitions that are created while the disk is offline are served.
func TestPartitionsOfAnAbsentDataDirectoryAreOffline(t *testing.T) {
	a, b := filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")
	dirs := "log.dirs=" + a + "," + b
	inB := -1
	withServer(t, func(c clients) {
		createTopic(t, "t", 2)(c)
		for p := range int32(2) {
			if err := produceTo(t, c, "t", p); err != nil {
				t.Fatal(err)
			}
			if _, err := os.Stat(filepath.Join(b, fmt.Sprintf("t-%d", p))); err == nil {
				inB = int(p)
			}
		}
	}, dirs)
	if inB < 0 {
		t.Fatal("no partition is in the second directory")
	}
	if err := os.Rename(b, b+".away"); err != nil {
		t.Fatal(err)
	}
	want := []int64{1, 1}
	want[inB] = -1
	for n := range 3 {
		withServer(t, func(c clients) {
			wantOffsets(t, c, want...)
			createTopic(t, fmt.Sprint("new", n), 2)(c)
			for p := range int32(2) {
				if err := produceTo(t, c, fmt.Sprint("new", n), p); err != nil {
					t.Error(err)
				}
			}
		}, dirs)
	}
	if err := os.Rename(b, b+".replacement"); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(b+".away", b); err != nil {
		t.Fatal(err)
	}
	withServer(t, func(c clients) { wantOffsets(t, c, 1, 1) }, dirs)
}

// A partition that had records and has lost its directory stays offline: it must not begin again
// with an empty log. A partition that never had records may.
func TestPartitionWithoutItsLogIsOffline(t *testing.T) {
	dir := t.TempDir()
	withServer(t, func(c clients) {
		createTopic(t, "t", 3)(c)
		for p := range int32(2) {
			if err := produceTo(t, c, "t", p); err != nil {
				t.Fatal(err)
			}
		}
	}, "log.dirs="+dir)
	for _, lost := range []string{"t-1", "t-2"} {
		if err := os.RemoveAll(filepath.Join(dir, lost)); err != nil {
			t.Fatal(err)
		}
	}
	for range 3 {
		withServer(t, func(c clients) { wantOffsets(t, c, 1, -1, 0) }, "log.dirs="+dir)
	}
	withServer(t, func(c clients) { // the way out: the topic is made anew
		if _, err := c.DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		createTopic(t, "t", 3)(c)
		wantOffsets(t, c, 0, 0, 0)
	}, "log.dirs="+dir)
	withServer(t, func(c clients) { wantOffsets(t, c, 0, 0, 0) }, "log.dirs="+dir)
}
