package kerberos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// writeConf writes files into a new directory, for which $DIR stands in their content.
func writeConf(t *testing.T, files map[string]string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(strings.ReplaceAll(text, "$DIR", dir)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func mustLoadConf(t *testing.T, path string) *Conf {
	t.Helper()
	c, err := LoadConf(path)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// redHatFiles have the relations and the layout of Red Hat Enterprise Linux 9, joined to FreeIPA. The file sssd/realm has the realm.
func redHatFiles(realm string) map[string]string {
	return map[string]string{
		"krb5.conf": `includedir $DIR/krb5.conf.d/
[logging]
    default = FILE:/var/log/krb5libs.log
[libdefaults]
    dns_lookup_realm = false
    ticket_lifetime = 24h
    renew_lifetime = 7d
    forwardable = true
    rdns = false
    pkinit_anchors = FILE:/etc/pki/tls/certs/ca-bundle.crt
    spake_preauth_groups = edwards25519
    dns_canonicalize_hostname = fallback
    qualify_shortname = ""
#    default_realm = EXAMPLE.COM
    default_ccache_name = KEYRING:persistent:%{uid}
[realms]
[domain_realm]
`,
		"krb5.conf.d/crypto-policies": "[libdefaults]\npermitted_enctypes = aes256-cts-hmac-sha384-192 aes128-cts-hmac-sha256-128 " +
			"aes256-cts-hmac-sha1-96 aes128-cts-hmac-sha1-96\n",
		"krb5.conf.d/enable_sssd_conf_dir": "includedir $DIR/sssd/\n",
		"krb5.conf.d/kcm_default_ccache":   "[libdefaults]\n default_ccache_name = KCM:\n udp_preference_limit = 0\n",
		"sssd/localauth_plugin":            "[plugins]\n localauth = {\n  module = sssd:/usr/lib64/sssd/modules/plugin.so\n }\n",
		"sssd/realm":                       realm,
	}
}

const testRealmConf = "[libdefaults]\ndefault_realm = R\n[realms]\nR = {\nkdc = a\nkdc = b\n}\n"

// confVariants returns paths of configurations that all say what testRealmConf says, and that MIT Kerberos accepts.
func confVariants(t *testing.T) map[string]string {
	const wrong = "[libdefaults]\ndefault_realm = WRONG\n[realms]\nR = {\nkdc = wrong\n}\n"
	paths := map[string]string{}
	for name, files := range map[string]map[string]string{
		"Red Hat":    redHatFiles(testRealmConf),
		"line ends":  {"krb5.conf": strings.ReplaceAll(testRealmConf, "\n", " \r\n")},
		"first text": {"krb5.conf": "any text\ndefault_realm = WRONG\n" + testRealmConf + " ; a comment\n"},
		"older Ubuntu": {"krb5.conf": "[libdefaults]\nv4_name_convert = {\nhost = {\ndefault_realm = WRONG\n}\n}\nfcc-mit-ticketflags = true\n" +
			testRealmConf},
		"repeats": {"krb5.conf": "[realms]\nR = {\nkdc = a\n}\n[libdefaults]\ndefault_realm=R\ndefault_realm=WRONG\n[realms]\nR =\n{\nkdc = b\n}\n"},
		"quotes": {"krb5.conf": "[libdefaults]\ndefault_realm = \"\\R\" rest\nx = \"a\\tb\\\"\"\n[realms]\nR = {\nkdc = \"a\"\n" +
			"auth_to_local = RULE:[1:$1](^a{2}=;#$)s/}//\nauth_to_local_names = {\nkdc = user\n}\nkdc = b # the second\n}\n"},
		"include in a subsection": {"krb5.conf": "[realms]\nR = {\nkdc = a\ninclude $DIR/other file\nkdc = b\n}\n",
			"other file": "kdc = wrong\n[libdefaults]\ndefault_realm = R\n"},
		"names in a directory": {"krb5.conf": "includedir $DIR/d\n", "d/.a.conf": wrong, "d/a.rpmsave": wrong, "d/a~": wrong, "d/a/b": wrong,
			"d/b.c.conf": testRealmConf, "d/c": "[libdefaults]\ndefault_realm = WRONG\n"},
		"list":          {"krb5.conf": "[realms]\nR = {\nkdc = a\n}\n", "second": strings.Replace(testRealmConf, "kdc = a", "", 1)},
		"directory":     {"second/a": testRealmConf},
		"final section": {"krb5.conf": strings.ReplaceAll(testRealmConf, "]", "]*"), "second": wrong},
		"final brace":   {"krb5.conf": strings.ReplaceAll(testRealmConf, "}", "}*"), "second": wrong},
		"final name":    {"krb5.conf": strings.ReplaceAll(testRealmConf, "R =", "R* ="), "second": wrong},
	} {
		dir := writeConf(t, files)
		paths[name] = filepath.Join(dir, "krb5.conf") + string(filepath.ListSeparator) + filepath.Join(dir, "second")
	}
	return paths
}

func TestConfReadsTheWholeFormat(t *testing.T) {
	for name, path := range confVariants(t) {
		c := mustLoadConf(t, path)
		s, err := c.clientSettings("R")
		if err != nil || c.DefaultRealm != "R" || len(s.Realms) != 1 || !slices.Equal(s.Realms[0].KDC, []string{"a:88", "b:88"}) {
			t.Errorf("%s: %q, %v", name, c.relations, err)
		}
	}
}

func TestConfErrorsNameTheCause(t *testing.T) {
	for text, want := range map[string]string{
		"[a]\nb c\n":                "krb5.conf:2: expected",
		"# a\r[b]\rc = d\r":         "CR alone",
		"[a]\n}\n":                  "krb5.conf:2: the brace",
		"[a]\nb = {\n[c]\n":         "krb5.conf:3: a closing",
		"includedir $DIR/missing\n": "krb5.conf:1: ",
		"module a.so:b\n":           "module is not supported",
		"[libdefaults]\npermitted_enctypes = rc4\n":   "no AES",
		"[realms]\nR = {\nkdc = https://a/proxy\n}\n": "HTTPS proxies",
	} {
		dir := writeConf(t, map[string]string{"krb5.conf": text, "second": ""})
		c, err := LoadConf(filepath.Join(dir, "krb5.conf") + string(filepath.ListSeparator) + filepath.Join(dir, "second"))
		if err == nil {
			_, err = c.clientSettings("R")
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		}
	}
	if err := new(profileReader).readPath(t.TempDir(), maxIncludeDepth+1); err == nil {
		t.Error("includes have no bound")
	}
}

// testDurations maps the forms of a duration to seconds.
var testDurations = map[string]time.Duration{"90": 90, "7d": 604800, "1d 2h 3m 4s": 93784, "10h30m": 37800,
	"36:00": 129600, "1:02:03": 3723, "1-02:03:04": 93784}

func TestConfValues(t *testing.T) {
	for text, seconds := range testDurations {
		if got := parseDuration(text, 0); got != seconds*time.Second {
			t.Errorf("%s is %v", text, got)
		}
	}
	c := mustLoadConf(t, writeConf(t, map[string]string{"krb5.conf": `[libdefaults]
permitted_enctypes = DEFAULT,-des3 -RC4 -aes128-cts +camellia
default_tgs_enctypes = aes256-sha2 aes
clockskew = invalid
default_ccache_name = FILE:/run/cc_%{uid}
forwardable = off
R = {
 forwardable = on
}
[realms]
R = {
 kdc = [::1]
 kdc = https://proxy/path
 kdc = a:750 b
}
[domain_realm]
example.com = R
.lab.example.com = LAB
lab.example.com = HOST
`}))
	s, err := c.clientSettings("R")
	if err != nil {
		t.Fatal(err)
	}
	d := s.LibDefaults
	got := fmt.Sprintln(d.DefaultTktEnctypeIDs, d.DefaultTGSEnctypeIDs, d.Clockskew, d.Forwardable, d.DNSLookupKDC, s.Realms[0].KDC,
		s.ResolveRealm("a.example.com"), s.ResolveRealm("a.lab.example.com"), s.ResolveRealm("lab.example.com"), c.defaultTicketCache())
	if want := fmt.Sprintf("[18 20 19] [20 18 17 19] 5m0s true true [[::1]:88 a:750 b:88] R LAB HOST /run/cc_%d\n", os.Getuid()); got != want {
		t.Errorf("got  %swant %s", got, want)
	}
}

func TestRulesWorkWithoutDefaultRealm(t *testing.T) {
	rules, err := ParseRules("", []string{"RULE:[2:$1]", "DEFAULT"})
	if err != nil {
		t.Fatal(err)
	}
	if user, err := rules.User(Name{Service: "alice", Realm: testRealm}); err == nil {
		t.Errorf("DEFAULT maps to %s", user)
	}
}

func TestLoginEndsWithItsContext(t *testing.T) {
	kdc, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer kdc.Close()
	table, _ := testKeytab(t, 18).Marshal()
	dir := writeConf(t, map[string]string{"a.keytab": string(table), "krb5.conf": fmt.Sprintf("[realms]\n%s = {\nkdc = %s\n}\n", testRealm, kdc.Addr())})
	c, err := NewClient(ClientOptions{Krb5Conf: dir, ServiceName: "kafka", Keytab: filepath.Join(dir, "a.keytab"), Principal: testService})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := c.Authenticate(ctx, "localhost"); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}
