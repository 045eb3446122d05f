package integration

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// alterBroker sets a dynamic setting of broker 1. It returns the error code and message.
func alterBroker(t *testing.T, c *kgo.Client, key, value string) (protocol.ErrorCode, string) {
	t.Helper()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	res := kmsg.NewIncrementalAlterConfigsRequestResource()
	res.ResourceType, res.ResourceName = kmsg.ConfigResourceTypeBroker, "1"
	set := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	set.Name, set.Value = key, &value
	res.Configs = append(res.Configs, set)
	req.Resources = append(req.Resources, res)
	resp := fixture.Call[*kmsg.IncrementalAlterConfigsResponse](t, c, req)
	message := ""
	if m := resp.Resources[0].ErrorMessage; m != nil {
		message = *m
	}
	return protocol.ErrorCode(resp.Resources[0].ErrorCode), message
}

func TestPasswordsChangeWithoutARestart(t *testing.T) {
	const key = "listener.name.sasl_plaintext.plain.sasl.jaas.config"
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT")...)
	alice := fixture.PlainClient(t, b, "alice", "secret")
	if err := fixture.TryCreateTopic(t, alice, "before"); err != nil {
		t.Fatal(err)
	}
	if code, message := alterBroker(t, alice, key, strings.Replace(fixture.PlainLogin, "secret", "sesame", 1)); code != protocol.None {
		t.Fatal(code, message)
	}
	testkit.Eventually(t, "the new password to work",
		func() bool {
			return fixture.TryCreateTopic(t, fixture.PlainClient(t, b, "alice", "sesame"), "new-password") == nil
		}, testkit.Every(20*time.Millisecond))
	if err := fixture.TryCreateTopic(t, fixture.PlainClient(t, b, "alice", "secret"), "old-password"); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("the old password: %v", err)
	}
	if err := fixture.TryCreateTopic(t, alice, "still-there"); err != nil {
		t.Errorf("a connection from before: %v", err)
	}
	for _, bad := range []string{
		`org.example.SomeLoginModule required user_alice="hush";`,
		`org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="hush"`,
		`org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="{pbkdf2-sha512}1$hush$hush";`,
	} {
		if code, message := alterBroker(t, alice, key, bad); code != protocol.ErrInvalidRequest || strings.Contains(message, "hush") {
			t.Errorf("%s: %v %s", bad, code, message)
		}
	}
	if err := fixture.TryCreateTopic(t, fixture.PlainClient(t, b, "alice", "sesame"), "after-all"); err != nil {
		t.Error(err)
	}
	b.Restart()
	if err := fixture.TryCreateTopic(t, fixture.PlainClient(t, b, "alice", "sesame"), "after-a-restart"); err != nil {
		t.Error(err)
	}
}

// The same settings also have the password with which brokers log in to each other.
func TestBrokersUseTheirChangedPasswordToo(t *testing.T) {
	const key = "listener.name.plaintext.plain.sasl.jaas.config"
	login := func(password string) string {
		return strings.ReplaceAll(`org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="PASSWORD" user_node="PASSWORD";`,
			"PASSWORD", password)
	}
	brokers := brokertest.StartCluster(t, 2, "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT", "sasl.enabled.mechanisms=PLAIN",
		"sasl.mechanism.inter.broker.protocol=PLAIN", key+"="+login("secret"), "min.insync.replicas=2")
	changed := login("sesame")
	responses, err := kadm.NewClient(fixture.PlainClient(t, brokers[0], "node", "secret")).AlterBrokerConfigs(t.Context(),
		[]kadm.AlterConfig{{Name: key, Value: &changed}}, 1, 2)
	if err != nil || responses[0].Err != nil || responses[1].Err != nil {
		t.Fatal(responses, err)
	}
	for _, b := range brokers {
		testkit.Eventually(t, "the new password to work",
			func() bool { return fixture.PlainClient(t, b, "node", "sesame").Ping(t.Context()) == nil }, testkit.Every(20*time.Millisecond))
	}
	brokers[1].Restart()
	producer := fixture.SASLClient(t, brokers[0], plain.Auth{User: "node", Pass: "sesame"}.AsMechanism(),
		kgo.AllowAutoTopicCreation(), kgo.RecordDeliveryTimeout(time.Minute), kgo.RequestRetries(100))
	if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "copied", Value: []byte("x")}).FirstErr(); err != nil {
		t.Error(err)
	}
}

