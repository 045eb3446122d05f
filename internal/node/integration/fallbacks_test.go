package integration

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/clock"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
)

// openWithOurDefaults starts a node that, unlike a test broker, does not have Apache Kafka's defaults.
func openWithOurDefaults(t *testing.T, c *clock.Clock, more ...string) (*node.Node, clients) {
	settings, err := config.Load(config.Options{Overrides: append([]string{"listeners=PLAINTEXT://127.0.0.1:0", "barnabas.admin.listener=",
		"log.dirs=" + t.TempDir(), "offsets.topic.num.partitions=1"}, more...)})
	if err != nil {
		t.Fatal(err)
	}
	n, err := node.Open(t.Context(), node.Options{Config: settings, Clock: c, NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close(context.Background()) })
	client, err := kgo.NewClient(kgo.SeedBrokers(n.Broker().Addresses()["PLAINTEXT"]), kgo.AllowAutoTopicCreation(), kgo.MetadataMinAge(10*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return n, clients{kadm.NewClient(client), client}
}

func TestBackfillProducerIsRemembered(t *testing.T) {
	n, a := openWithOurDefaults(t, nil)
	if err := a.producer.ProduceSync(t.Context(), &kgo.Record{Topic: "old", Timestamp: time.Now().Add(-48 * time.Hour)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	n.Broker().Parts().Logs.RunProducerExpiration()
	described, err := a.DescribeProducers(t.Context(), kadm.TopicsSet{"old": {0: {}}})
	if err != nil || len(described.SortedProducers()) != 1 {
		t.Errorf("the producer is forgotten: %+v, %v", described, err)
	}
}

func TestOffsetsOutlastSevenDaysUnlessTheSettingIsWritten(t *testing.T) {
	for setting, keepsLedger := range map[string]bool{"num.partitions=1": true, "offsets.retention.minutes=10080": false} {
		now := new(clock.Clock)
		_, a := openWithOurDefaults(t, now, setting)
		var offsets kadm.Offsets
		for topic, retention := range map[string]string{"ledger": "31536000000", "clicks": "3600000"} {
			if _, err := a.CreateTopic(t.Context(), 1, 1, map[string]*string{"retention.ms": &retention}, topic); err != nil {
				t.Fatal(err)
			}
			offsets.AddOffset(topic, 0, 0, -1)
		}
		if err := a.CommitAllOffsets(t.Context(), "monthly", offsets); err != nil {
			t.Fatal(err)
		}
		now.Advance(30*24*time.Hour, func() {})
		testkit.Eventually(t, "only the offsets whose records are kept, with "+setting, func() bool {
			left, _ := a.FetchOffsets(t.Context(), "monthly")
			return len(left["clicks"]) == 0 && (len(left["ledger"]) == 1) == keepsLedger
		})
	}
}

// newClusterKeySetting creates a key file, and returns the setting that names it.
func newClusterKeySetting(t *testing.T) string {
	key := filepath.Join(t.TempDir(), "cluster.key")
	if cli.Run([]string{"key", "create", key}, cli.Streams{Stdout: t.Output(), Stderr: t.Output(), Getenv: func(string) string { return "" }}) != 0 {
		t.Fatal("no key")
	}
	return "barnabas.encryption.key.file=" + key
}

func TestInitialTopicIsEncryptedLikeItsNamesake(t *testing.T) {
	settings := []string{"listeners=PLAINTEXT://127.0.0.1:0", "barnabas.admin.listener=", newClusterKeySetting(t), "log.dirs=" + t.TempDir()}
	n, a := openWithOurDefaults(t, nil, settings...)
	if _, err := a.CreateTopic(t.Context(), 1, 1, map[string]*string{metadata.EncryptionKey: new("true")}, "cards"); err != nil {
		t.Fatal(err)
	}
	if _, err := a.DeleteTopic(t.Context(), "cards"); err != nil {
		t.Fatal(err)
	}
	if err := n.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	c, err := config.Load(config.Options{Overrides: settings, MapEnvironment: true, Environ: []string{"KAFKA_CREATE_TOPICS=cards:1:1,news:1:1"}})
	if err != nil {
		t.Fatal(err)
	}
	again, err := node.Open(t.Context(), node.Options{Config: c, NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close(context.Background())
	for name, want := range map[string]bool{"cards": true, "news": false} {
		if got := again.Broker().Image().Topic(name).IsEncrypted(); got != want {
			t.Errorf("%s is encrypted: %v", name, got)
		}
	}
}

func TestEncryptedTopicDoesNotReturnInClear(t *testing.T) {
	// Without a window, a deletion purges the topic at once.
	n, a := openWithOurDefaults(t, nil, newClusterKeySetting(t), metadata.UndeleteWindowKey+"=0")
	for _, setting := range []string{"true", "false"} {
		if _, err := a.CreateTopic(t.Context(), 1, 1, map[string]*string{metadata.EncryptionKey: &setting}, "cards"); err != nil {
			t.Fatal(err)
		}
		if _, err := a.DeleteTopic(t.Context(), "cards"); err != nil {
			t.Fatal(err)
		}
		a.producer.PurgeTopicsFromClient("cards")
		if err := a.producer.ProduceSync(t.Context(), &kgo.Record{Topic: "cards"}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		if got := n.Broker().Image().Topic("cards").IsEncrypted(); got != metadata.IsTrue(setting) {
			t.Errorf("the namesake had %s=%s, and the new topic is encrypted: %v", metadata.EncryptionKey, setting, got)
		}
		if _, err := a.DeleteTopic(t.Context(), "cards"); err != nil {
			t.Fatal(err)
		}
	}
}
