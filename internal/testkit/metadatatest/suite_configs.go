package metadatatest

import (
	"cmp"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func incrementalAlterConfigs(t *testing.T, e *env) {
	e.broker(1)
	e.create("t")
	topic := metadata.ConfigResource{Type: metadata.TopicResource, Name: "t"}
	alter := func(r metadata.ConfigResource, changes ...metadata.ConfigChange) error {
		out, err := e.IncrementalAlterConfigs(e.ctx, metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{Resource: r, Changes: changes}}})
		if err != nil || len(out) != 1 || out[0].Resource != r {
			t.Fatalf("%+v, %v", out, err)
		}
		return out[0].Err
	}
	value := func(key string) string { return e.Image().Config(metadata.TopicResource, "t")[key] }
	set := func(key, v string) metadata.ConfigChange { return metadata.ConfigChange{Name: key, Value: &v} }
	op := func(op metadata.ConfigOp, key, v string) metadata.ConfigChange {
		return metadata.ConfigChange{Name: key, Op: op, Value: &v}
	}
	e.is("set", alter(topic, set("retention.ms", "5"), set("flush.ms", "9")), protocol.None, "")
	e.is("append to the default", alter(topic, op(metadata.ConfigAppend, "cleanup.policy", "compact")), protocol.None, "")
	if value("retention.ms") != "5" || value("cleanup.policy") != "delete,compact" {
		t.Errorf("%v", e.Image().Config(metadata.TopicResource, "t"))
	}
	e.is("append again", alter(topic, op(metadata.ConfigAppend, "cleanup.policy", "compact")), protocol.None, "")
	e.is("subtract", alter(topic, op(metadata.ConfigSubtract, "cleanup.policy", "delete")), protocol.None, "")
	if value("cleanup.policy") != "compact" {
		t.Errorf("cleanup.policy is %q", value("cleanup.policy"))
	}
	e.is("append to a number", alter(topic, op(metadata.ConfigAppend, "retention.ms", "5")), protocol.ErrInvalidConfig,
		"Can't APPEND to key retention.ms because its type is not LIST.")
	e.is("subtract from a number", alter(topic, op(metadata.ConfigSubtract, "retention.ms", "5")), protocol.ErrInvalidConfig, "Can't SUBTRACT to key")
	e.is("delete", alter(topic, metadata.ConfigChange{Name: "flush.ms", Op: metadata.ConfigDelete}), protocol.None, "")
	e.is("delete what is not there", alter(topic, metadata.ConfigChange{Name: "flush.ms", Op: metadata.ConfigDelete}), protocol.None, "")
	if _, ok := e.Image().Config(metadata.TopicResource, "t")["flush.ms"]; ok {
		t.Error("flush.ms is still there")
	}
	e.is("null", alter(topic, metadata.ConfigChange{Name: "a"}), protocol.ErrInvalidRequest, "Null value not supported for : a")
	e.is("key twice", alter(topic, set("a", "1"), set("a", "2")), protocol.ErrInvalidRequest, "Error due to duplicate config keys")
	e.is("operation", alter(topic, op(9, "a", "1")), protocol.ErrInvalidRequest, "Unknown operations type 9")
	e.is("bad value", alter(topic, set("retention.ms", "soon"), set("flush.ms", "1")), protocol.ErrInvalidConfig, "Not a number")
	e.is("unknown key", alter(topic, set("unknown", "1")), protocol.ErrInvalidConfig, "Unknown topic config name: unknown")
	e.is("code of the schema", alter(topic, set("read.only", "1")), protocol.ErrInvalidRequest, "")
	if value("flush.ms") != "" || value("retention.ms") != "5" {
		t.Error("a rejected resource was changed")
	}
	for _, tt := range []struct {
		resource metadata.ConfigResource
		code     protocol.ErrorCode
		text     string
	}{
		{metadata.ConfigResource{Type: metadata.TopicResource, Name: "nosuch"}, protocol.ErrUnknownTopicOrPartition, "The topic 'nosuch' does not exist."},
		{metadata.ConfigResource{Type: metadata.TopicResource, Name: ""}, protocol.ErrInvalidRequest, "Default topic resources are not allowed."},
		{metadata.ConfigResource{Type: metadata.TopicResource, Name: "sp ace"}, protocol.ErrInvalidTopicException, ""},
		{metadata.ConfigResource{Type: metadata.BrokerResource, Name: "one"}, protocol.ErrInvalidRequest, "Unable to parse broker name as a base 10 number."},
		{metadata.ConfigResource{Type: metadata.BrokerResource, Name: "-1"}, protocol.ErrInvalidRequest, "Invalid negative broker ID."},
		{metadata.ConfigResource{Type: metadata.BrokerResource, Name: "7"}, protocol.ErrBrokerIDNotRegistered, "No node with id 7 found."},
		{metadata.ConfigResource{Type: metadata.GroupResource, Name: ""}, protocol.ErrInvalidRequest, "Default group resources are not allowed."},
		{metadata.ConfigResource{Type: 77, Name: "x"}, protocol.ErrInvalidRequest, "Unknown resource type 77"},
		{metadata.ConfigResource{Type: metadata.BrokerResource, Name: "1"}, protocol.None, ""},
		{metadata.ConfigResource{Type: metadata.BrokerResource, Name: ""}, protocol.None, ""},
		{metadata.ConfigResource{Type: metadata.GroupResource, Name: "g"}, protocol.None, ""},
		{metadata.ConfigResource{Type: metadata.ClientMetricsResource, Name: "m"}, protocol.None, ""},
	} {
		if e.Supports(metadata.GroupSettings) != nil && tt.code == protocol.None && tt.resource.Type != metadata.BrokerResource {
			tt.code, tt.text = protocol.ErrUnsupportedVersion, "ZooKeeper"
		}
		key := cmp.Or(map[metadata.ResourceType]string{metadata.TopicResource: "flush.ms", metadata.GroupResource: "consumer.session.timeout.ms",
			metadata.ClientMetricsResource: "interval.ms"}[tt.resource.Type], "some.key")
		e.is(tt.resource.String(), alter(tt.resource, set(key, "50000")), tt.code, tt.text)
		if tt.code == protocol.None && e.Image().Config(tt.resource.Type, tt.resource.Name)[key] != "50000" {
			t.Errorf("%v was not changed", tt.resource)
		}
	}
	reloads := 0
	e.Subscribe(func(d *metadata.Delta, _ *metadata.Image) {
		if slices.Contains(d.Configs, metadata.ConfigResource{Type: metadata.BrokerResource, Name: "1"}) {
			reloads++
		}
	})
	alter(metadata.ConfigResource{Type: metadata.BrokerResource, Name: "1"}, set("some.key", "50000"))
	if reloads != 2 {
		t.Errorf("a broker's key that is set again caused %d reloads after the first, want 1", reloads-1)
	}
	out, err := e.IncrementalAlterConfigs(e.ctx, metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{
		{Resource: topic, Changes: []metadata.ConfigChange{set("flush.ms", "1")}}, {Resource: topic, Changes: []metadata.ConfigChange{set("flush.ms", "2")}}}})
	if err != nil || len(out) != 2 || value("flush.ms") != "" {
		t.Errorf("%+v, %v", out, err)
	}
	for _, r := range out {
		e.is("resource twice", r.Err, protocol.ErrInvalidRequest, "Each resource must appear at most once.")
	}
	outcome, err := e.IncrementalAlterConfigs(e.ctx, metadata.IncrementalAlterConfigs{ValidateOnly: true, Alterations: []metadata.ConfigAlteration{
		{Resource: topic, Changes: []metadata.ConfigChange{set("flush.ms", "1")}}}})
	if err != nil || outcome[0].Err != nil || value("flush.ms") != "" {
		t.Errorf("validate only: %+v, %v", outcome, err)
	}
}

