package config

import (
	"slices"
	"strings"
	"testing"
)

// safe is a configuration without weaknesses.
var safe = []string{
	"listeners=SSL://:9093,SASL_SSL://:9094", "security.inter.broker.protocol=SSL", "ssl.client.auth=required",
	"ssl.truststore.location=/ca.pem", "sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN", "log.dirs=/tmp/x",
	"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
}

func weaknesses(t *testing.T, overrides ...string) []Weakness {
	t.Helper()
	c, err := Load(Options{Overrides: append(slices.Clone(safe), overrides...), SecureListeners: true})
	if err != nil {
		t.Fatal(err)
	}
	return c.Weaknesses()
}

func TestEachWeaknessNamesItsKeyAndStrictRejectsIt(t *testing.T) {
	if w := weaknesses(t); len(w) > 0 {
		t.Errorf("a safe configuration has %+v", w)
	}
	if _, err := Load(Options{Overrides: append(slices.Clone(safe), "security.profile=strict"), SecureListeners: true}); err != nil {
		t.Errorf("strict rejects a safe configuration: %v", err)
	}
	for _, tt := range []struct {
		override, key, text string
		more                string
	}{
		{"listeners=SSL://:9093,PLAINTEXT://:9092", "listeners", "listener PLAINTEXT (:9092) does not authenticate clients", ""},
		{"listeners=SSL://:9093,SASL_PLAINTEXT://:9092", "listeners", "does not encrypt", "sasl.enabled.mechanisms=SCRAM-SHA-512"},
		{"listeners=SSL://:9093,SASL_PLAINTEXT://:9092", "sasl.enabled.mechanisms", "passwords are sent in clear text", ""},
		{"ssl.client.auth=requested", "ssl.client.auth", "does not require a certificate", ""},
		{"listener.name.ssl.ssl.client.auth=none", "listener.name.ssl.ssl.client.auth", "does not require a certificate", ""},
		{"ssl.truststore.location=", "ssl.truststore.location", "every CA that this machine trusts", ""},
		{"ssl.enabled.protocols=TLSv1.1,TLSv1.2,TLSv1.3", "ssl.enabled.protocols", "allows TLSv1.1", ""},
		{"ssl.cipher.suites=TLS_RSA_WITH_AES_128_GCM_SHA256", "ssl.cipher.suites", "TLS_RSA_WITH", ""},
		{"ssl.endpoint.identification.algorithm=", "ssl.endpoint.identification.algorithm", "do not check the host name", ""},
		{"listener.name.ssl.ssl.endpoint.identification.algorithm=", "listener.name.ssl.ssl.endpoint.identification.algorithm", "listener SSL", ""},
		{"authorizer.class.name=", "authorizer.class.name", "no authorizer", ""},
		{"allow.everyone.if.no.acl.found=true", "allow.everyone.if.no.acl.found", "no ACL names", ""},
		{"barnabas.acl.dry.run=true", "barnabas.acl.dry.run", "NOT IN FORCE", ""},
		{"super.users=User:admin;User:ANONYMOUS", "super.users", "User:ANONYMOUS", ""},
		{"barnabas.admin.listener=0.0.0.0:9644", "barnabas.admin.listener", "administration port", ""},
		{"barnabas.console.listener=HTTP://:9645", "barnabas.console.listener", "does not encrypt", ""},
		{"barnabas.console.listener=HTTPS://:9645", "barnabas.console.listener", "not logged in", "listener.name.console.barnabas.sasl.anonymous.enable=true"},
		{"barnabas.metrics.listener=HTTP://:9646", "barnabas.metrics.listener", "does not encrypt", ""},
		{"sasl.oauthbearer.jwks.endpoint.url=http://issuer/keys", "sasl.oauthbearer.jwks.endpoint.url", "without TLS", "sasl.enabled.mechanisms=OAUTHBEARER"},
		{"barnabas.oauthbearer.unsecured.allowed=true", "barnabas.oauthbearer.unsecured.allowed", "unsigned tokens", "sasl.enabled.mechanisms=OAUTHBEARER"},
		{"barnabas.sasl.anonymous.enable=true", "barnabas.sasl.anonymous.enable", "not logged in", ""},
		{"barnabas.sasl.close.on.password.change=false", "barnabas.sasl.close.on.password.change", "password is changed", ""},
		{"listener.name.sasl_ssl.barnabas.tls.optional.enable=true", "listener.name.sasl_ssl.barnabas.tls.optional.enable", "without TLS", ""},
		{"listener.name.sasl_ssl.barnabas.tls.optional.enable=TRUE", "listener.name.sasl_ssl.barnabas.tls.optional.enable", "without TLS", ""},
		{"barnabas.sasl.anonymous.enable=True", "barnabas.sasl.anonymous.enable", "not logged in", ""},
		{"barnabas.oauthbearer.unsecured.allowed= TRUE ", "barnabas.oauthbearer.unsecured.allowed", "unsigned tokens", "sasl.enabled.mechanisms=OAUTHBEARER"},
	} {
		overrides := []string{tt.override}
		if tt.more != "" {
			overrides = append(overrides, tt.more)
		}
		found := slices.ContainsFunc(weaknesses(t, overrides...), func(w Weakness) bool {
			return w.Key == tt.key && strings.Contains(w.Text, tt.text)
		})
		if !found {
			t.Errorf("%s: %+v, want %s: %s", overrides, weaknesses(t, overrides...), tt.key, tt.text)
		}
		_, err := Load(Options{Overrides: append(append(slices.Clone(safe), overrides...), "security.profile=strict"), SecureListeners: true})
		if err == nil || !strings.Contains(err.Error(), tt.key+"=") || !strings.Contains(err.Error(), "security.profile=strict: ") {
			t.Errorf("%s: strict says %v", overrides, err)
		}
	}
	for _, w := range weaknesses(t, "listeners=PLAINTEXT://127.0.0.1:9092", "security.inter.broker.protocol=PLAINTEXT", "authorizer.class.name=",
		"ssl.client.auth=none") {
		if !w.Local {
			t.Errorf("on loopback: %+v", w)
		}
	}
}

