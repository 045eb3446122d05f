package config

import (
	"strings"
	"testing"
)

func TestSettingsForClientIdentityAreChecked(t *testing.T) {
	const (
		base = "node.id=1 process.roles=broker,controller controller.quorum.voters=1@localhost:3 controller.listener.names=C " +
			"listeners=A://localhost:1,B://localhost:2,C://localhost:3 inter.broker.listener.name=B " +
			"listener.security.protocol.map=A:SASL_SSL,B:PLAINTEXT,C:PLAINTEXT "
		proxies = "listener.name.a." + proxyNetworksKey
		login   = "listener.name.a." + CertificateLoginKey + "=true "
	)
	for _, tt := range []struct{ settings, rejection string }{
		{proxies + "=10.0.0.0/8,::1", ""},
		{proxies + "=0.0.0.0/0", "every client"},
		{proxies + "=balancer", "neither a network"},
		{proxyNetworksKey + "=10.0.0.1", "needs the prefix"},
		{"listener.name.c." + proxyNetworksKey + "=10.0.0.1", "controller listener"},
		{login + "listener.name.a.ssl.client.auth=requested ssl.truststore.location=ca.pem", ""},
		{login + "listener.name.a.ssl.client.auth=requested", "any public CA"},
		{login + "listener.name.a.ssl.client.auth=none", "asks for no certificate"},
		{login + "ssl.client.auth=requested", "asks for no certificate"},
		{CertificateLoginKey + "=true", "needs the prefix"},
		{"listener.name.b." + CertificateLoginKey + "=true", "SASL_SSL"},
	} {
		_, err := Load(Options{Overrides: strings.Fields(base + tt.settings), SecureListeners: true})
		if (err == nil) != (tt.rejection == "") || (err != nil && !strings.Contains(err.Error(), tt.rejection)) {
			t.Errorf("%s: %v", tt.settings, err)
		}
	}
}
