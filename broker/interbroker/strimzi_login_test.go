package interbroker

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/internal/config"
)

func TestNodeLogsInByStrimzisOptions(t *testing.T) {
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, secret, _ := r.BasicAuth()
		fmt.Fprintf(w, `{"access_token": "issued-%s"}`, id+secret+r.FormValue("scope")+r.FormValue("client_assertion"))
	}))
	defer issuer.Close()
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("e30.e30.file"), 0o600); err != nil {
		t.Fatal(err)
	}
	const prefix = "listener.name.sasl_plaintext.oauthbearer.sasl."
	for variable, want := range map[string]string{
		"OAUTH_SCOPE=c":                           "Bearer issued-abc",
		"OAUTH_ACCESS_TOKEN_LOCATION=" + file:     "Bearer e30.e30.file",
		"OAUTH_CLIENT_ASSERTION_LOCATION=" + file: "Bearer issued-e30.e30.file",
		"OAUTH_TOKEN_ENDPOINT_URI=http://issuer":  "is not https",
		"OAUTH_REFRESH_TOKEN=x":                   "oauth.refresh.token is not supported",
	} {
		c, err := config.Load(config.Options{SecureListeners: true, Environ: []string{"OAUTH_TOKEN_ENDPOINT_URI=" + issuer.URL, variable}, Overrides: []string{
			"listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT", "log.dirs=data", "sasl.enabled.mechanisms=OAUTHBEARER",
			"sasl.mechanism.inter.broker.protocol=OAUTHBEARER", prefix + "login.callback.handler.class=" + bearer.StrimziLoginClass,
			prefix + "jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required oauth.client.id=a oauth.client.secret=b;"}})
		if err != nil {
			t.Fatal(err)
		}
		var message []byte
		login, err := newSASLClientMechanism(c, "SASL_PLAINTEXT")
		if err == nil {
			_, message, err = login.Authenticate(t.Context(), "host")
		}
		if got := fmt.Sprint(string(message), err); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", variable, got, want)
		}
	}
}