func alterConfigs(t *testing.T, e *env) {
	e.broker(1)
	e.create("t")
	topic := metadata.ConfigResource{Type: metadata.TopicResource, Name: "t"}
	replace := func(r metadata.ConfigResource, entries ...metadata.ConfigEntry) error {
		out, err := e.AlterConfigs(e.ctx, metadata.AlterConfigs{Replacements: []metadata.ConfigReplacement{{Resource: r, Entries: entries}}})
		if err != nil || len(out) != 1 || out[0].Resource != r {
			t.Fatalf("%+v, %v", out, err)
		}
		return out[0].Err
	}
	e.is("first", replace(topic, metadata.ConfigEntry{Name: "flush.ms", Value: ptr("1")},
		metadata.ConfigEntry{Name: "retention.ms", Value: ptr("2")}), protocol.None, "")
	e.is("second", replace(topic, metadata.ConfigEntry{Name: "retention.ms", Value: ptr("3")}), protocol.None, "")
	if c := e.Image().Config(metadata.TopicResource, "t"); len(c) != 1 || c["retention.ms"] != "3" {
		t.Errorf("%v", c)
	}
	e.is("null", replace(topic, metadata.ConfigEntry{Name: "b"}), protocol.ErrInvalidRequest, "Null value not supported for : b")
	e.is("key twice", replace(topic, metadata.ConfigEntry{Name: "b", Value: ptr("1")}, metadata.ConfigEntry{Name: "b", Value: ptr("2")}),
		protocol.ErrInvalidRequest, "Error due to duplicate config keys")
	e.is("bad value", replace(topic, metadata.ConfigEntry{Name: "retention.ms", Value: ptr("x")}), protocol.ErrInvalidConfig, "")
	e.is("unknown topic", replace(metadata.ConfigResource{Type: metadata.TopicResource, Name: "u"}), protocol.ErrUnknownTopicOrPartition, "")
	out, err := e.AlterConfigs(e.ctx, metadata.AlterConfigs{Replacements: []metadata.ConfigReplacement{{Resource: topic}, {Resource: topic}}})
	if err != nil || len(out) != 2 {
		t.Fatalf("%+v, %v", out, err)
	}
	e.is("resource twice", out[1].Err, protocol.ErrInvalidRequest, "Each resource must appear at most once.")
	e.is("nothing", replace(topic), protocol.None, "")
	if c := e.Image().Config(metadata.TopicResource, "t"); len(c) != 0 {
		t.Errorf("%v", c)
	}

	const clientAuth = "listener.name.apps.ssl.client.auth"
	broker := metadata.ConfigResource{Type: metadata.BrokerResource, Name: "1"}
	e.is("protection", replace(broker, metadata.ConfigEntry{Name: clientAuth, Value: ptr("required")},
		metadata.ConfigEntry{Name: "log.cleaner.threads", Value: ptr("2")}), protocol.None, "")
	e.is("a login setting is left out", replace(broker, metadata.ConfigEntry{Name: "log.cleaner.backoff.ms", Value: ptr("1")}),
		protocol.ErrInvalidRequest, "")
	if c := e.Image().Config(broker.Type, broker.Name); len(c) != 2 || c[clientAuth] != "required" || c["log.cleaner.threads"] != "2" {
		t.Errorf("%v", c)
	}
}
