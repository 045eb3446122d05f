package config

import (
	"errors"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// alterDeviations are alterations to which Barnabas responds differently from Apache 3.9.2, with the reasons.
var alterDeviations = map[string]string{
	"1 =log.cleaner.threads=0":                                                    "Apache fails with / by zero; same code",
	"1 =listeners=PLAINTEXT://:1":                                                 "another sentence, same code",
	"1 =advertised.listeners=PLAINTEXT://foo:1":                                   "another sentence, same code",
	"1 =max.connections.per.ip.overrides=foo":                                     "a sentence instead of an index, same code",
	"1 =max.connections.per.ip.overrides=127.0.0.1:x":                             "a sentence instead of a parser's, same code",
	"1 =log.cleaner.min.compaction.lag.ms=5 =log.cleaner.max.compaction.lag.ms=4": "Apache takes it, and then rejects every alteration of every topic",
	"1 =metric.reporters=foo.Bar":                                                 "Java classes are kept and shown here, never loaded",
	"s =interval.ms=x":                                                            "Apache returns UNKNOWN_SERVER_ERROR",
	"g =consumer.session.timeout.ms=50000":                                        "3.9 has no GROUP resource",
	"1 =node.id=5 =broker.rack=x":                                                 "the first key by name, same code",
	"own =segment.bytes=1048576 =message.format.version=2.8":                      "follows from Apache's taking of the compaction lags before",
}

// TestAlterationsAreJudgedAsApacheDoes replays SET alterations that Apache 3.9.2 judged.
func TestAlterationsAreJudgedAsApacheDoes(t *testing.T) {
	data, err := os.ReadFile("testdata/apache-3.9.2/alters.txt")
	if err != nil {
		t.Fatal(err)
	}
	c := goldenConfig(t)
	schema := &Schema{Current: func() *Config { return c }}
	judged := 0
	for _, line := range strings.Split(strings.TrimSpace(string(data)), "\n") {
		f := strings.Split(line, "\t")
		values, ok := sets(f[2])
		kind, err := strconv.Atoi(f[0])
		if f[0] == "create" {
			kind, err = int(metadata.TopicResource), nil
			values, ok = sets("=" + strings.ReplaceAll(f[2], " ", " ="))
		}
		if !ok || err != nil || f[1] == "missing" || kind == 99 || f[1] == "7" || f[1] == "x" {
			continue // judged by others: operations, duplicates, which resources there are
		}
		judged++
		err = schema.Validate(metadata.ConfigResource{Type: metadata.ResourceType(kind), Name: f[1]}, values, nil)
		code, message := protocol.None, "<null>"
		var pe *protocol.Error
		if errors.As(err, &pe) {
			code, message = pe.Code, pe.Message
		}
		wantCode, _ := strconv.Atoi(f[3])
		want := unwrapped(f[4])
		if int(code) == wantCode && (message == want || strings.TrimPrefix(want, "requirement failed: ") == message) {
			if alterDeviations[f[1]+" "+f[2]] != "" {
				t.Errorf("%s does not deviate any more", f[2])
			}
			continue
		}
		why := alterDeviations[f[1]+" "+f[2]]
		if why == "" || (strings.Contains(why, "same code") && int(code) != wantCode) {
			t.Errorf("%s %s %s:\n got %d %s\nwant %d %s", f[0], f[1], f[2], code, message, wantCode, want)
		}
	}
	if judged < 60 {
		t.Errorf("only %d alterations judged", judged)
	}
}

// scalaSet is how Apache's messages show the keys that they are about.
var scalaSet = regexp.MustCompile(`: (?:Hash)?Set\((.*)\)$`)

// sets reads "=a=b =c=d", alterations that only set.
func sets(ops string) (map[string]string, bool) {
	values := make(map[string]string)
	for _, op := range strings.Split(ops, " =") {
		op = strings.TrimPrefix(op, "=")
		name, value, ok := strings.Cut(op, "=")
		if _, twice := values[name]; !ok || twice || strings.HasPrefix(op, "+") || strings.HasPrefix(op, "~") || strings.HasPrefix(op, "-") {
			return nil, name == ""
		}
		values[name] = value
	}
	return values, true
}

// unwrapped takes off what Apache wraps round the message of some of its exceptions, and round the names of keys.
func unwrapped(message string) string {
	message = scalaSet.ReplaceAllString(message, ": $1")
	message = strings.TrimPrefix(message, "Invalid value org.apache.kafka.common.config.ConfigException: ")
	return strings.TrimSuffix(message, " for configuration Invalid dynamic configuration")
}

// TestAlterationsOfGroupsAreJudgedAsApacheDoes replays what Apache 4.4.0 judged.
func TestAlterationsOfGroupsAreJudgedAsApacheDoes(t *testing.T) {
	data, err := os.ReadFile("testdata/apache-4.4.0/group-alters.txt")
	if err != nil {
		t.Fatal(err)
	}
	c := mustLoad(t, "")
	schema := &Schema{Current: func() *Config { return c }}
	for _, line := range strings.Split(strings.TrimSpace(string(data)), "\n") {
		f := strings.Split(line, "\t")
		kind, _ := strconv.Atoi(f[0])
		values, _ := sets(f[2])
		got := "0\t<null>"
		var pe *protocol.Error
		err := schema.Validate(metadata.ConfigResource{Type: metadata.ResourceType(kind), Name: f[1]}, values, nil)
		if errors.As(err, &pe) {
			got = strconv.Itoa(int(pe.Code)) + "\t" + pe.Message
		}
		if want := f[3] + "\t" + f[4]; got != want {
			t.Errorf("%s:\n got %s\nwant %s", f[2], got, want)
		}
	}
}

// log.roll.ms below 1 would give each batch a segment of its own.
func TestSegmentAgeMustBePositive(t *testing.T) {
	c := mustLoad(t, "")
	for _, value := range []string{"log.roll.ms=0", "log.roll.ms=-1", "log.roll.jitter.ms=-1"} {
		name, n, _ := strings.Cut(value, "=")
		for _, perBroker := range []bool{false, true} {
			err := c.ValidateBroker(map[string]string{name: n}, perBroker)
			if !errors.Is(err, protocol.ErrInvalidRequest) || !strings.Contains(err.Error(), name+" must be greater") {
				t.Errorf("%s: %v", value, err)
			}
		}
	}
}

// The controller that checks an alteration may be another broker, or a node that is not a broker. It knows the altered
// settings only from the store.
func TestThreadsAreComparedWithWhatIsStored(t *testing.T) {
	c := mustLoad(t, "")
	schema := &Schema{Current: func() *Config { return c }, Node: 1}
	for _, name := range []string{"", "1", "2"} {
		r := metadata.ConfigResource{Type: metadata.BrokerResource, Name: name}
		old := map[string]string{"num.replica.fetchers": "2"}
		if err := schema.Validate(r, map[string]string{"num.replica.fetchers": "4"}, old); err != nil {
			t.Errorf("broker %q, from 2 to 4: %v", name, err)
		}
		if err := schema.Validate(r, map[string]string{"num.replica.fetchers": "5"}, old); err == nil {
			t.Errorf("broker %q, from 2 to 5: accepted", name)
		}
	}
}

func TestListenerPrefixIsRejectedWhereItHasNoEffect(t *testing.T) {
	c, err := Load(Options{})
	if err != nil {
		t.Fatal(err)
	}
	const prefix = "listener.name.plaintext."
	rejected := map[string]string{"ssl.principal.mapping.rules": "DEFAULT", "plain.connections.max.reauth.ms": "1", "max.connections.per.ip": "1"}
	for _, k := range Keys(ScopeBroker) {
		if k.Release == ReleaseOwned {
			rejected[k.Name] = k.Default
		}
	}
	for key, value := range rejected {
		if err := c.ValidateBroker(map[string]string{prefix + key: value}, true); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("%s: %v", key, err)
		}
	}
	// A value that Apache Kafka has stored does not block the keys that have an effect.
	values := map[string]string{prefix + "ssl.principal.mapping.rules": "DEFAULT"}
	c, _ = c.WithDynamic(values, nil)
	for _, key := range []string{"max.connections", "ssl.keystore.location", "oauthbearer.sasl.oauthbearer.expected.issuer"} {
		values[prefix+key] = "1"
	}
	if err := c.ValidateBroker(values, true); err != nil {
		t.Error(err)
	}
}
