package kubernetes

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

func fakeAPI(t *testing.T, handler http.HandlerFunc) *API {
	server := httptest.NewTLSServer(handler)
	t.Cleanup(server.Close)
	dir := t.TempDir()
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for name, content := range map[string]string{"token": "token", "namespace": "shop", "ca.crt": string(authority)} {
		os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600)
	}
	api, err := WithAccount(dir, server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	return api
}

func TestRequestHasTheCurrentToken(t *testing.T) {
	api := fakeAPI(t, func(w http.ResponseWriter, r *http.Request) { json.NewEncoder(w).Encode(r.Header.Get("Authorization")) })
	for _, token := range []string{"first", "renewed"} {
		os.WriteFile(api.tokenFile, []byte(token+"\n"), 0o600)
		var got string
		if err := api.get(t.Context(), "/", &got); err != nil || got != "Bearer "+token {
			t.Errorf("%q, %v", got, err)
		}
	}
}

func TestSecretsAreCreatedOnce(t *testing.T) {
	var stored sync.Map
	api := fakeAPI(t, func(w http.ResponseWriter, r *http.Request) {
		var secret struct {
			Metadata struct{ Name string }
			Data     map[string][]byte
		}
		json.NewDecoder(r.Body).Decode(&secret)
		if r.Method != http.MethodPost || r.URL.Path != "/api/v1/namespaces/shop/secrets" || r.Header.Get("Authorization") != "Bearer token" {
			t.Errorf("request %s %s", r.Method, r.URL)
		}
		if secret.Metadata.Name == "forbidden" {
			http.Error(w, `{"message": "no permission to create"}`, http.StatusForbidden)
		} else if _, exists := stored.LoadOrStore(secret.Metadata.Name, string(secret.Data["password"])); exists {
			w.WriteHeader(http.StatusConflict)
		}
	})
	var secrets []Secret
	for _, name := range []string{"a", "b", "a", "forbidden"} {
		secrets = append(secrets, Secret{Name: name, Key: "password"})
	}
	var out strings.Builder
	err := CreateSecrets(t.Context(), api, secrets, nil, &out)
	if out.String() != "created a\ncreated b\nkept a\n" || err == nil || !strings.Contains(err.Error(), "no permission to create") {
		t.Errorf("printed %q, error %v", out.String(), err)
	}
	a, _ := stored.Load("a")
	b, _ := stored.Load("b")
	if a == b || len(a.(string)) < 32 {
		t.Errorf("passwords %q and %q", a, b)
	}
}

