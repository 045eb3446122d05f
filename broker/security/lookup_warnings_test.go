package security

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/config"
)

func TestLookupWarningsNameUnlistedSourcesOfSuperUsers(t *testing.T) {
	dir := t.TempDir()
	write := func(name string, content []byte) string {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	people, _ := tlsconf.NewDevCA("people", nil)
	partner, _ := tlsconf.NewDevCA("partner", nil)
	pair, err := people.Issue(tlsconf.DevCertificate{CommonName: "broker", Server: true})
	if err != nil {
		t.Fatal(err)
	}
	both := "ssl.truststore.location=" + write("both", append(people.Certificate(), partner.Certificate()...)) + " "
	common := "listeners=SASL_SSL://:9094,SSL://:9093 inter.broker.listener.name=SASL_SSL sasl.enabled.mechanisms=GSSAPI super.users=User:admin " +
		"barnabas.ldap.urls=ldaps://dc barnabas.ldap.lookup.enable=true barnabas.ldap.kerberos.realms=EXAMPLE.COM " +
		"barnabas.ldap.certificate.authorities=CN=people ssl.client.auth=required ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/ " +
		"ssl.keystore.type=PEM ssl.truststore.type=PEM ssl.keystore.location=" + write("key", pair.Joined()) +
		" ssl.truststore.location=" + write("people", people.Certificate()) + " "
	environ := []string{"KRB5_CONFIG=" + write("krb5.conf", []byte("[libdefaults]\ndefault_realm = EXAMPLE.COM\n"))}
	const rules, mapping = "sasl.kerberos.principal.to.local.rules=", "ssl.principal.mapping.rules="
	for _, tt := range []struct{ settings, want string }{
		{"", ""},
		{"barnabas.ldap.kerberos.realms=PEOPLE.COM", "admin@EXAMPLE.COM would be the super user User:admin"},
		{rules + "RULE:[1:$1]", "admin@ANY.OTHER.REALM would be"},
		{rules + `RULE:[1:$1@$0](.*@PARTNER\.COM)s/@.*//,DEFAULT`, "admin@PARTNER.COM would be"},
		{rules + `RULE:[1:$1@$0](.*@.*\.EXAMPLE\.COM)s/@.*//`, "admin@ANY.EXAMPLE.COM would be"},
		{rules + "RULE:[2:$1@$0](ops@PARTNER.COM)s/.*/admin/", "ops/host@PARTNER.COM would be"},
		{rules + "RULE:[1:$1@$0](.*@EXAMPLE.COM)s/@.*//,RULE:[1:partner-$1]", ""},
		{rules + "RULE:[1:$1] barnabas.ldap.lookup.enable=false", ""},
		{both, `a certificate from "CN=partner" can be the super user User:admin`},
		{both + mapping + "RULE:^CN=(.*)$/cert-$1/", ""},
		{both + mapping + "DEFAULT", ""},
		{both + mapping + "DEFAULT super.users=User:CN=admin", "can be the super user User:CN=admin"},
		{both + "barnabas.ldap.certificate.authorities=CN=people;CN=partner", ""},
		{"barnabas.ldap.certificate.authorities=CN=people;CN=Partner", `"CN=Partner", which is the subject of no certificate`},
		// Another listener trusts the second authority.
		{"barnabas.ldap.certificate.authorities=CN=people;CN=partner barnabas.http.listeners=HTTPS://:9081 listener.name.https." + both, ""},
	} {
		c, err := config.Load(config.Options{SecureListeners: true, Environ: environ, Overrides: strings.Fields(common + tt.settings)})
		if err != nil {
			t.Fatal(err)
		}
		var found []LookupWarning
		for _, l := range c.AllListeners() {
			found = append(found, LookupWarnings(c, l)...)
		}
		if len(found) != min(len(tt.want), 1) || (tt.want != "" && !strings.Contains(found[0].Text, tt.want)) {
			t.Errorf("%s gives %q, want %q", tt.settings, found, tt.want)
		}
	}
}
