package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestSecretsInURLsAndFromProvidersAreNotShown(t *testing.T) {
	const key = "sasl.oauthbearer.jwks.endpoint.url"
	load := func(setting string) (*Config, error) {
		return Load(Options{Environ: []string{"SECRET=canary"}, DefaultDataDir: "/data",
			Overrides: []string{"config.providers=env", "config.providers.env.class=" + envProvider, setting}})
	}
	for value, want := range map[string]string{
		"https://kafka:canary@issuer/keys":        "https://[hidden]@issuer/keys",
		"https://kafka:a/b@canary@issuer/keys":    "https://[hidden]@issuer/keys",
		"https://issuer/keys?token=canary":        "https://issuer/keys?[hidden]",
		"https://kafka:${env:SECRET}@issuer/keys": "https://[hidden]@issuer/keys",
		"https://issuer/${env:SECRET}/keys":       "https://issuer/${env:SECRET}/keys",
	} {
		c, err := load(key + "=" + value)
		if err != nil {
			t.Fatal(err)
		}
		if printed := strings.Join(c.Print(false), "\n"); !strings.Contains(printed, key+" = "+want) {
			t.Errorf("%s is printed in\n%s", value, printed)
		}
		if used, _ := c.Value(key); !strings.Contains(used, "canary") {
			t.Errorf("%s is used as %s", value, used)
		}
		e := c.DescribeBroker([]string{key})[0]
		if described := *e.Value + *e.ConfigSynonyms[0].Value; strings.Contains(want, Redacted) && strings.Contains(described, "canary") {
			t.Errorf("%s is described as %s", value, described)
		}
	}
	for _, setting := range []string{"barnabas.console.url=https://kafka:canary@console", "num.partitions=${env:SECRET}"} {
		if _, err := load(setting); err == nil || strings.Contains(fmt.Sprint(err), "canary") {
			t.Errorf("%s: %v", setting, err)
		}
	}
}