func TestStrictProfileCoversControllers(t *testing.T) {
	const voters = "controller.quorum.voters=1@kafka-1:9095,2@kafka-2:9095"
	for _, tt := range []struct {
		name, protocol string
		overrides      []string
		text           string // part of the weakness; empty for none
	}{
		{"a password in clear", "SASL_PLAINTEXT", []string{voters}, "CONTROLLER does not encrypt"},
		{"nothing", "PLAINTEXT", []string{voters}, "every program that reaches the controller listener"},
		{"a cluster secret", "PLAINTEXT", []string{voters, "barnabas.cluster.secret=0123456789012345678901234567890123456789"}, ""},
		{"certificates", "SSL", []string{voters}, ""},
		{"any host name", "SSL", []string{voters, "listener.name.controller.ssl.endpoint.identification.algorithm="}, "certificate on listener CONTROLLER"},
		{"TLS without certificates", "SSL", []string{voters, "listener.name.controller.ssl.client.auth=none"}, "does not require a certificate"},
		{"a node alone, whose clients log in", "PLAINTEXT", []string{"controller.quorum.voters=1@kafka-1:9095"}, "every program on this machine"},
		{"a node alone without the listener", "PLAINTEXT", []string{"process.roles=", "controller.listener.names=", "listeners=SSL://:9093"}, ""},
		{"a broker that sends its password in clear",
			"SASL_PLAINTEXT", []string{voters, "process.roles=broker", "node.id=3", "listeners=SSL://:9093"}, "CONTROLLER does not encrypt"},
	} {
		overrides := append([]string{"process.roles=broker,controller", "node.id=1",
			"controller.listener.names=CONTROLLER", "listeners=SSL://:9093,CONTROLLER://:9095",
			"listener.security.protocol.map=SSL:SSL,CONTROLLER:" + tt.protocol}, tt.overrides...)
		list := weaknesses(t, overrides...)
		if (tt.text == "" && len(list) > 0) || (tt.text != "" && (len(list) != 1 || !strings.Contains(list[0].Text, tt.text))) {
			t.Errorf("%s: %+v, want %q", tt.name, list, tt.text)
		}
		_, err := Load(Options{Overrides: append(append(slices.Clone(safe), overrides...), "security.profile=strict"), SecureListeners: true})
		if (err != nil) != (tt.text != "") {
			t.Errorf("%s: strict says %v", tt.name, err)
		}
	}
}

// A listener with SASL ignores ssl.client.auth without a prefix. One with HTTPS takes the certificate for a login.
func TestStrictLooksAtTLSOfHTTPListeners(t *testing.T) {
	for _, listener := range []string{"barnabas.http.listeners", "barnabas.console.listener", "barnabas.metrics.listener"} {
		found := weaknesses(t, listener+"=HTTPS://:8443", "listeners=SASL_SSL://:9094", "security.inter.broker.protocol=SASL_SSL",
			"sasl.mechanism.inter.broker.protocol=PLAIN", "ssl.truststore.location=",
			"ssl.enabled.protocols=TLSv1.1,TLSv1.2", "listener.name.sasl_ssl.ssl.enabled.protocols=TLSv1.3")
		for _, text := range []string{"every CA that this machine trusts", "allows TLSv1.1"} {
			if !slices.ContainsFunc(found, func(w Weakness) bool { return strings.Contains(w.Text, text) }) {
				t.Errorf("%s: %+v, want %s", listener, found, text)
			}
		}
	}
}

func TestStrictAllowsAdminPortWithProbesOnly(t *testing.T) {
	if found := weaknesses(t, "security.profile=strict", "barnabas.admin.listener=:9644", "barnabas.admin.probes.only=true"); len(found) > 0 {
		t.Error(found)
	}
}
