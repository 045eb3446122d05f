package node

import (
	"context"
	"errors"
	"fmt"
	"testing"
)

type fakeResolver struct{ hosts, addresses map[string][]string }

func (r fakeResolver) LookupHost(_ context.Context, host string) ([]string, error) {
	return find(r.hosts, host)
}

func (r fakeResolver) LookupAddr(_ context.Context, address string) ([]string, error) {
	return find(r.addresses, address)
}

func find(in map[string][]string, key string) ([]string, error) {
	if in[key] == nil {
		return nil, errors.New("no such host")
	}
	return in[key], nil
}

func TestFullName(t *testing.T) {
	r := fakeResolver{
		hosts: map[string][]string{
			"kafka-0": {"10.0.0.1"}, "kafka-0.kafka.default.svc.cluster.local": {"10.0.0.1"},
			"laptop": {"127.0.1.1"}, "old": {"10.0.0.2"}, "new.example.com": {"10.0.0.3"},
		},
		addresses: map[string][]string{
			"10.0.0.1": {"kafka-0", "kafka-0.kafka.default.svc.cluster.local."}, "127.0.1.1": {"laptop"}, "10.0.0.2": {"new.example.com."},
		},
	}
	for name, want := range map[string]string{
		"kafka-0":            "kafka-0.kafka.default.svc.cluster.local",
		"broker.example.com": "broker.example.com",
		"laptop":             "laptop", // has no domain
		"old":                "old",    // its address has the name of another machine
		"unknown":            "unknown",
	} {
		if got := canonicalHostName(t.Context(), r, name); got != want {
			t.Errorf("%s is %s, want %s", name, got, want)
		}
	}
}

func TestOnlyLoopbackAddressesOfTheHostNameAreBound(t *testing.T) {
	r := fakeResolver{hosts: map[string][]string{
		"debian": {"127.0.1.1", "127.0.1.1", "10.0.0.1"}, "fedora": {"127.0.0.1", "::1"}, "server": {"10.0.0.1", "fe80::1%eth0"},
	}}
	for name, want := range map[string]string{"debian": "[127.0.1.1]", "fedora": "[]", "server": "[]", "unknown": "[]"} {
		if got := fmt.Sprint(otherLoopbacks(t.Context(), r, name)); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}
