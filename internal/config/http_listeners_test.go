package config

import (
	"strings"
	"testing"
)

// loadTwoListeners loads a configuration with a console and two SASL listeners, one of them for brokers.
func loadTwoListeners(more []string) (*Config, error) {
	settings := []string{"listeners=BROKERS://:9091,CLIENTS://:9092", "listener.security.protocol.map=BROKERS:SASL_SSL,CLIENTS:SASL_SSL",
		"inter.broker.listener.name=BROKERS", "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"barnabas.console.listener=HTTPS://:9645"}
	return Load(Options{Overrides: append(settings, more...), DefaultDataDir: "/data", SecureListeners: true})
}

func TestHTTPLoginsComeFromAnUnrestrictedListener(t *testing.T) {
	const (
		local       = "listeners=BROKERS://:9091,CLIENTS://127.0.0.1:9092"
		certificate = "listener.name.clients.ssl.client.auth=required"
		proxy       = "barnabas.http.trusted.proxies=127.0.0.1"
	)
	for _, tt := range []struct {
		settings          []string
		passwords, tokens string
	}{
		{nil, "CLIENTS", "CLIENTS"},
		{[]string{"listeners=BROKERS://:9091"}, "BROKERS", "BROKERS"},
		{[]string{"listener.name.clients.sasl.enabled.mechanisms=SCRAM-SHA-512"}, "CLIENTS", ""},
		{[]string{"listener.security.protocol.map=BROKERS:SASL_SSL,CLIENTS:SSL"}, "", ""},
		{[]string{local}, "", ""},
		{[]string{local, "barnabas.console.listener=HTTP://localhost:9645"}, "CLIENTS", "CLIENTS"},
		{[]string{certificate}, "", ""},
		{[]string{certificate, "listener.name.console.ssl.client.auth=required"}, "CLIENTS", "CLIENTS"},
		{[]string{proxy}, "CLIENTS", "CLIENTS"},
		{[]string{proxy, local, "barnabas.console.listener=HTTP://localhost:9645"}, "", ""},
		{[]string{proxy, certificate, "listener.name.console.ssl.client.auth=required"}, "", ""},
		{[]string{"barnabas.http.login.listener=brokers"}, "BROKERS", "BROKERS"},
	} {
		c, err := loadTwoListeners(tt.settings)
		if err != nil {
			t.Fatal(err)
		}
		console := *c.Broker().Console
		if passwords, tokens := c.HTTPPasswordListener(console), c.HTTPTokenListener(console); passwords != tt.passwords || tokens != tt.tokens {
			t.Errorf("%v: passwords of %q, tokens of %q", tt.settings, passwords, tokens)
		}
	}
}

func TestInvalidHTTPSettingsAreRejected(t *testing.T) {
	for _, settings := range [][]string{
		{"barnabas.http.trusted.proxies=proxy.example.com"},
		{"barnabas.http.trusted.proxies=10.0.0.1,0.0.0.0/0"},
		{"barnabas.http.login.listener=OTHER"},
		{"barnabas.http.login.listener=CLIENTS", "listener.name.clients.sasl.enabled.mechanisms=GSSAPI"},
	} {
		key, _, _ := strings.Cut(settings[0], "=")
		if _, err := loadTwoListeners(settings); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("%v: %v", settings, err)
		}
	}
}
