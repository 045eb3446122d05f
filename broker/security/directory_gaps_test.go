package security

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
)

func TestLoginsWithoutDirectoryGroupsAreNamed(t *testing.T) {
	const directory, tied = "barnabas.ldap.urls=ldaps://dc ", "barnabas.ldap.urls=ldaps://dc barnabas.ldap.lookup.enable=true "
	const posix = "barnabas.ldap.group.filter=(memberUid={1})"
	for settings, want := range map[string]string{
		"":                                  "",
		directory:                           "SASL_SSL: Kerberos tickets; SSL: certificates; HTTPS: certificates",
		"barnabas.kerberos.pac.enable=true": "SSL: certificates; HTTPS: certificates",
		tied + posix:                        "",
		tied + "ssl.client.auth=requested":  "SSL: clients without a login",
		tied + "sasl.enabled.mechanisms=SCRAM-SHA-512":     "SASL_SSL: its local users",
		tied + "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER": "SASL_SSL: access tokens; HTTPS: access tokens",
		tied + posix + " listener.name.sasl_ssl.barnabas.ldap.lookup.enable=false": "SASL_SSL: Kerberos tickets, members of a POSIX primary group; " +
			"HTTPS: members of a POSIX primary group",
	} {
		c, err := config.Load(config.Options{SecureListeners: true, Overrides: strings.Fields("listeners=SASL_SSL://:9094,SSL://:9093 " +
			"inter.broker.listener.name=SSL barnabas.http.listeners=HTTPS://:9081 ssl.client.auth=required sasl.enabled.mechanisms=PLAIN,GSSAPI " + settings)})
		if err != nil {
			t.Fatal(err)
		}
		var found []string
		for _, l := range c.AllListeners() {
			if logins := LoginsWithoutDirectoryGroups(c, l); logins != nil {
				found = append(found, l.Name+": "+strings.Join(logins, ", "))
			}
		}
		if got := strings.Join(found, "; "); got != want {
			t.Errorf("%s gives %q", settings, got)
		}
	}
}
