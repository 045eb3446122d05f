package security

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/jcmturner/gokrb5/v8/keytab"
)

// mechanismError is why the only mechanism of a SASL listener cannot be used.
func mechanismError(t *testing.T, mechanism string, environment []string, settings ...string) string {
	t.Helper()
	c, err := config.Load(config.Options{SecureListeners: true, Environ: environment, Overrides: append([]string{
		"listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT", "log.dirs=" + t.TempDir(),
		"sasl.enabled.mechanisms=" + mechanism, "sasl.mechanism.inter.broker.protocol=" + mechanism}, settings...)})
	if err != nil {
		t.Fatal(err)
	}
	check := CheckListener(t.Context(), c, c.Broker().Listeners[0], true)
	if check.SASLErr != nil || len(check.Mechanisms) != 1 {
		t.Fatalf("%+v", check)
	}
	if err := check.Mechanisms[0].Err; err != nil {
		return err.Error()
	}
	return ""
}

func TestKerberosErrorNamesTheConfigurationFile(t *testing.T) {
	dir := t.TempDir()
	table := keytab.New()
	if err := table.AddEntry("kafka/localhost", "EXAMPLE.COM", "password", time.Now(), 1, 18); err != nil {
		t.Fatal(err)
	}
	data, err := table.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	keytabFile, conf := filepath.Join(dir, "kafka.keytab"), filepath.Join(dir, "krb5.conf")
	for path, text := range map[string][]byte{keytabFile: data, conf: []byte("[libdefaults]\n")} {
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	jaas := `listener.name.sasl_plaintext.gssapi.sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required keyTab="` +
		keytabFile + `" principal="kafka/localhost";`
	for name, environment := range map[string][]string{conf: {"KRB5_CONFIG=" + conf},
		"/nowhere/krb5.conf": {"KAFKA_OPTS=-Djava.security.krb5.conf=/nowhere/krb5.conf"}} {
		got := mechanismError(t, "GSSAPI", environment, jaas)
		for _, want := range []string{name, "KRB5_CONFIG", "-Djava.security.krb5.conf"} {
			if !strings.Contains(got, want) {
				t.Errorf("%v: %s does not name %s", environment, got, want)
			}
		}
	}
}

// As Kafka 4.4: a token's audience and issuer are verified, unless a switch says otherwise.
func TestAudienceAndIssuerMustBeConfigured(t *testing.T) {
	const expected, allow = "sasl.oauthbearer.expected.", "sasl.oauthbearer.allow.unverified."
	for _, tt := range []struct {
		settings []string
		missing  string
	}{
		{[]string{expected + "issuer=i"}, "audience"},
		{[]string{expected + "audience=a"}, "issuer"},
		{[]string{expected + "audience=a", expected + "issuer=i"}, ""},
		{[]string{expected + "audience=a", allow + "issuer=true"}, ""},
		{[]string{allow + "audience=true", expected + "issuer=i"}, ""},
		{[]string{allow + "audience=true", allow + "issuer=true"}, ""},
	} {
		got := mechanismError(t, "OAUTHBEARER", nil, append(tt.settings, bearerLogin, "sasl.oauthbearer.jwks.endpoint.url=https://127.0.0.1:1/keys")...)
		if (tt.missing == "" && got != "") || !strings.Contains(got, tt.missing) {
			t.Errorf("%v: %q", tt.settings, got)
		}
		if tt.missing != "" && (!strings.Contains(got, expected+tt.missing) || !strings.Contains(got, allow+tt.missing+"=true")) {
			t.Errorf("%v: %s does not name both keys", tt.settings, got)
		}
	}
}

const bearerLogin = "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;"

func TestRejectionOfUnsignedTokensNamesTheKeyThatAllowsThem(t *testing.T) {
	const key = "barnabas.oauthbearer.unsecured.allowed=true"
	for _, settings := range [][]string{
		{bearerLogin}, // Apache's default
		{bearerLogin, "listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class=" +
			"org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler"},
	} {
		if got := mechanismError(t, "OAUTHBEARER", nil, settings...); !strings.Contains(got, key) {
			t.Errorf("%v: %s", settings[1:], got)
		}
		if got := mechanismError(t, "OAUTHBEARER", nil, append(settings, key)...); got != "" {
			t.Errorf("allowed: %s", got)
		}
	}
}
