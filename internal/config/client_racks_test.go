package config

import (
	"net/netip"
	"testing"
)

func TestSmallestNetworkGivesTheRack(t *testing.T) {
	c, err := Load(Options{Overrides: []string{clientRacksKey + "=10.0.0.0/8=a, 10.1.2.3 = c,10.1.0.0/16=b,fe80::/64=d,::/0=e"}})
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		"10.9.9.9": "a", "10.1.9.9": "b", "10.1.2.3": "c", "::ffff:10.1.9.9": "b", "fe80::1%eth0": "d", "::1": "e", "11.0.0.1": "", "none": "",
	} {
		address, _ := netip.ParseAddr(text)
		if got := c.Broker().ClientRacks.Of(address); got != want {
			t.Errorf("%s is in the rack %q, want %q", text, got, want)
		}
	}
}

func TestBadClientRacksAreRejected(t *testing.T) {
	for value, isValid := range map[string]bool{
		"": true, "10.0.0.0/8=a": true,
		"10.0.0.0/8": false, "10.0.0.0/8=": false, "a=10.0.0.0/8": false, "10.0.0.1/8=a": false, "10.0.0.1=a,10.0.0.1/32=b": false,
		"10.0.0.1=zone=a": true, "10.0.0.1=a;10.0.0.2=b": false, "10.0.0.1=a 10.0.0.2=b": false,
	} {
		_, static := Load(Options{Overrides: []string{clientRacksKey + "=" + value}})
		dynamic := checkDynamic(clientRacksKey, value, false)
		if (static == nil) != isValid || (dynamic == nil) != isValid {
			t.Errorf("%q: in a file: %v; as a change: %v", value, static, dynamic)
		}
	}
}

func TestRackConsumers(t *testing.T) {
	listed, err := parseRackConsumers("User:CN=billing,O=shop; ClientId:search-*;")
	if err != nil {
		t.Fatal(err)
	}
	for client, want := range map[[2]string]bool{
		{"CN=billing,O=shop", ""}: true, {"alice", "search-7"}: true, {"CN=billing", "search"}: false, {"search-7", "CN=billing,O=shop"}: false,
	} {
		if listed.Has(client[0], client[1]) != want {
			t.Errorf("%q is listed: %v", client, !want)
		}
	}
	for _, bad := range []string{"alice", "*", "User:", "Group:readers", "User:a,User:b", "ClientId:*-reader"} {
		if _, err := parseRackConsumers(bad); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}
