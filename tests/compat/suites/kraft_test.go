package main

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func TestListOfBrokersGetsAControllerOfItsFirstApacheKafka(t *testing.T) {
	for flag, want := range map[string]peers.Kind{
		"barnabas": "", "apache-4.4.0": "",
		"barnabas,apache-3.9.2,apache-4.4.0":     peers.Apache39,
		"apache-4.4.0,apache-4.4.0,apache-4.4.0": peers.Apache44,
	} {
		if _, controller, err := parseBrokers(flag); controller != want || err != nil {
			t.Errorf("%s: controller %q, error %v, want %q", flag, controller, err, want)
		}
	}
	for _, flag := range []string{"barnabas,barnabas,barnabas", "barnabas,apache-4.4.0", "barnabas,barnabas,apache-3.9.2-zk"} {
		if _, _, err := parseBrokers(flag); err == nil {
			t.Errorf("%s is accepted", flag)
		}
	}
}
