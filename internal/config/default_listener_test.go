package config

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

func TestOnlyASettingOrTheImageOpensThePort(t *testing.T) {
	for _, tt := range []struct {
		o    Options
		host string
	}{
		{Options{}, "localhost"},
		{Options{Overrides: []string{"node.id=7", "log.retention.hours=1", "zookeeper.connect=", "advertised.listeners="}}, "localhost"},
		{Options{File: "../../deploy/systemd/server.properties"}, "localhost"},
		{Options{MapEnvironment: true}, "localhost"},
		{Options{MapEnvironment: true, Environ: []string{"BARNABAS_CONTAINER=true"}}, ""},
		{Options{Environ: []string{"BARNABAS_CONTAINER=true"}}, ""},
		{Options{Overrides: []string{"listeners=PLAINTEXT://:9092"}}, ""},
		{Options{Overrides: []string{"advertised.listeners=PLAINTEXT://kafka-1:9092"}}, ""},
		{Options{Overrides: []string{"advertised.host.name=kafka-1"}}, ""},
		{Options{Overrides: []string{"advertised.port=9192"}}, ""},
		{Options{Overrides: []string{"host.name=kafka-1"}}, "kafka-1"},
		{Options{Overrides: []string{"port=9192"}}, ""},
		{Options{Overrides: []string{"zookeeper.connect=zk:2181"}}, ""},
		{Options{Overrides: []string{"node.id=1", "controller.quorum.voters=1@kafka-1:9093"}}, ""},
		{Options{Overrides: []string{"node.id=1", "process.roles=broker", "controller.listener.names=CONTROLLER",
			"controller.quorum.bootstrap.servers=kafka-2:9093"}}, ""},
	} {
		tt.o.DefaultDataDir = t.TempDir()
		c, err := Load(tt.o)
		if err != nil {
			t.Fatalf("%+v: %v", tt.o, err)
		}
		l := c.Broker().Listeners[0]
		if l.Host != tt.host || c.IsLocalByDefault() != (tt.host == "localhost") || (tt.host != "" && l.AdvertisedHost != tt.host) {
			t.Errorf("%+v: the listener is %+v, want the host %q", tt.o, l, tt.host)
		}
	}
}

// The package's script decides by the same keys whether an upgrade says how to open the port.
func TestPackageKnowsTheNetworkKeys(t *testing.T) {
	script, err := os.ReadFile("../../deploy/packages/scripts/postinstall.sh")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(script), "\nnetwork_keys='")
	pattern, _, _ := strings.Cut(rest, "'")
	for _, key := range networkKeys {
		if !regexp.MustCompile("^(" + pattern + ")$").MatchString(key) {
			t.Errorf("postinstall.sh does not know %s", key)
		}
	}
}

func TestOnlyAStartWithoutAFileBelongsToItsUser(t *testing.T) {
	for _, tt := range []struct {
		o       Options
		uid     int
		belongs bool
	}{
		{Options{}, 1000, true},
		{Options{Overrides: []string{"log.retention.hours=1"}}, 1000, true},
		{Options{}, 0, false},
		{Options{}, -1, false}, // Windows
		{Options{File: "../../deploy/systemd/server.properties"}, 1000, false},
		{Options{Environ: []string{"BARNABAS_CONTAINER=true"}}, 1000, false},
		{Options{Overrides: []string{"listeners=PLAINTEXT://localhost:9092"}}, 1000, false},
	} {
		tt.o.DefaultDataDir, tt.o.Geteuid = t.TempDir(), func() int { return tt.uid }
		c, err := Load(tt.o)
		if err != nil {
			t.Fatalf("%+v: %v", tt.o, err)
		}
		want := 0
		if tt.belongs && platform.TellsPeerUser() {
			want = tt.uid
		}
		if got := c.OnlyUser(); got != want || strings.Contains(c.LocalSummary(), "own user") != (want != 0) {
			t.Errorf("%+v, run by %d: only the user %d, want %d; %s", tt.o, tt.uid, got, want, c.LocalSummary())
		}
	}
}
