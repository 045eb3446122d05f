package console_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestNamesAndLinksAddNoOptionsToCommands(t *testing.T) {
	b := startBroker(t, secured()...)
	c := asAlice(t, b)
	if _, err := kadm.NewClient(c).CreateTopics(t.Context(), 1, 1, nil, "t", "--help"); err != nil {
		t.Fatal(err)
	}
	if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "--help"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	alice := logIn(t, b, "alice", "secret")
	for path, command := range map[string]string{
		"/topics/--help":                              "barnabas topic describe -- --help",
		"/topics/--help/records/0/0":                  "barnabas consume -p 0 --offset 0 -n 1 -- --help",
		"/topics/--help/write?value=v":                "barnabas produce -- --help v",
		"/topics/t/write?value=--help&key=k":          "barnabas produce t --key k -- --help",
		"/security/explain?principal=--help:a&name=t": "barnabas acl explain -- --help:a Read topic:t",
	} {
		alice.get(path)
		alice.wants(path, 200, command)
	}
}
