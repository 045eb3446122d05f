package strimzi

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/broker/security"
)

// The settings and the variable have the form that the operator 0.51.0 gives a listener of the type oauth.
func TestListenerOfTypeOAuthGetsItsTrustStore(t *testing.T) {
	o := newOperator(t, "broker,controller")
	p := o.pods[0]
	p.StoreDir = filepath.Join(p.Home, "tmp")
	const prefix = "listener.name.scram-9093."
	store := filepath.Join(p.StoreDir, "oauth-scram-9093.truststore.p12")
	p.settings["principal.builder.class"] = "io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder"
	p.settings[prefix+"sasl.enabled.mechanisms"] = "OAUTHBEARER"
	p.settings[prefix+"oauthbearer.sasl.server.callback.handler.class"] = bearer.StrimziValidatorClass
	p.settings[prefix+"oauthbearer.sasl.jaas.config"] = `org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required ` +
		`unsecuredLoginStringClaim_sub="unused" oauth.valid.issuer.uri="https://issuer" oauth.jwks.endpoint.uri="https://issuer/keys" ` +
		`oauth.config.id="SCRAM-9093" oauth.ssl.truststore.location="` + store + `" ` +
		`oauth.ssl.truststore.password="${strimzienv:CERTS_STORE_PASSWORD}" oauth.ssl.truststore.type="PKCS12";`
	p.Environ = append(p.Environ, "STRIMZI_SCRAM_9093_OAUTH_TRUSTED_CERTS=sso/*.crt;sso/old.pem")
	p.checkRejected("no file matches sso/*.crt")

	first, second := string(o.clusterCA.Certificate()), string(o.clientsCA.Certificate())
	writeFiles(t, filepath.Join(p.Home, "certificates", "oauth-scram-9093-certs", "sso"), map[string]string{"ca.crt": first, "old.pem": second, "ca.key": "key"})
	c := must(p.Begin(filepath.Join(p.Home, startScript), t.Output()))
	if got := string(must(os.ReadFile(store))); got != first+"\n"+second+"\n" {
		t.Errorf("the store has %s", got)
	}
	if err := security.CheckListener(t.Context(), c, *c.Broker().Listeners.Find("SCRAM-9093"), true).Mechanisms[0].Err; err != nil {
		t.Error(err)
	}
}
