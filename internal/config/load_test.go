package config

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"
)

// loadText loads a properties text as server.properties.
func loadText(t *testing.T, text string, overrides ...string) (*Config, error) {
	t.Helper()
	return Load(Options{
		File: "server.properties", Overrides: overrides, DefaultDataDir: "/data",
		ReadFile: func(name string) ([]byte, error) {
			if name == "server.properties" {
				return []byte(text), nil
			}
			return nil, os.ErrNotExist
		},
	})
}

func mustLoad(t *testing.T, text string, overrides ...string) *Config {
	t.Helper()
	c, err := loadText(t, text, overrides...)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestNoFileAtAllIsAWorkingSingleNode(t *testing.T) {
	c, err := Load(Options{Environ: []string{"HOME=/home/x"}, Geteuid: func() int { return 1000 }})
	if err != nil {
		t.Fatal(err)
	}
	b := c.Broker()
	if len(b.Listeners) != 1 || b.Listeners[0].Name != "PLAINTEXT" || b.Listeners[0].Port != 9092 || b.Listeners[0].Host != "localhost" {
		t.Errorf("listeners %+v", b.Listeners)
	}
	if !b.Listeners[0].Advertised || !b.Listeners[0].InterBroker {
		t.Errorf("listener %+v is not advertised and inter-broker", b.Listeners[0])
	}
	if got := b.LogDirs; len(got) != 1 || got[0] != "/home/x/.local/share/barnabas" {
		t.Errorf("log dirs %v", got)
	}
	if b.Group.InitialRebalanceDelay != 3*time.Second || b.Topics.NumPartitions != 1 || b.NodeID != -1 {
		t.Errorf("broker %+v", b)
	}
	if len(c.Notes()) != 0 {
		t.Errorf("notes %v", c.Notes())
	}
	topic := c.Topic(nil)
	if topic.SegmentSize != 1<<30 || topic.RetentionAge != 168*time.Hour || !topic.ProducerCodec || !topic.Delete {
		t.Errorf("topic %+v", topic)
	}
}

func TestMisspeltKeyIsReportedWithLineAndNearestKey(t *testing.T) {
	c := mustLoad(t, "node.id=1\n\nlog.retention.huors=5\n")
	notes := c.Notes()
	if len(notes) != 1 || notes[0].Kind != NoteUnknownKey || notes[0].Line != 3 || notes[0].Nearest != "log.retention.hours" {
		t.Fatalf("notes %v", notes)
	}
}

func TestBadValuesAreAllNamedWithPlaceReasonAndAllowedValues(t *testing.T) {
	_, err := loadText(t, "num.io.threads=0\nlog.segment.bytes=1g\nssl.key.password=geheim\n", "compression.type=rar")
	var ps Problems
	if !errors.As(err, &ps) || len(ps) != 3 {
		t.Fatalf("%v", err)
	}
	for i, want := range []string{
		"server.properties:1: num.io.threads=0: Value must be at least 1 (allowed: [1,...])",
		"server.properties:2: log.segment.bytes=1g: Not a number of type INT (allowed: [14,...])",
		"command line: compression.type=rar: String must be one of: uncompressed, zstd, lz4, snappy, " +
			"gzip, producer (allowed: [uncompressed, zstd, lz4, snappy, gzip, producer])",
	} {
		if ps[i].Error() != want {
			t.Errorf("%d: %s", i, ps[i])
		}
	}
}

// A rule over several keys is also applied if another key is invalid. It does not report the invalid key again.
func TestAllProblemsAreNamedAtOnce(t *testing.T) {
	_, notes, err := Check(Options{Overrides: []string{
		"num.partitions=none", "node.id=first", "process.roles=broker,controller", "controller.quorum.voters=1@localhost:9093", "controller.listener.names=C",
		"listeners=C://:9093,PLAINTEXT://:9092", "connection.failed.authentication.delay.ms=900000", "num.partition=2",
	}})
	var ps Problems
	if !errors.As(err, &ps) {
		t.Fatal(err)
	}
	var names []string
	for _, p := range ps {
		names = append(names, p.Name)
	}
	if want := "node.id num.partitions connection.failed.authentication.delay.ms"; strings.Join(names, " ") != want {
		t.Errorf("problems of %q, want %s\n%v", names, want, err)
	}
	if len(notes) == 0 || notes[0].Nearest != "num.partitions" {
		t.Errorf("notes %v", notes)
	}
}

func TestZooKeeperConnectCanBeUnset(t *testing.T) {
	if z := mustLoad(t, "broker.id=3\nzookeeper.connect=localhost:2181/kafka\n").Broker().ZooKeeper; z.Connect != "localhost:2181/kafka" ||
		z.ConnectionTimeout != 18*time.Second {
		t.Errorf("%+v", z)
	}
	if c := mustLoad(t, "broker.id=3\nzookeeper.connect=localhost:2181\n", "zookeeper.connect=").Broker(); c.NodeID != 3 || c.ZooKeeper.Connect != "" {
		t.Errorf("node id %d, %+v", c.NodeID, c.ZooKeeper)
	}
}

func TestHeartbeatsMustBeMoreOftenThanSessionsEnd(t *testing.T) {
	for _, kind := range []string{"consumer", "share", "streams"} {
		_, err := loadText(t,
			strings.ReplaceAll("group.KIND.min.session.timeout.ms=9000\ngroup.KIND.session.timeout.ms=9000\ngroup.KIND.heartbeat.interval.ms=9000\n", "KIND", kind))
		if err == nil || !strings.Contains(err.Error(), "heartbeat.interval.ms=9000: must be less than group."+kind+".session.timeout.ms") {
			t.Errorf("%s: %v", kind, err)
		}
	}
}

func TestLogLevelTakesAllLevelsOfKafka(t *testing.T) {
	for text, want := range map[string]string{"trace": "TRACE", "FATAL": "FATAL", "Info": "INFO"} {
		if got := mustLoad(t, "barnabas.log.level="+text).Broker().LogLevel; got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

// Controllers often share a file or a template with brokers, and have other directories.
func TestOnlyBrokersCheckCordonedDirs(t *testing.T) {
	const common = "node.id=1\ncontroller.quorum.voters=1@h:9093\ncontroller.listener.names=CONTROLLER\ncordoned.log.dirs=/other\n"
	mustLoad(t, common+"process.roles=controller\nlisteners=CONTROLLER://:9093")
	_, err := loadText(t, common+"process.roles=broker,controller\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093")
	if err == nil || !strings.Contains(err.Error(), "is not in log.dirs") {
		t.Errorf("a broker: %v", err)
	}
}

func TestRejectedGroupProtocolsAreNamedInOneWarning(t *testing.T) {
	for protocols, want := range map[string]string{"classic": "consumer and streams", "classic,consumer": "streams", "classic,consumer,streams": ""} {
		notes := Collapse(mustLoad(t, "group.coordinator.rebalance.protocols="+protocols).Notes())
		isNamed := len(notes) == 1 && notes[0].Warn() && strings.Contains(notes[0].Message, "members of "+want+" groups")
		if isNamed != (want != "") || (want == "" && len(notes) > 0) {
			t.Errorf("%s: notes %v", protocols, notes)
		}
	}
}
