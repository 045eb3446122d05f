package console_test

import (
	"html"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/shelltest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

var shownCommand = regexp.MustCompile(`(?s)<div class="command"><code>(.*?)</code>`)

// A link can open these pages with any name, and each of their commands has that name.
func TestPastedCommandsOfPagesKeepTheirNames(t *testing.T) {
	b := startBroker(t, secured()...)
	produce(t, asAlice(t, b), &kgo.Record{Topic: "orders"})
	alice, bob := logIn(t, b, "alice", "secret"), logIn(t, b, "bob", "other")
	pasted := 0
	for _, name := range shelltest.Names(t, 20) {
		if name != strings.TrimSpace(name) {
			continue // the forms trim their fields
		}
		var lines []string
		for path, who := range map[string]*person{"/group?id=": bob, "/group/delete?id=": alice, "/topics/orders/records?key=": alice,
			"/security/explain?principal=User:bob&type=Group&name=": alice, "/security/allow?principal=User:bob&type=Group&name=": alice} {
			who.get(path + url.QueryEscape(name))
			for _, match := range shownCommand.FindAllStringSubmatch(who.page, -1) {
				lines = append(lines, strings.TrimSuffix(html.UnescapeString(match[1]), " > records.jsonl"))
			}
		}
		for _, args := range shelltest.Paste(t, lines...) {
			pasted++
			if !slices.Contains(args, name) && !slices.Contains(args, "group:"+name) && !slices.Contains(args, "group:LITERAL:"+name) {
				t.Errorf("%q became %q", name, args)
			}
		}
	}
	if pasted < 50 {
		t.Errorf("only %d commands were shown", pasted)
	}
}

func TestOffsetsThatAListLeavesOutAreNoDenial(t *testing.T) {
	b := startBroker(t, secured()...)
	produce(t, asAlice(t, b), &kgo.Record{Topic: "treasury"}, &kgo.Record{Topic: "payroll"})
	run(t, b, "barnabas acl create --allow-principal User:bob --operation Describe --group g")
	var offsets kadm.Offsets
	offsets.AddOffset("treasury", 0, 1, -1)
	if err := kadm.NewClient(asAlice(t, b)).CommitAllOffsets(t.Context(), "g", offsets); err != nil {
		t.Fatal(err)
	}
	bob := kadm.NewClient(client(t, b, kgo.SASL(plain.Auth{User: "bob", Pass: "other"}.AsMechanism())))
	if seen, err := bob.FetchOffsets(t.Context(), "g"); err != nil || len(seen) > 0 {
		t.Fatalf("bob sees %v: %v", seen, err)
	}
	bob.ListTopics(t.Context(), "payroll")
	alice := logIn(t, b, "alice", "secret")
	alice.until("/security/denials", "payroll")
	alice.lacks("the denials", "treasury")
}
