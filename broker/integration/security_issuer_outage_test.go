package integration

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

// loginByToken returns the result of a login over SASL, and the status of one over HTTP. Clients retry after "closed".
func loginByToken(t *testing.T, b *brokertest.Broker, token string) string {
	w := fixture.Dial(t, b)
	defer w.Conn.Close()
	w.Call(fixture.Handshake("OAUTHBEARER", 1))
	w.Send(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("n,,\x01auth=Bearer " + token + "\x01\x01")})
	result := "accepted"
	if _, body, err := w.Receive(); err != nil {
		result = "closed"
	} else if strings.Contains(string(body), "invalid_token") {
		result = "rejected"
	}
	r, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+b.Address("HTTP")+"/topics", nil)
	r.Header.Set("Authorization", "Bearer "+token)
	r.Close = true
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	return fmt.Sprint(result, " ", response.StatusCode)
}

func TestOutageOfIssuerIsRetriableAndNoFaultOfTheClient(t *testing.T) {
	t.Parallel()
	const prefix = "listener.name.sasl_plaintext.oauthbearer."
	const module = prefix + "sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"
	for _, tt := range []struct {
		name, validInOutage string
		settings            []string
	}{
		{"Apache Kafka's settings", "accepted 200", []string{module + ";", "sasl.oauthbearer.jwks.endpoint.url={url}",
			"sasl.oauthbearer.jwks.endpoint.refresh.ms=100", "sasl.oauthbearer.expected.issuer=https://issuer", "sasl.oauthbearer.expected.audience=kafka"}},
		{"Strimzi's options", "closed 503", []string{prefix + "sasl.server.callback.handler.class=" + bearer.StrimziValidatorClass,
			module + ` oauth.jwks.endpoint.uri="{url}" oauth.valid.issuer.uri="https://issuer" oauth.check.access.token.type=false` +
				` oauth.jwks.refresh.seconds="1" oauth.jwks.expiry.seconds="4";`}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			i := newIssuer(t)
			keys, _ := os.ReadFile(strings.TrimPrefix(i.keys(), "file://"))
			var isDown atomic.Bool
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				if isDown.Load() {
					w.WriteHeader(http.StatusServiceUnavailable)
				}
				w.Write(keys)
			}))
			t.Cleanup(server.Close)
			settings := fixture.SASLOptions("SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER", "barnabas.http.listeners=HTTP://127.0.0.1:0")
			for _, s := range tt.settings {
				settings = append(settings, strings.ReplaceAll(s, "{url}", server.URL))
			}
			b := brokertest.Start(t, settings...)
			valid := i.token("alice", "kafka", time.Hour)
			unknownKey := base64URL([]byte(`{"alg":"ES256","kid":"other"}`)) + valid[strings.Index(valid, "."):]
			await := func(token, want string) {
				t.Helper()
				testkit.Eventually(t, "the login to give "+want, func() bool { return loginByToken(t, b, token) == want }, testkit.Every(50*time.Millisecond))
			}
			clients := inspect.Broker(b).Clients

			isDown.Store(true)
			await(unknownKey, "closed 503")
			await(valid, tt.validInOutage)
			for range 100 { // the table forgets the rejections from before the first failed fetch
				clients.Advance(time.Now())
			}
			for range 6 {
				loginByToken(t, b, unknownKey)
				clients.Advance(time.Now())
			}
			if failing := clients.Failing(); len(failing) > 0 {
				t.Errorf("a client gets the blame: %+v", failing)
			}
			if got := loginByToken(t, b, "no.valid.token"); got != "rejected 401" {
				t.Errorf("a malformed token gives %s", got)
			}
			if outages := inspect.Broker(b).Parts().Security.IssuerOutages(); outages["SASL_PLAINTEXT"] == nil {
				t.Errorf("the outages are %v", outages)
			}

			isDown.Store(false)
			await(valid, "accepted 200")
			testkit.Eventually(t, "no outage, although a client names an unknown key", func() bool {
				return loginByToken(t, b, unknownKey) == "rejected 401" && len(inspect.Broker(b).Parts().Security.IssuerOutages()) == 0
			})
		})
	}
}
