package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestUnresolvedReferences(t *testing.T) {
	const providers = "config.providers=env,dir\nconfig.providers.env.class=" + envProvider + "\nconfig.providers.dir.class=" + directoryProvider + "\n"
	const jaas = "listener.name.a.plain.sasl.jaas.config=" + plainEntry
	for _, tt := range []struct {
		providers, line string
		stops, warns    bool
	}{
		{providers: providers, line: "ssl.key.password=${env:s3cret}", stops: true},
		{providers: providers, line: "ssl.key.password=${env:SET}${env:s3cret}", stops: true},
		{providers: providers, line: "ssl.key.password=${vault:s3cret}", stops: true},
		{providers: providers, line: jaas + ` user_a="${env:SET}" user_b="${dir:/missing:s3cret}";`, stops: true},
		{providers: providers, line: "barnabas.scram.users=SCRAM-SHA-512=[name=a,password=${env:s3cret}]", stops: true},
		{line: "ssl.key.password=${env:SET}", stops: true},
		{line: "zookeeper.ssl.keystore.password=${file:/a/b:s3cret}", stops: true},
		{providers: providers, line: "barnabas.encryption.key.command=/bin/key ${env:s3cret}", stops: true},
		{providers: providers, line: "barnabas.encryption.key.command=/bin/key ${NAME:-s3cret}", warns: true},
		{providers: providers, line: "broker.rack=${env:RACK}", warns: true},
		{line: "cruise.control.metrics.reporter.ssl.keystore.password=${env:s3cret}", warns: true},
		{providers: providers, line: "ssl.key.password=${env:SET}"},
		{providers: providers, line: "ssl.key.password=${env:ODD}"},
		{providers: providers, line: "ssl.key.password=$a{b:c}${d}${e:f"},
		{line: jaas + ` user_a="x${y:z" user_b="k}w";`},
		{line: jaas + ` user_a="x${" user_b="a:b}" user_c="${}$$";`},
	} {
		c, err := Load(Options{Overrides: strings.Split(tt.providers+tt.line, "\n"), Environ: []string{"SET=a", "ODD=${a:b}"}})
		if err != nil {
			t.Fatalf("%s: %v", tt.line, err)
		}
		key, _, _ := strings.Cut(tt.line, "=")
		err, notes := c.CheckSecrets(), fmt.Sprint(c.Notes())
		if (err != nil) != tt.stops || (err != nil && !strings.Contains(err.Error(), key)) || strings.Contains(notes, key+": has a reference") != tt.warns {
			t.Errorf("%s: error %v, notes %s", tt.line, err, notes)
		}
		if text := fmt.Sprint(err, notes); strings.Contains(text, "s3cret") {
			t.Errorf("a part of the value is shown: %s", text)
		}
	}
}

func TestDynamicSecretWithAReferenceIsNeverUsed(t *testing.T) {
	const jaas, password = "listener.name.sasl_ssl.plain.sasl.jaas.config", "listener.name.sasl_ssl.ssl.key.password"
	static, err := Load(Options{Overrides: []string{"listeners=PLAINTEXT://:1,SASL_SSL://:2"}, SecureListeners: true})
	if err != nil {
		t.Fatal(err)
	}
	for secret, isReference := range map[string]bool{"${env:s3cret}": true, "${s3cret}$": false} {
		values := map[string]string{jaas: plainEntry + ` user_a="` + secret + `";`, password: secret}
		stored, _ := static.WithDynamic(values, nil)
		_, jaasErr := stored.JAASOf("SASL_SSL", "PLAIN", nil)
		for i, err := range []error{
			static.ValidateBroker(map[string]string{jaas: values[jaas]}, true), static.ValidateBroker(map[string]string{password: secret}, true),
			jaasErr, stored.CheckDynamicTLSSecrets(static.Broker().Listeners[1]),
		} {
			if (err != nil) != isReference || strings.Contains(fmt.Sprint(err), "s3cret") {
				t.Errorf("%s, check %d: %v", secret, i, err)
			}
		}
		values["log.cleaner.threads"] = "2"
		if err := stored.ValidateBroker(values, true); err != nil {
			t.Errorf("a stored %s blocks the change of another key: %v", secret, err)
		}
	}
}
