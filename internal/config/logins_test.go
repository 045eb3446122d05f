package config

import (
	"strings"
	"testing"
)

func TestWhichDoorsNeedALogin(t *testing.T) {
	const (
		common = "node.id=1 controller.listener.names=CONTROLLER sasl.enabled.mechanisms=PLAIN sasl.mechanism.inter.broker.protocol=PLAIN " +
			"inter.broker.listener.name=A ssl.truststore.location=ca.pem process.roles=broker,controller controller.quorum.voters=1@kafka-1:9093 " +
			"listeners=A://:9092,CONTROLLER://:9093 listener.security.protocol.map=A:SASL_PLAINTEXT,B:PLAINTEXT,CONTROLLER:PLAINTEXT "
		withTLS = "listener.security.protocol.map=A:SSL,CONTROLLER:SSL "
		broker  = "process.roles=broker listeners=A://:9092 controller.quorum.voters=2@kafka-2:9093 "
		secret  = "barnabas.cluster.secret=0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	)
	for _, tt := range []struct {
		settings          string
		mustLogIn, isOpen bool
	}{
		{"", true, true},
		{secret, true, false},
		{"listeners=A://:9092,CONTROLLER://127.0.0.1:9093", true, false},
		{"listeners=A://:9092,B://127.0.0.1:9094,CONTROLLER://:9093", true, true},
		{"listeners=A://:9092,B://:9094,CONTROLLER://:9093", false, true},
		{"barnabas.sasl.anonymous.enable=true", false, true},
		{withTLS + "ssl.client.auth=requested", false, true},
		{withTLS + "listener.name.a.ssl.client.auth=required", true, true},
		{withTLS + "ssl.client.auth=required", true, false},
		{broker, true, true},
		{broker + secret, true, false},
	} {
		c, err := Load(Options{Overrides: strings.Fields(common + tt.settings), DefaultDataDir: t.TempDir(), SecureListeners: true})
		if err != nil {
			t.Fatalf("%s: %v", tt.settings, err)
		}
		if c.ClientsMustLogIn() != tt.mustLogIn || (c.OpenControllerListener() == "CONTROLLER") != tt.isOpen {
			t.Errorf("%s: clients must log in: %t, open controller listener: %q", tt.settings, c.ClientsMustLogIn(), c.OpenControllerListener())
		}
	}
}
