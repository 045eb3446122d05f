package config

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

const withStore = "barnabas.remote.storage.url=s3://bucket\n"

func settingsOf(text string) map[string]string {
	values := map[string]string{}
	for _, field := range strings.Fields(text) {
		name, value, _ := strings.Cut(field, "=")
		values[name] = value
	}
	return values
}

func TestURLAloneEnablesTiering(t *testing.T) {
	c := mustLoad(t, withStore)
	if e := c.DescribeBroker([]string{RemoteSystemKey})[0]; *e.Value != "true" {
		t.Error(line(e))
	}
	if b := c.Broker(); b.RemoteCopyThreads != 10 || b.RemoteDeleteDelay != 24*time.Hour || b.RemotePathStyle != nil {
		t.Errorf("%+v", b.Tiering)
	}
	for text, want := range map[string]string{
		RemoteSystemKey + "=false":                                   "remove one of the two",
		"remote.log.storage.manager.class.name=a.B":                  RemoteURLKey + " takes its place",
		"remote.log.metadata.manager.class.name=a.B":                 RemoteURLKey + " takes its place",
		remoteEndpointKey + "=http://store\nsecurity.profile=strict": "object store is reached without TLS",
	} {
		if _, err := loadText(t, withStore+text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestTieredTopicsAreValidated(t *testing.T) {
	const on = "remote.storage.enable=true "
	c := mustLoad(t, withStore)
	schema := &Schema{Current: func() *Config { return c }}
	for _, tt := range []struct{ topic, old, next, want string }{
		{"t", "", on + "local.retention.ms=5 local.retention.bytes=5", ""},
		{"t", "", on + "cleanup.policy=delete,compact", "only supports"},
		{"t", "", on + "retention.bytes=4 local.retention.bytes=5", "not be more than retention.bytes property value: 4"},
		{"t", "", on + "local.retention.ms=-1", "must not be -1"},
		{"t", "", on + "local.retention.ms=-1 retention.ms=-1 remote.copy.lag.ms=6", ""},
		{"t", "", on + "local.retention.ms=5 remote.copy.lag.ms=6", "not exceed local.retention.ms (effective value: 5)"},
		{"t", "", "retention.ms=4 local.retention.ms=5", ""},
		{"t", on, on + "remote.log.copy.disable=true", ""},
		{"t", on, on + "remote.log.copy.disable=true local.retention.ms=5", "identical value"},
		{"t", on, "remote.storage.enable=false", "invalid to disable"},
		{"t", on, "", "invalid to disable"},
		{"t", on, "remote.log.delete.on.disable=true", ""},
		{metadata.ShareStateTopic, "", on, "internal topic"},
		{metadata.SchemasTopic, "", on, "internal topic"},
	} {
		err := schema.Validate(metadata.ConfigResource{Type: metadata.TopicResource, Name: tt.topic}, settingsOf(tt.next), settingsOf(tt.old))
		if (err == nil) != (tt.want == "") || (err != nil && !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}

func TestLocalRetentionAndCopyLagAreResolved(t *testing.T) {
	const ms = int64(time.Millisecond)
	for text, want := range map[string][4]int64{
		"retention.ms=9 retention.bytes=8":                                   {9 * ms, 8, 0, 8},
		"retention.ms=-1 remote.copy.lag.ms=-1":                              {-1, -1, -1, -1},
		"local.retention.ms=5 local.retention.bytes=4 remote.copy.lag.ms=-1": {5 * ms, 4, 5 * ms, 4},
		"retention.ms=9 local.retention.ms=5 remote.log.copy.disable=true":   {9 * ms, -1, 0, -1},
	} {
		c := mustLoad(t, withStore).Topic(settingsOf(text))
		if got := [4]int64{int64(c.LocalRetentionAge), c.LocalRetentionSize, int64(c.RemoteCopyLag), c.RemoteCopyLagSize}; got != want {
			t.Errorf("%s: %v, want %v", text, got, want)
		}
	}
}

func TestDefaultPolicyDoesNotCompactTieredTopic(t *testing.T) {
	if mustLoad(t, withStore+"log.cleanup.policy=compact").Topic(settingsOf("remote.storage.enable=true")).Compact {
		t.Error("the topic is compacted")
	}
}
