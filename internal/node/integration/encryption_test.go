package integration

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/protocol"
)

// storeWithUnacknowledgedSetting returns a data directory as a controller without encryption leaves it: the default asks for
// encryption, and no topic has a key. The topic "open" opts out. If keyFile is not empty, the cluster has that key.
func storeWithUnacknowledgedSetting(t *testing.T, keyFile string) (dir string) {
	dir = t.TempDir()
	var records []metadata.Record
	for i, name := range []string{"cards", "open"} {
		id := protocol.UUID{byte(1 + i), 7}
		partition := &metadata.Partition{Replicas: []int32{1}, ISR: []int32{1}, Leader: metadata.NoLeader, Directories: []protocol.UUID{{}}}
		records = append(records, &metadata.TopicRecord{Name: name, ID: id},
			&metadata.PartitionsRecord{TopicID: id, Partitions: []*metadata.Partition{partition}})
	}
	all, open := metadata.ConfigResource{Type: metadata.BrokerResource}, metadata.ConfigResource{Type: metadata.TopicResource, Name: "open"}
	records = append(records, &metadata.ConfigRecord{Resource: all, Name: metadata.EncryptionKey, Value: new("true")},
		&metadata.ConfigRecord{Resource: open, Name: metadata.EncryptionKey, Value: new("false")})
	source := orPanic(keys.OpenSource(t.Context(), keyFile, ""))
	if source != nil {
		records = append(records, metadata.EmptyImage().RotationRecords(source.Known()[0], keys.New())...)
	}
	store := orPanic(raftstore.Open(t.Context(), raftstore.Options{Dir: filepath.Join(dir, raftstore.DirName), NodeID: 1,
		DirectoryID: protocol.NewUUID(), Controller: controller.Options{OperatorKeys: source},
		Initial: func() ([]metadata.Record, error) { return records, nil }}))
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
	return dir
}

func newKeyFile(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "key")
	orPanic(keys.CreateFile(file))
	return file
}

const clearMarker = "4111-1111-1111-1111"

// produceMarker does not retry.
func produceMarker(t *testing.T, n *node.Node, topic string) error {
	client := orPanic(kgo.NewClient(kgo.SeedBrokers(n.Broker().Addresses()["PLAINTEXT"]), kgo.DisableIdempotentWrite(),
		kgo.RecordRetries(0), kgo.ProducerBatchCompression(kgo.NoCompression())))
	defer client.Close()
	return client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte(clearMarker)}).FirstErr()
}

func hasMarkerInClear(dir, topic string) bool {
	segments := orPanic(filepath.Glob(filepath.Join(dir, topic+"-0", "*.log")))
	return slices.ContainsFunc(segments, func(file string) bool { return bytes.Contains(orPanic(os.ReadFile(file)), []byte(clearMarker)) })
}

func TestTopicsGetTheKeysThatTheirSettingsAskFor(t *testing.T) {
	t.Parallel()
	key := newKeyFile(t)
	for name, keyOfStore := range map[string]string{"at the first key": "", "when a controller takes over": key} {
		t.Run(name, func(t *testing.T) {
			dir := storeWithUnacknowledgedSetting(t, keyOfStore)
			n := orPanic(openServer(t, "log.dirs="+dir, "barnabas.encryption.key.file="+key))
			if err := errors.Join(produceMarker(t, n, "cards"), produceMarker(t, n, "open"), n.Close(context.Background())); err != nil {
				t.Fatal(err)
			}
			if hasMarkerInClear(dir, "cards") || !hasMarkerInClear(dir, "open") {
				t.Errorf("in clear: cards %v, open %v", hasMarkerInClear(dir, "cards"), hasMarkerInClear(dir, "open"))
			}
		})
	}
}

func TestTopicThatLacksItsKeyTakesNoRecords(t *testing.T) {
	t.Parallel()
	n := orPanic(openServer(t, "log.dirs="+storeWithUnacknowledgedSetting(t, "")))
	defer n.Close(context.Background())
	if err := produceMarker(t, n, "cards"); !errors.Is(err, kerr.KafkaStorageError) {
		t.Errorf("a record for the topic without its key: %v", err)
	}
	if err := produceMarker(t, n, "open"); err != nil {
		t.Error(err)
	}
	if problems := strings.Join(n.Problems(), "\n"); !strings.Contains(problems, "no key") {
		t.Errorf("the incidents are %q", problems)
	}

	results, err := n.Store().IncrementalAlterConfigs(t.Context(), metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
		Resource: metadata.ConfigResource{Type: metadata.BrokerResource},
		Changes:  []metadata.ConfigChange{{Name: metadata.EncryptionKey, Value: new("false")}},
	}}})
	if err != nil || results[0].Err != nil {
		t.Fatal(results, err)
	}
	if err := produceMarker(t, n, "cards"); err != nil || len(n.Problems()) > 0 {
		t.Errorf("after the setting is turned off: %v, %q", err, n.Problems())
	}
}