func TestKeptVolumesGetNoNewPasswords(t *testing.T) {
	const early, late = `{"metadata": {"creationTimestamp": "2026-01-01T00:00:00Z"}`, `{"metadata": {"creationTimestamp": "2026-01-02T00:00:00Z"}`
	const secure = `, "spec": {"template": {"spec": {"containers": [{"name": "broker", "env": [{"name": "KAFKA_SUPER_USERS", "value": "` +
		secureSuperUsers + `"}]}]}}}`
	for name, tt := range map[string]struct {
		secrets, set, claim, pod string
		isBesidePods, isRejected bool
	}{
		"new installation":          {},
		"all Secrets are lost":      {claim: early, isRejected: true},
		"one Secret is lost":        {secrets: "b-admin b-job b-cluster b-audit", set: early + secure, claim: early, isRejected: true},
		"the passwords are back":    {secrets: "b-admin b-job b-node", claim: early},
		"reinstalled with security": {secrets: "b-cluster b-admin", claim: early},
		"upgraded to security":      {set: early, claim: early},
		"first apply":               {set: early + secure, claim: early, pod: early, isBesidePods: true},
		"first apply, no pod yet":   {set: early + secure, claim: early, isBesidePods: true},
		"apply on kept claims":      {set: late + secure, claim: early, isBesidePods: true, isRejected: true},
		"apply on restarted pods":   {set: early + secure, claim: early, pod: late, isBesidePods: true, isRejected: true},
		"apply on running pods": {set: early + secure, claim: early, pod: early + `, "status": {"phase": "Running"}`,
			isBesidePods: true, isRejected: true},
	} {
		api := fakeAPI(t, func(w http.ResponseWriter, r *http.Request) {
			var secret struct{ Metadata struct{ Name string } }
			json.NewDecoder(r.Body).Decode(&secret)
			object := map[string]string{"b": tt.set, "data-b-1": tt.claim, "b-1": tt.pod}[filepath.Base(r.URL.Path)]
			switch {
			case r.Method == http.MethodGet && object == "":
				w.WriteHeader(http.StatusNotFound)
			case r.Method == http.MethodGet:
				io.WriteString(w, object+"}")
			case r.URL.Query().Get("dryRun") != "All":
				t.Errorf("%s: the check creates %s", name, secret.Metadata.Name)
			case strings.Contains(tt.secrets, secret.Metadata.Name):
				w.WriteHeader(http.StatusConflict)
			}
		})
		if err := CheckPasswords(t.Context(), api, "b", tt.isBesidePods, nil); (err != nil) != tt.isRejected || errors.Is(err, ErrRejected) != tt.isRejected {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestPodGetsRackAddressAndCertificate(t *testing.T) {
	var asked atomic.Int32
	api := fakeAPI(t, func(w http.ResponseWriter, r *http.Request) {
		switch strings.TrimPrefix(r.URL.Path, "/api/v1/") {
		case "nodes/n1":
			io.WriteString(w, `{"metadata": {"labels": {"zone": "west"}}, "status": {"addresses": [{"type": "InternalIP", "address": "fd00::1"}]}}`)
		case "namespaces/shop/services/bootstrap":
			io.WriteString(w, `{"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}}`)
		case "namespaces/shop/services/late":
			if asked.Add(1) == 1 {
				io.WriteString(w, `{"status": {"loadBalancer": {}}}`)
			} else {
				io.WriteString(w, `{"status": {"loadBalancer": {"ingress": [{"hostname": "late.example"}]}}}`)
			}
		}
	})
	authority := t.TempDir()
	data, err := Secret{Name: "ca"}.generate()
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range data {
		if err := os.WriteFile(filepath.Join(authority, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		pod                            Pod
		rack, address, host, rejection string
	}{
		{pod: Pod{RackLabel: "zone"}, rack: "west", host: "inside"},
		{pod: Pod{Host: "b.example", Port: 443}, address: "b.example:443", host: "b.example"},
		{pod: Pod{NodeAddressType: "InternalIP", Port: 30001, AddIndexToPort: true}, address: "[fd00::1]:30003", host: "fd00::1"},
		{pod: Pod{LoadBalancer: "late", BootstrapLoadBalancer: "bootstrap", Port: 9094}, address: "late.example:9094", host: "192.0.2.1"},
		{pod: Pod{RackLabel: "room"}, rejection: "no label room"},
		{pod: Pod{NodeAddressType: "ExternalIP", Port: 30001}, rejection: "ExternalIP"},
	} {
		p := c.pod
		p.Dir, p.Index, p.Node, p.AuthorityDir, p.CertificateHosts = t.TempDir(), 2, "n1", authority, []string{"inside"}
		err := p.Prepare(t.Context(), func() (*API, error) { return api, nil }, io.Discard)
		if err != nil || c.rejection != "" {
			if err == nil || c.rejection == "" || !strings.Contains(err.Error(), c.rejection) {
				t.Errorf("%+v: error %v, want %q", c.pod, err, c.rejection)
			}
			continue
		}
		read := func(name string) []byte {
			content, _ := os.ReadFile(filepath.Join(p.Dir, name))
			return content
		}
		if string(read("rack")) != c.rack || string(read("address")) != c.address {
			t.Errorf("%+v: rack %q, address %q", c.pod, read("rack"), read("address"))
		}
		combined := read("tls-combined.pem")
		pair, err := tls.X509KeyPair(combined, combined)
		if err != nil || bytes.Contains(combined, data[authorityKey]) {
			t.Fatalf("%+v: the broker has no key of its own: %v", c.pod, err)
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(read("ca.crt"))
		if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: c.host}); err != nil {
			t.Errorf("%+v: %v", c.pod, err)
		}
	}
}

// A config provider leaves the variable of a missing file as it is. That text would be a secret that all can know.
func TestPodGetsAFileForEachSecret(t *testing.T) {
	p := Pod{Dir: t.TempDir(), SecretsDir: t.TempDir(), OptionalSecrets: []string{"password", "previous"}, ClientProperties: `password="${password}";`}
	if err := os.Mkdir(filepath.Join(p.SecretsDir, "..data"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(p.SecretsDir, "password"), []byte("a$b"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := p.Prepare(t.Context(), nil, io.Discard); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"password": "a$b", "previous": "", "client.properties": `password="a$b";`} {
		if got, err := os.ReadFile(filepath.Join(p.Dir, name)); err != nil || string(got) != want {
			t.Errorf("%s has %q, want %q; error %v", name, got, want, err)
		}
	}
}
