package drift

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const day = 24 * time.Hour

func configOf(t *testing.T, lines string) *config.Config {
	t.Helper()
	c, err := config.Load(config.Options{SecureListeners: true, Overrides: append([]string{"listeners=PLAINTEXT://:9092"}, strings.Fields(lines)...)})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func describeAll(differences []Difference) string {
	var texts []string
	for _, d := range differences {
		texts = append(texts, fmt.Sprintf("%d: %s", d.Broker, d))
	}
	return strings.Join(texts, "\n")
}

func noReplicas() map[int32]int { return nil }

func TestDifferencesAreThoseOfEffect(t *testing.T) {
	const sasl = "listeners=SASL_PLAINTEXT://:9092,PLAINTEXT://:9094 sasl.enabled.mechanisms="
	const acls, registry = "authorizer.class.name=kafka.security.authorizer.AclAuthorizer ", "barnabas.http.listeners=HTTP://127.0.0.1:808"
	for _, tt := range []struct{ first, second, want string }{
		{"log.retention.hours=720", "", "2: log.retention.hours=168, but log.retention.hours=720 on brokers [1]"},
		{"log.retention.hours=1", "log.retention.ms=3600000 log.retention.hours=5", ""},
		{"log.retention.hours=-1", "log.retention.ms=-1", ""},
		{"log.cleanup.policy=compact,delete", "log.cleanup.policy=delete,compact", ""},
		{"super.users=User:a;User:b", "super.users=User:b;User:a", ""},
		{"super.users=User:a", "super.users=User:a;User:b", "2: super.users is not as on brokers [1]"},
		{"", "allow.everyone.if.no.acl.found=FALSE", ""},
		{"", "allow.everyone.if.no.acl.found=true", "2: allow.everyone.if.no.acl.found is not as on brokers [1]"},
		{"authorizer.class.name=kafka.security.authorizer.AclAuthorizer", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", ""},
		{"authorizer.class.name=kafka.security.authorizer.AclAuthorizer", "", "2: authorizer.class.name not set, but authorizer.class.name set on brokers [1]"},
		{acls + registry + "1", acls, "2: barnabas.http.listeners not set, but barnabas.http.listeners set on brokers [1]"},
		{acls + registry + "1", acls + registry + "2", ""},
		{registry + "1", "", ""}, // without an authorizer no broker protects _schemas
		{"delegation.token.secret.key=one", "delegation.token.secret.key=two", ""},
		{"delegation.token.secret.key=one", "", "2: delegation.token.secret.key not set, but delegation.token.secret.key set on brokers [1]"},
		{"sasl.enabled.mechanisms=PLAIN num.io.threads=3", "", ""}, // no listener has SASL
		{sasl + "SCRAM-SHA-512", sasl + "PLAIN listener.name.sasl_plaintext.sasl.enabled.mechanisms=SCRAM-SHA-512", ""},
		{sasl + "SCRAM-SHA-512", sasl + "SCRAM-SHA-256", "2: sasl.enabled.mechanisms=SCRAM-SHA-256, but sasl.enabled.mechanisms=SCRAM-SHA-512 on brokers [1]"},
		{sasl + "SCRAM-SHA-512", "", ""}, // a listener is being added
	} {
		if got := describeAll(Compare(map[int32]Settings{1: Of(configOf(t, tt.first)), 2: Of(configOf(t, tt.second))}, noReplicas)); got != tt.want {
			t.Errorf("%q beside %q:\n got %s\nwant %s", tt.first, tt.second, got, tt.want)
		}
	}
}

// During an upgrade, the brokers of the earlier version have another default. If the advice were to set their value for the cluster, an
// operator who followed it would turn the syncs off for good.
func TestAdviceDoesNotPinTheDefaultOfAnEarlierVersion(t *testing.T) {
	for _, tt := range []struct {
		source    kmsg.ConfigSource
		own, want string
	}{
		{kmsg.ConfigSourceDefaultConfig, "", "finish the upgrade"},
		{kmsg.ConfigSourceDefaultConfig, "log.retention.bytes=5", "`barnabas config set cluster log.retention.bytes=-1`"},
		{kmsg.ConfigSourceStaticBrokerConfig, "", "`barnabas config set cluster barnabas.durable=off`"},
	} {
		earlier := Of(configOf(t, ""))
		earlier[keyDurable] = Value{Text: "off", Written: keyDurable + "=off", Source: tt.source}
		differences := Compare(map[int32]Settings{1: earlier, 2: earlier, 3: Of(configOf(t, tt.own))}, noReplicas)
		if got := Advice(differences); !strings.Contains(got, tt.want) {
			t.Errorf("%s:\n got %s\nwant %s", describeAll(differences), got, tt.want)
		}
	}
}

func TestNewBrokersDifferEvenIfTheyAreMore(t *testing.T) {
	old, added := Of(configOf(t, "log.retention.hours=720")), Of(configOf(t, ""))
	got := Compare(map[int32]Settings{1: added, 2: added, 3: old}, func() map[int32]int { return map[int32]int{1: 1, 3: 50} })
	if len(got) != 2 || got[0].Broker != 1 || got[1].Broker != 2 {
		t.Error(describeAll(got))
	}
}

// The entries are what Apache Kafka 3.9.2 returned. It hides super.users, and lacks the keys of Barnabas.
func TestApacheBrokerDiffersOnlyInWhatItShows(t *testing.T) {
	response, err := os.ReadFile("testdata/apache-3.9.2.txt")
	if err != nil {
		t.Fatal(err)
	}
	var entries []config.Entry
	for line := range strings.Lines(string(response)) {
		f := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		e := config.Entry{Name: f[0], IsSensitive: f[3] == "sensitive=true", Source: kmsg.ConfigSource(f[2][len("source=")] - '0')}
		if f[1] != "<null>" {
			e.Value = &f[1]
		}
		entries = append(entries, e)
	}
	for ours, want := range map[string]string{
		"log.retention.hours=5 super.users=User:b barnabas.durable=on": "",
		"": "2: log.retention.hours=168, but log.retention.minutes=300 on brokers [1]",
		"log.retention.hours=5 allow.everyone.if.no.acl.found=true": "2: allow.everyone.if.no.acl.found is not as on brokers [1]",
	} {
		if got := describeAll(Compare(map[int32]Settings{1: settingsFromEntries(entries), 2: Of(configOf(t, ours))}, noReplicas)); got != want {
			t.Errorf("%q:\n got %s\nwant %s", ours, got, want)
		}
	}
}

func TestFloorRaisesOnlyWhatATopicInherits(t *testing.T) {
	const compact = "log.cleanup.policy=compact "
	for _, tt := range []struct {
		own, other string
		topic      map[string]string
		raise      func(*log.Config)
	}{
		{"", "log.retention.hours=720", nil, func(c *log.Config) { c.RetentionAge = 30 * day }},
		{"", "log.retention.hours=-1", nil, func(c *log.Config) { c.RetentionAge = log.Forever }},
		{"", "log.retention.hours=1", nil, nil},
		{"log.retention.hours=-1", "", nil, nil},
		{"", "log.retention.hours=720", map[string]string{"retention.ms": "1000"}, nil},
		{"log.retention.bytes=1000", "log.retention.bytes=5000", nil, func(c *log.Config) { c.RetentionSize = 5000 }},
		{"", compact, nil, func(c *log.Config) { c.RetentionAge = -1 }},
		{"", compact, map[string]string{"retention.ms": "1000"}, func(c *log.Config) { c.RetentionAge = -1 }},
		{"", compact, map[string]string{"cleanup.policy": "delete"}, nil},
		{compact, "", nil, func(c *log.Config) { c.MinCompactLag = log.Forever }},
		{"", "", map[string]string{"cleanup.policy": "compact"}, nil},
		{compact, compact + "log.cleaner.delete.retention.ms=172800000", nil, func(c *log.Config) { c.DeleteRetention = 2 * day }},
		{compact, compact + "log.cleaner.min.compaction.lag.ms=1000", nil, func(c *log.Config) { c.MinCompactLag = time.Second }},
	} {
		var f Floor
		f.raise(Of(configOf(t, tt.other)))
		own := configOf(t, tt.own).Topic(tt.topic)
		want := *own
		if tt.raise != nil {
			tt.raise(&want)
		}
		if got := f.Apply(own, tt.topic); *got != want {
			t.Errorf("%q beside %q, topic %v:\n got %+v\nwant %+v", tt.own, tt.other, tt.topic, *got, want)
		}
	}
}

// cluster is the surroundings of the monitor of broker 1. The other brokers have no digests, like those of Apache Kafka.
type cluster struct {
	t       *testing.T
	monitor *Monitor
	image   *metadata.Image

	mu       sync.Mutex
	own      *config.Config
	settings map[int32]Settings // a broker without an entry does not respond
	asked    atomic.Int64
}

// newCluster starts the monitor in a cluster whose brokers are registered. Only broker 1 runs.
func newCluster(t *testing.T, own string, brokers int32) *cluster {
	c := &cluster{t: t, image: metadata.EmptyImage(), own: configOf(t, own), settings: map[int32]Settings{}}
	c.monitor = New(Options{NodeID: 1, Clustered: true, OnFloor: func() {},
		Config: func() *config.Config {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.own
		},
		Ask: func(_ context.Context, id int32, _ []adminapi.SettingsDigest) (adminapi.ComparedSettings, error) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.asked.Add(1)
			if c.settings[id] == nil {
				return adminapi.ComparedSettings{}, errors.New("unreachable")
			}
			return adminapi.ComparedSettings{Settings: c.settings[id], ClockMs: c.settings[id].clockMs()}, nil
		}})
	for id := int32(1); id <= brokers; id++ {
		c.register(id, id != 1)
	}
	c.keeps("before the monitor runs", log.Forever)
	go c.monitor.Run(t.Context())
	return c
}

func (c *cluster) apply(r metadata.Record) {
	d := metadata.NewDraft(c.image)
	if err := d.Apply(r); err != nil {
		c.t.Fatal(err)
	}
	image, delta := d.Finish(c.image.Version() + 1)
	c.image = image
	c.monitor.Apply(delta, image)
}

func (c *cluster) register(id int32, fenced bool) {
	c.apply(&metadata.BrokerRecord{Broker: metadata.Broker{ID: id, Epoch: c.image.Version() + 1, Incarnation: protocol.NewUUID(), Fenced: fenced}})
}

func (c *cluster) start(id int32, lines string) {
	c.mu.Lock()
	c.settings[id] = Of(configOf(c.t, lines))
	c.mu.Unlock()
	c.register(id, false)
}

// keeps checks, a second later, for how long broker 1 keeps the records of a topic without settings.
func (c *cluster) keeps(when string, want time.Duration) {
	c.t.Helper()
	time.Sleep(time.Second)
	got := c.monitor.Report().Floor.Apply(c.own.Topic(nil), nil).RetentionAge
	if got < 0 {
		got = log.Forever
	}
	if got != want {
		c.t.Errorf("%s: records are kept for %v, not %v", when, got, want)
	}
}

func TestBrokerKeepsEverythingUntilItHasHeardTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "", 5)
		c.keeps("all others are down", log.Forever)
		c.start(2, "")
		c.keeps("two of five run", log.Forever)
		c.register(4, false)
		c.start(3, "log.retention.hours=720")
		c.keeps("a running broker does not respond", log.Forever)
		c.register(4, true)
		c.keeps("three of five have responded", 30*day)
		c.register(3, true)
		c.keeps("the broker with the longest retention is down", 30*day)
		c.apply(&metadata.RemoveBrokerRecord{ID: 3, Epoch: c.image.Broker(3).Epoch})
		c.keeps("it is removed", 7*day)
	})
}

func TestRollingChangeEndsWithTheLastBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "log.retention.hours=48 offsets.retention.minutes=60", 3)
		c.start(2, "")
		c.start(3, "")
		c.keeps("one broker is changed", 7*day)
		if got := c.monitor.Report().Floor.Offsets; got != 7*day {
			t.Errorf("offsets are kept for %v", got)
		}
		c.start(2, "log.retention.hours=48 offsets.retention.minutes=60")
		c.keeps("two are changed", 7*day)
		c.start(3, "log.retention.hours=48 offsets.retention.minutes=60")
		c.keeps("all are changed", 2*day)

		before := c.asked.Load()
		time.Sleep(time.Hour)
		synctest.Wait()
		if r := c.monitor.Report(); !r.isCertain || len(r.Differences) > 0 || c.asked.Load()-before > 2*int64(time.Hour/idlePause) {
			t.Errorf("%d requests in an hour, and %+v", c.asked.Load()-before, r)
		}
	})
}

func TestValueOfTheClusterNeedsNoResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "", 2)
		set := func(values map[string]string) {
			c.mu.Lock()
			c.own, _ = c.own.WithDynamic(nil, values)
			c.mu.Unlock()
			c.register(2, true)
		}
		set(map[string]string{keyAge: "1000", keyPolicy: "delete"})
		c.keeps("the other broker was never heard", time.Second)
		c.start(2, "log.retention.hours=720")
		c.keeps("the other broker has a longer retention in its file", time.Second)
		set(map[string]string{keyAge: "2000"})
		c.keeps("the other broker is down", 2*time.Second)
	})
}