func TestABadKeyStoreIsRejectedWhereItIsSet(t *testing.T) {
	f := fixture.NewTLSFiles(t)
	b := brokertest.Start(t, fixture.SSLOptions(f, "requested")...)
	alice := fixture.SASLClient(t, b, nil, kgo.DialTLSConfig(f.Client(t, "alice")))
	if err := fixture.TryCreateTopic(t, alice, "before"); err != nil {
		t.Fatal(err)
	}
	nonsense := f.Write(t, "nonsense.pem", []byte("nonsense"))
	for _, location := range []string{nonsense, filepath.Join(f.Dir, "not-there.pem")} {
		if code, message := alterBroker(t, alice, "listener.name.ssl.ssl.keystore.location", location); code != protocol.ErrInvalidRequest {
			t.Errorf("%s: %v %s", location, code, message)
		}
	}
	if err := fixture.TryCreateTopic(t, fixture.SASLClient(t, b, nil, kgo.DialTLSConfig(f.Client(t, "alice"))), "after"); err != nil {
		t.Error(err)
	}
	var w prom.Samples
	inspect.Broker(b).WriteMetrics(w.Writer(), false)
	for _, role := range []string{"key", "trusted"} {
		if want := `barnabas_tls_certificate_expiry_timestamp_seconds{listener="SSL",role="` + role + `"} `; !strings.Contains(string(w.Bytes()), want) {
			t.Errorf("no %s in the metrics", want)
		}
	}

	// A setting that was already invalid does not prevent a change of other settings.
	f.Write(t, "server.pem", []byte("nonsense"))
	if code, message := alterBroker(t, alice, "log.cleaner.backoff.ms", "14000"); code != protocol.None {
		t.Error(code, message)
	}
}

func TestUnsignedTokensNeedTheirKey(t *testing.T) {
	const handler = "listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class=" +
		"org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler"
	options := func(more ...string) []string {
		return fixture.SASLOptions("SASL_PLAINTEXT", append([]string{"sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
			"listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule " +
				"required unsecuredValidatorRequiredScope=\"kafka\";"}, more...)...)
	}
	if fixture.StartError(t, options()) == nil || fixture.StartError(t, options(handler)) == nil {
		t.Error("the broker started")
	}
	token := func(claims string) string {
		return base64URL([]byte(`{"alg":"none"}`)) + "." + base64URL([]byte(claims)) + "."
	}
	for _, class := range []string{"", handler} {
		more := []string{"barnabas.oauthbearer.unsecured.allowed=true"}
		if class != "" {
			more = append(more, class)
		}
		b := brokertest.Start(t, options(more...)...)
		alice := fixture.SASLClient(t, b, oauth.Auth{Token: token(`{"sub":"alice","scope":"kafka","exp":9999999999}`)}.AsMechanism())
		if err := fixture.TryCreateTopic(t, alice, "good"); err != nil {
			t.Error(err)
		}
		for _, bad := range []string{`{"sub":"alice","exp":9999999999}`, `{"sub":"alice","scope":"kafka","exp":1}`, `{"scope":"kafka","exp":9999999999}`} {
			if err := fixture.TryCreateTopic(t, fixture.SASLClient(t, b, oauth.Auth{Token: token(bad)}.AsMechanism()), "bad"); err == nil {
				t.Errorf("%s got in", bad)
			}
		}
	}
}

// Apache rejects this too: its DynamicListenerConfig accepts such keys only for new listeners.
func TestTheMechanismsOfAnOpenListenerAreNotAltered(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT")...)
	alice := fixture.PlainClient(t, b, "alice", "secret")
	if code, message := alterBroker(t, alice, "listener.name.sasl_plaintext.sasl.enabled.mechanisms", "SCRAM-SHA-512"); code != protocol.ErrInvalidRequest ||
		!strings.Contains(message, "sasl.enabled.mechanisms") {
		t.Errorf("for the listener: %v %s", code, message)
	}
	if code, message := alterBroker(t, alice, "sasl.enabled.mechanisms", "SCRAM-SHA-512"); code != protocol.None {
		t.Errorf("for the broker: %v %s", code, message)
	}
	if err := fixture.TryCreateTopic(t, fixture.PlainClient(t, b, "alice", "secret"), "still-plain"); err != nil {
		t.Error(err)
	}
}

// security.profile=strict applies to settings that are changed while the broker runs, and to settings that are stored when
// it starts.
func TestTheStrictProfileRejectsWeakSettingsThatAreAltered(t *testing.T) {
	const key = "listener.name.ssl.ssl.client.auth"
	f, data := fixture.NewTLSFiles(t), "log.dirs="+t.TempDir()
	b := brokertest.Start(t, fixture.SSLOptions(f, "required", "security.profile=strict", data)...)
	alice := fixture.SASLClient(t, b, nil, kgo.DialTLSConfig(f.Client(t, "alice")))
	if code, message := alterBroker(t, alice, key, "none"); code != protocol.ErrInvalidRequest || !strings.Contains(message, "security.profile=strict") {
		t.Errorf("%v %s", code, message)
	}
	if err := fixture.TryCreateTopic(t, fixture.SASLClient(t, b, nil, kgo.DialTLSConfig(f.Client(t, ""))), "by-nobody"); err == nil {
		t.Error("a client without a certificate is served")
	}
	if code, message := alterBroker(t, alice, key, "required"); code != protocol.None {
		t.Errorf("%v %s", code, message)
	}
	b.Stop()

	loose := brokertest.Start(t, fixture.SSLOptions(f, "required", data)...)
	alice = fixture.SASLClient(t, loose, nil, kgo.DialTLSConfig(f.Client(t, "alice")))
	if code, message := alterBroker(t, alice, key, "none"); code != protocol.None {
		t.Fatal(code, message)
	}
	loose.Stop()
	if err := fixture.StartError(t, fixture.SSLOptions(f, "required", "security.profile=strict", data)); err == nil || !strings.Contains(err.Error(), key) {
		t.Errorf("with a stored setting that is weak: %v", err)
	}
}
