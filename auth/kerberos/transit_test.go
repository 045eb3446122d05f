package kerberos

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

func TestUncheckedPathMustFollowTheHierarchyOrCapaths(t *testing.T) {
	const service = "US.CORP.EXAMPLE.COM"
	dir := writeConf(t, map[string]string{"krb5.conf": "[capaths]\nFAR.ORG = {\n" + service + " = HUB.NET\n" + service + " = GATE.NET\n}\n"})
	conf := mustLoadConf(t, filepath.Join(dir, "krb5.conf"))
	for _, tt := range []struct {
		client, transited string
		want              bool
	}{
		{"FAR.ORG", "", true},
		{"EU.CORP.EXAMPLE.COM", "CORP.EXAMPLE.COM", true},
		{"EU.CORP.EXAMPLE.COM", "CORP.EXAMPLE.COM\x00", true},
		{"EU.CORP.EXAMPLE.COM", ",", true},
		{"EU.CORP.EXAMPLE.COM", "EXAMPLE.COM", false}, // above the common ancestor
		{"EU.CORP.EXAMPLE.COM", "ASIA.CORP.EXAMPLE.COM", false},
		{"EU.CORP.EXAMPLE.COM", "corp.example.com", false},
		{"EU.CORP.EXAMPLE.COM", "RP.EXAMPLE.COM", false},
		{"EU.CORP.EXAMPLE.COM", "CORP.EXAMPLE.COM,ASIA.", false},
		{"EU.CORP.EXAMPLE.COM", "HUB.NET", false}, // listed for another client
		{"LAB.EXAMPLE.COM", "EXAMPLE.COM,CORP.", true},
		{"LAB.EXAMPLE.COM", "CORP.", false},
		{"CHILD.PARTNER.ORG", "PARTNER.ORG,CORP.EXAMPLE.COM", true}, // a trust between the roots of two forests
		{"CHILD.PARTNER.ORG", "OTHER.ORG,CORP.EXAMPLE.COM", false},
		{"FAR.ORG", "HUB.NET,GATE.NET", true},
		{"FAR.ORG", "GATE.NET,CORP.EXAMPLE.COM", true},
		{"FAR.ORG", "HUB.NET,,GATE.NET", false}, // includes NET
		{"FAR.ORG", ",HUB.NET", false},
		{"FAR.ORG", "HUB.NET,", false},
		{"FAR.ORG", `HUB.NET\,GATE.NET`, false},
		{"FAR.ORG", strings.Repeat("HUB.NET,", 200) + "GATE.NET", false},
		{service, "CORP.EXAMPLE.COM", false}, // another realm speaks for a user of ours
	} {
		kt := testKeytab(t, 18)
		m := testMechanism(t, kt, func(o *Options) { o.Conf = conf })
		m.service.Realm = service
		m.rules, _ = ParseRules(service, []string{"RULE:[1:$1]"})
		i := newInitiator(t, kt, 18)
		i.ticket.CRealm, i.auth.CRealm = tt.client, tt.client
		i.ticket.Transited = messages.TransitedEncoding{TRType: 1, Contents: []byte(tt.transited)}
		if _, err := i.run(t, m, ""); (err == nil) != tt.want || (err != nil && !strings.Contains(err.Error(), "came through")) {
			t.Errorf("from %s through %.50q: %v", tt.client, tt.transited, err)
		}
	}
}

func TestNetBIOSNameRestrictsNoAddress(t *testing.T) {
	kt := testKeytab(t, 18)
	name := types.HostAddress{AddrType: 20, Address: []byte("WORKSTATION1    ")}
	for _, tt := range []struct {
		listed types.HostAddresses
		want   bool
	}{
		{types.HostAddresses{name}, true},
		{types.HostAddresses{name, {AddrType: 2, Address: []byte{10, 1, 2, 3}}}, true},
		{types.HostAddresses{{AddrType: 2, Address: []byte{10, 1, 2, 4}}, name}, false},
	} {
		i := newInitiator(t, kt, 18)
		i.ticket.CAddr = tt.listed
		if _, err := i.run(t, testMechanism(t, kt, nil), ""); (err == nil) != tt.want {
			t.Errorf("%v: %v", tt.listed, err)
		}
	}
}
