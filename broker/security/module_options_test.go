package security

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/internal/config"
)

func TestRestrictingOptionStopsEachMechanism(t *testing.T) {
	for mechanism, module := range map[string]string{"PLAIN": plainLoginModule, "SCRAM-SHA-256": scramLoginModule, "SCRAM-SHA-512": scramLoginModule,
		"GSSAPI": kerberosLoginModule, "OAUTHBEARER": bearerLoginModule} {
		for _, option := range []string{"allowedUsers", "ldap_url", "oauth.custom.claim.check", "oauth.check.audience", "oauth.new", requiredScopeOption} {
			jaas := "listener.name.sasl_plaintext." + strings.ToLower(mechanism) + ".sasl.jaas.config=" + module + " required debug=true " + option + "=hidden;"
			got := mechanismError(t, mechanism, nil, jaas, "sasl.oauthbearer.jwks.endpoint.url=https://issuer/keys")
			if !strings.Contains(got, option) || strings.Contains(got, "hidden") {
				t.Errorf("%s with %s: %q", mechanism, option, got)
			}
		}
	}
}

func TestOptionsInJAASFiles(t *testing.T) {
	for _, tt := range []struct{ mechanism, options, want string }{
		{"PLAIN", `username=a password=b user_a=b "user_allowed.app"=c user=a user-b=c serviceName=kafka security.protocol=SASL_SSL`, ""},
		{"SCRAM-SHA-512", `username=a password=b user_a=b serviceName=kafka debug=true tokenauth=false mechanism=x metadataServerUrls=x`, ""},
		{"GSSAPI", `useKeyTab=true storeKey=true useTicketCache=false renewTicket=true doNotPrompt=true useSubjectCredsOnly=false`, "needs keyTab"},
		{"GSSAPI", `credsType=both useKeytab=x useDefaultKeytab=false useDefaultCcache=false useCcache=x moduleBanner=false forwardable=true
			renewable=true proxiable=true noAddress=true realm=A kdc=b`, "needs keyTab"},
		{"OAUTHBEARER", `clientId=a clientSecret=b scope=c extension_a=b unsecuredLoginStringClaim_sub=a publicKeyPath=x metadataServerUrls=x`, ""},
		{"OAUTHBEARER", `oauth.check.access.token.type=false oauth.fail.fast=false oauth.jwks.refresh.seconds="60"`, ""},
		{"OAUTHBEARER", `azp=shop`, "azp"},
		{"PLAIN", `user_a=b; ` + plainLoginModule + ` required allowedUsers=a`, "allowedUsers"},
	} {
		file := filepath.Join(t.TempDir(), "jaas.conf")
		if err := os.WriteFile(file, []byte("KafkaServer {"+loginModules[tt.mechanism]+" required "+tt.options+";};"), 0o600); err != nil {
			t.Fatal(err)
		}
		got := mechanismError(t, tt.mechanism, []string{"KAFKA_OPTS=-Djava.security.auth.login.config=" + file},
			"sasl.oauthbearer.jwks.endpoint.url=https://issuer/keys", "sasl.oauthbearer.expected.issuer=i", "sasl.oauthbearer.expected.audience=a")
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}

func TestBearerSettingsThatStopTheStart(t *testing.T) {
	const prefix, allowed = "listener.name.sasl_plaintext.oauthbearer.", "KAFKA_OPTS=-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=http://issuer/keys"
	strimzi := func(options string, more ...string) []string {
		return append(more, prefix+"sasl.server.callback.handler.class="+bearer.StrimziValidatorClass,
			strings.TrimSuffix(bearerLogin, ";")+` oauth.valid.issuer.uri=i oauth.jwks.endpoint.uri="https://issuer/keys" `+options+";")
	}
	apache := []string{bearerLogin, "sasl.oauthbearer.expected.issuer=i", "sasl.oauthbearer.expected.audience=a",
		"sasl.oauthbearer.jwks.endpoint.url=http://issuer/keys"}
	for _, tt := range []struct {
		settings       []string
		variable, want string
	}{
		{strimzi(""), "OAUTH_SERVICE_HOST=10.0.0.1", ""},
		{strimzi(`oauth.introspection.endpoint.uri=x`), "", "introspection is not supported"},
		{strimzi(`oauth.access.token.is.jwt=false`), "", "JWTs"},
		{strimzi(`oauth.custom.claims.check=x`), "", "oauth.custom.claims.check"},
		{strimzi(`oauth.custom.claim.check="@.a"`), "OAUTH_CUSTOM_CLAIM_CHECK=", "oauth.custom.claim.check"},
		{strimzi(`oauth.check.audience=false`), "KAFKA_OPTS=-Doauth.check.audience=true", "oauth.client.id"},
		{strimzi(`oauth.check.audience=on`), "", "true or false"},
		{strimzi(`oauth.valid.issuer.uri="" oauth.check.issuer=false`), "", "oauth.valid.issuer.uri"},
		{strimzi(`oauth.username.prefix=x`), "", "oauth.username.claim"},
		{strimzi("", prefix+"sasl.oauthbearer.expected.audience=a"), "", "no effect"},
		{strimzi("", config.GroupClaimsKey+"=$..groups"), "", config.GroupClaimsKey},
		{strimzi(`oauth.jwks.endpoint.uri="HTTP://issuer/keys"`), "", "allowed.urls"},
		{strimzi(`oauth.jwks.endpoint.uri="http://other/keys"`), allowed, "allowed.urls"},
		{strimzi(`oauth.jwks.endpoint.uri="http://issuer/keys"`), allowed, ""},
		{apache, "", "allowed.urls"},
		{apache, allowed, ""},
		{apache, "OAUTH_CUSTOM_CLAIM_CHECK=@.a", "oauth.custom.claim.check"},
	} {
		got := mechanismError(t, "OAUTHBEARER", strings.Fields(tt.variable), tt.settings...)
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%s %v: got %q, want %q", tt.variable, tt.settings, got, tt.want)
		}
	}
}

