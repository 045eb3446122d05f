package security

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// A variable or a Secret that should have the certificates can be empty.
func TestEmptyInlineTrustStoreIsRejectedWhereItIsUsed(t *testing.T) {
	ca, err := tlsconf.NewDevCA("ca", nil)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "node", Hosts: []string{"localhost"}, Server: true})
	if err != nil {
		t.Fatal(err)
	}
	open := func(c *config.Config, listener string) error {
		o := tlsOptions(c, *c.Broker().Listeners.Find(listener))
		o.ReadFile = func(string) ([]byte, error) { return pair.Joined(), nil }
		_, err := tlsconf.NewServer(o)
		return err
	}
	const empty = "ssl.truststore.type=PEM ssl.truststore.certificates="
	for listener, verifiesPeers := range map[string]bool{"NODES": true, "FIRST": true, "SECOND": false} {
		err := open(httpsConfig(t, t.TempDir(), empty), listener)
		if (err != nil) != verifiesPeers || (err != nil && !strings.Contains(err.Error(), "no trusted certificate")) {
			t.Errorf("%s: %v", listener, err)
		}
		for _, valid := range []string{"", empty + " ssl.truststore.location=file"} {
			err := open(httpsConfig(t, t.TempDir(), valid), listener)
			wouldTrustPublicCAs := valid == "" && listener == "FIRST" // it requires certificates
			if (err != nil) != wouldTrustPublicCAs || (err != nil && !strings.Contains(err.Error(), "needs a trust store")) {
				t.Errorf("%s with %q: %v", listener, valid, err)
			}
		}
	}
}
