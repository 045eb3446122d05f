package integration

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	_ "github.com/barnabas-broker/barnabas/brokertest/full"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

func TestAccessTokenIsALoginByHTTP(t *testing.T) {
	i := newIssuer(t)
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER", "barnabas.http.listeners=HTTP://127.0.0.1:0",
		"listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
		"sasl.oauthbearer.expected.issuer=https://issuer", "sasl.oauthbearer.expected.audience=kafka", "sasl.oauthbearer.jwks.endpoint.url="+i.keys(),
		"sasl.oauthbearer.clock.skew.seconds=300", "connection.failed.authentication.delay.ms=0")...)
	client := &http.Client{Transport: &http.Transport{MaxConnsPerHost: 1}} // a connection remembers its last login
	defer client.CloseIdleConnections()
	status := func(header string) int {
		r, err := http.NewRequestWithContext(t.Context(), "PUT", "http://"+b.Address("HTTP")+"/config", strings.NewReader(`{"compatibility":"FULL"}`))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", header)
		response, err := client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		io.Copy(io.Discard, response.Body)
		if challenges := strings.Join(response.Header.Values("WWW-Authenticate"), " "); response.StatusCode == 401 && !strings.Contains(challenges, "Bearer") {
			t.Errorf("the challenges are %q", challenges)
		}
		return response.StatusCode
	}
	for _, tt := range []struct {
		name, header string
		want         int
	}{
		{"a super user", "Bearer " + i.token("alice", "kafka", time.Hour), 200},
		{"a user without permissions", "bearer " + i.token("bob", "kafka", time.Hour), 403},
		{"another audience", "Bearer " + i.token("alice", "other", time.Hour), 401},
		{"expired", "Bearer " + i.token("alice", "kafka", -time.Hour), 401},
		{"expired by less than the clock skew", "Bearer " + i.token("alice", "kafka", -2*time.Second), 401},
		{"another issuer's key", "Bearer " + newIssuer(t).token("alice", "kafka", time.Hour), 401},
		{"no token", "Bearer", 401},
		{"another scheme", "Token " + i.token("alice", "kafka", time.Hour), 401},
	} {
		if got := status(tt.header); got != tt.want {
			t.Errorf("%s: status %d, want %d", tt.name, got, tt.want)
		}
	}
	short := "Bearer " + i.token("alice", "kafka", 2*time.Second)
	testkit.Eventually(t, "the expired token to be rejected on its connection", func() bool { return status(short) == 401 }, testkit.Every(100*time.Millisecond))
}
