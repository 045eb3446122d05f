package controller

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestAppendAndSubtractListValues(t *testing.T) {
	for _, tt := range []struct {
		list, change         []string
		appended, subtracted []string
	}{
		{[]string{"a", "b", "a"}, []string{"a"}, []string{"a", "b", "a"}, []string{"b", "a"}},
		{[]string{"a", "b", "a"}, []string{"a", "c", "a", "a", "c"}, []string{"a", "b", "a", "c"}, []string{"b"}},
		{nil, []string{"a", "", "a"}, []string{"a", ""}, nil},
	} {
		if got := appendMissing(slices.Clone(tt.list), tt.change); !slices.Equal(got, tt.appended) {
			t.Errorf("%q and %q make %q", tt.list, tt.change, got)
		}
		if got := subtractEach(slices.Clone(tt.list), tt.change); !slices.Equal(got, tt.subtracted) {
			t.Errorf("%q without %q is %q", tt.list, tt.change, got)
		}
	}
}

// The broker that sends a replacement may not have seen the newest entries of a list yet.
func TestReplacementLeavesNodeStateAlone(t *testing.T) {
	defaults := metadata.ConfigResource{Type: metadata.BrokerResource}
	for _, key := range []string{metadata.UsedScramSeedsKey, metadata.UsedApplyEntriesKey, metadata.AuditHeadKey(1)} {
		m := imageAfter(metadata.EmptyImage(), []metadata.Record{&metadata.ConfigRecord{Resource: defaults, Name: key, Value: new("v1,a")}})
		for _, entries := range [][]metadata.ConfigEntry{nil, {{Name: key, Value: new("v1")}}} {
			records, results := New(Options{}).AlterConfigs(m, metadata.AlterConfigs{
				Replacements: []metadata.ConfigReplacement{{Resource: defaults, Entries: entries}}})
			if len(records) > 0 || results[0].Err != nil {
				t.Errorf("%s: %d records, %v", key, len(records), results[0].Err)
			}
		}
	}
}

// kafka-reassign-partitions --bootstrap-controller --cancel removes the throttles of each node that the controller names.
func TestThrottleCanBeRemovedFromAControllerAndNotSet(t *testing.T) {
	c := New(Options{Voters: func() []int32 { return []int32{3000} }})
	for _, tt := range []struct {
		node string
		op   metadata.ConfigOp
		want error
	}{
		{"3000", metadata.ConfigDelete, nil},
		{"3000", metadata.ConfigSet, protocol.ErrInvalidRequest},
		{"3001", metadata.ConfigDelete, protocol.ErrBrokerIDNotRegistered},
	} {
		_, results := c.IncrementalAlterConfigs(metadata.EmptyImage(), metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
			Resource: metadata.ConfigResource{Type: metadata.BrokerResource, Name: tt.node},
			Changes:  []metadata.ConfigChange{{Name: "leader.replication.throttled.rate", Op: tt.op, Value: new("1")}}}}})
		if !errors.Is(results[0].Err, tt.want) {
			t.Errorf("operation %d for node %s: %v, want %v", tt.op, tt.node, results[0].Err, tt.want)
		}
	}
}

func TestReplacementKeepsProtectiveSettings(t *testing.T) {
	defaults := metadata.ConfigResource{Type: metadata.BrokerResource}
	for _, key := range []string{metadata.EncryptionKey, metadata.TenantRulesKey, metadata.PrincipalGroupsKey, metadata.PasswordMinLengthKey} {
		m := imageAfter(metadata.EmptyImage(), []metadata.Record{&metadata.ConfigRecord{Resource: defaults, Name: key, Value: new("true")}})
		records, results := New(Options{}).AlterConfigs(m, metadata.AlterConfigs{Replacements: []metadata.ConfigReplacement{{Resource: defaults}}})
		if len(records) > 0 || results[0].Err != nil {
			t.Errorf("%s: %d records, %v", key, len(records), results[0].Err)
		}
		if !metadata.EndsProtection(defaults.Type, key, "true", "") || metadata.EndsProtection(defaults.Type, key, "", "true") {
			t.Errorf("only the removal of %s ends a protection", key)
		}
	}
}

func TestReplacementThatLeavesOutALoginSettingIsRejected(t *testing.T) {
	const prefix = "listener.name.a."
	const trust = prefix + "ssl.truststore.location=a " + prefix + "ssl.truststore.password=b "
	for _, tt := range []struct{ present, named, want string }{
		{present: "ssl.client.auth=required " + prefix + "ssl.keystore.location=a", want: "ssl.client.auth"},
		{present: trust + prefix + "ssl.client.auth=requested", want: "ssl.client.auth ssl.truststore.location ssl.truststore.password"},
		{present: trust + prefix + "ssl.client.auth=required", named: prefix + "ssl.truststore.certificates", want: "ssl.client.auth"},
		{present: trust + prefix + "ssl.client.auth=required", named: prefix + "ssl.client.auth", want: "ssl.truststore.location ssl.truststore.password"},
		{present: prefix + "ssl.client.auth=none"},
		{present: trust, want: "ssl.truststore.location ssl.truststore.password"}, // the file may ask for certificates
		{present: prefix + "plain.sasl.jaas.config=a", want: "plain.sasl.jaas.config"},
		{present: prefix + "oauthbearer.sasl.server.callback.handler.class=a", want: "oauthbearer.sasl.server.callback.handler.class"},
		{present: "sasl.kerberos.principal.to.local.rules=a sasl.kerberos.ticket.renew.jitter=0", want: "sasl.kerberos.principal.to.local.rules"},
		{present: prefix + "sasl.enabled.mechanisms=PLAIN", want: "sasl.enabled.mechanisms"},
	} {
		resource := metadata.ConfigResource{Type: metadata.BrokerResource}
		var present []metadata.Record
		for setting := range strings.FieldsSeq(tt.present) {
			key, value, _ := strings.Cut(setting, "=")
			present = append(present, &metadata.ConfigRecord{Resource: resource, Name: key, Value: &value})
		}
		entries := []metadata.ConfigEntry{{Name: cmp.Or(tt.named, "log.retention.ms"), Value: new("1")}}
		records, results := New(Options{}).AlterConfigs(imageAfter(metadata.EmptyImage(), present),
			metadata.AlterConfigs{Replacements: []metadata.ConfigReplacement{{Resource: resource, Entries: entries}}})
		err := results[0].Err
		namesKeys := strings.Contains(strings.ReplaceAll(fmt.Sprint(err), prefix, ""), ": "+strings.ReplaceAll(tt.want, " ", ", ")+". ")
		isRejected := errors.Is(err, protocol.ErrInvalidRequest) && namesKeys && len(records) == 0
		if (tt.want == "" && err != nil) || (tt.want != "" && !isRejected) {
			t.Errorf("%+v: %d records, %v", tt, len(records), err)
		}
	}
}