const strimziJAASKey = "listener.name.sasl_ssl.oauthbearer.sasl.jaas.config"

func loadStrictStrimzi(variable string, settings ...string) (*config.Config, error) {
	return config.Load(config.Options{SecureListeners: true, Environ: strings.Fields(variable), Overrides: append(settings, "security.profile=strict",
		"listeners=SASL_SSL://:9094", "security.inter.broker.protocol=SASL_SSL", "log.dirs=data", "authorizer.class.name=kafka.security.authorizer.AclAuthorizer",
		"sasl.enabled.mechanisms=OAUTHBEARER", "sasl.mechanism.inter.broker.protocol=OAUTHBEARER",
		"listener.name.sasl_ssl.oauthbearer.sasl.server.callback.handler.class="+bearer.StrimziValidatorClass)})
}

func strimziModule(more string) string {
	return bearerLoginModule + ` required oauth.valid.issuer.uri=i oauth.jwks.endpoint.uri="https://issuer" oauth.custom.claim.check="'a' in @.aud" ` + more + ";"
}

func TestStrictRejectsWeakStrimziOptions(t *testing.T) {
	for _, option := range []string{"", `oauth.jwks.endpoint.uri="http://localhost"`, `oauth.ssl.endpoint.identification.algorithm=""`,
		`oauth.custom.claim.check="@.auditor"`} {
		if _, err := loadStrictStrimzi("", strimziJAASKey+"="+strimziModule(option)); (err == nil) != (option == "") {
			t.Errorf("%s: %v", option, err)
		}
		file := filepath.Join(t.TempDir(), "jaas.conf")
		if err := os.WriteFile(file, []byte("KafkaServer {"+strimziModule(option)+"};"), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := loadStrictStrimzi("KAFKA_OPTS=-Djava.security.auth.login.config=" + file)
		if err != nil {
			t.Fatal(err)
		}
		if err := CheckListener(t.Context(), c, c.Broker().Listeners[0], true).Mechanisms[0].Err; (err == nil) != (option == "") {
			t.Errorf("%s in a JAAS file: %v", option, err)
		}
	}
}

func TestDynamicJAASLineCannotSendSecretsOfTheNode(t *testing.T) {
	for i, tt := range []struct{ variable, option string }{
		{"", "oauth.username.claim=name"}, // only this one is accepted
		{"", "oauth.server.bearer.token.location=file"},
		{"OAUTH_SERVER_BEARER_TOKEN_LOCATION=file", "oauth.username.claim=name"},
		{"OAUTH_CLIENT_SECRET=secret", "oauth.client.id=id"},
	} {
		c, err := loadStrictStrimzi(tt.variable, strimziJAASKey+"="+strimziModule(""))
		if err != nil {
			t.Fatal(err)
		}
		c, _ = c.WithDynamic(map[string]string{strimziJAASKey: strimziModule(tt.option)}, nil)
		if _, err := c.StrimziOptions("SASL_SSL", nil); (err == nil) != (i == 0) {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}
