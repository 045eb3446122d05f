package config

import (
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/barnabas-broker/barnabas/metadata"
)

func loadAmong(files containerFiles) (*Config, error) {
	return Load(Options{File: "server.properties", DefaultDataDir: "data", SecureListeners: true, ReadFile: files.ReadFile})
}

func asUTF16(text string, mark unicode.BOMPolicy) string {
	encoded, _ := unicode.UTF16(unicode.LittleEndian, mark).NewEncoder().String(strings.ReplaceAll(text, "\n", "\r\n"))
	return encoded
}

func TestFilesWithAByteOrderMarkAreRead(t *testing.T) {
	const text = "super.users=User:zoë\nconfig.providers=f\nconfig.providers.f.class=" + fileProvider + "\nbroker.rack=${f:secrets:rack}\n"
	for _, encode := range []func(string) string{
		func(s string) string { return "\ufeff" + s },
		func(s string) string { return asUTF16(s, unicode.UseBOM) },
	} {
		c, err := loadAmong(containerFiles{"server.properties": encode(text), "secrets": encode("rack=süd\n")})
		if err != nil {
			t.Fatal(err)
		}
		if users, rack := c.text("super.users"), c.text("broker.rack"); users != "User:zoë" || rack != "süd" {
			t.Errorf("super.users=%s, broker.rack=%s", users, rack)
		}
	}
}

func TestFileThatIsNotUnderstoodIsRejected(t *testing.T) {
	const noKey, invisible = "none of the keys", "invisible characters"
	for text, want := range map[string]string{
		"":                                      "",
		"# only a comment\n":                    "",
		"node.id=1\nmisspelt=1\n":               "",
		"node.id=1\nnum.partitions\xc2\xa0=2\n": "",
		asUTF16("node.id=1\n", unicode.IgnoreBOM):                            noKey,
		"{\n  \"node.id\": 1\n}\n":                                           noKey,
		"KAFKA_NODE_ID=1\n":                                                  noKey,
		"node.id=1\n\xc2\xa0security.profile=strict\n":                       invisible,
		"node.id=1\n\ufeffsecurity.profile=strict\n":                         invisible,
		"node.id=1\n" + asUTF16("security.profile=strict\n", unicode.UseBOM): invisible,
	} {
		_, err := loadAmong(containerFiles{"server.properties": text})
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestReferenceWithSpacesIsUnresolved(t *testing.T) {
	for _, secret := range []string{"${ env:NAME }", "${env :NAME}", "${env: NAME}"} {
		c, err := loadAmong(containerFiles{"server.properties": "delegation.token.secret.key=" + secret})
		if err != nil {
			t.Fatal(err)
		}
		if c.CheckSecrets() == nil {
			t.Errorf("%s is accepted as the secret", secret)
		}
	}
}

func TestRestrictionThatReachesNoListenerIsAWeakness(t *testing.T) {
	const base = "listeners=CLIENTS://localhost:9092\ninter.broker.listener.name=CLIENTS\nlistener.security.protocol.map=CLIENTS:"
	const own = "listener.name.clients.ssl.client.auth"
	for settings, want := range map[string]string{
		"SASL_SSL ssl.client.auth=required":                          "only with " + own,
		"SASL_SSL ssl.client.auth=requested":                         "",
		"SASL_SSL ssl.client.auth=none":                              "",
		"SASL_SSL ssl.client.auth=required " + own + "=required":     "",
		"SSL ssl.client.auth=required":                               "",
		"PLAINTEXT ssl.client.auth=required":                         "no listener has TLS",
		"SASL_PLAINTEXT " + own + "=required":                        "CLIENTS has no TLS",
		"SSL listener.name.external.ssl.client.auth=required":        "not the name of a listener",
		"SSL listener.name.CLIENTS.ssl.client.auth=required":         "not the name of a listener",
		"SASL_SSL listener.name.x.plain.connections.max.reauth.ms=1": "not the name of a listener",
	} {
		c, err := loadAmong(containerFiles{"server.properties": base + strings.ReplaceAll(settings, " ", "\n")})
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, w := range c.Weaknesses() {
			if strings.Contains(w.Text, "has no effect") && !w.Local {
				got += w.Text
			}
		}
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", settings, got, want)
		}
	}
}

func TestChangeThatAddsAMistakenMemberIsRejected(t *testing.T) {
	c, err := loadAmong(containerFiles{"server.properties": "node.id=1"})
	if err != nil {
		t.Fatal(err)
	}
	const mistaken = "contractors=User:bob,User:carl"
	validate := func(old, next string) error {
		schema := Schema{Current: func() *Config { return c }}
		return schema.Validate(metadata.ConfigResource{Type: metadata.BrokerResource},
			map[string]string{PrincipalGroupsKey: next}, map[string]string{PrincipalGroupsKey: old})
	}
	if err := validate("contractors=User:bob", mistaken); err == nil || !strings.Contains(err.Error(), "a | separates members") {
		t.Errorf("a new mistake: %v", err)
	}
	if err := validate(mistaken, mistaken+";ops=User:dora"); err != nil {
		t.Errorf("a mistake that is in force: %v", err)
	}
}
