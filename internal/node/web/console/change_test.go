package console_test

import (
	"bytes"
	"fmt"
	"html"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

// withSCRAM are more options for secured.
var withSCRAM = []string{"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
	"listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
	"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;"}

func asAlice(t *testing.T, b *brokertest.Broker, more ...kgo.Opt) *kgo.Client {
	t.Helper()
	return client(t, b, append(more, kgo.SASL(plain.Auth{User: "alice", Pass: "secret"}.AsMechanism()), kgo.AllowAutoTopicCreation())...)
}

// run runs command lines without quotes as alice, and returns what they print.
func run(t *testing.T, b *brokertest.Broker, commands string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "alice.properties")
	if err := os.WriteFile(file, []byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"+
		`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="secret";`), 0o600); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	for command := range strings.SplitSeq(commands, " && ") {
		args := slices.Insert(strings.Fields(command)[1:], 2, "--bootstrap-server", b.Address(), "--command-config", file)
		if args[0] == "user" && (args[1] == "create" || args[1] == "password") {
			args = append(args, "--password-stdin")
		}
		if code := cli.Run(args, cli.Streams{Stdin: strings.NewReader("fourth\n"), Stdout: &out,
			Stderr: &out, Getenv: func(string) string { return "" }}); code != 0 {
			t.Fatalf("%s ends with %d: %s", command, code, &out)
		}
	}
	return out.String()
}

// until loads a page until it has the texts.
func (p *person) until(path string, texts ...string) {
	p.t.Helper()
	testkit.Eventually(p.t, "the page "+path, func() error {
		p.get(path)
		page := html.UnescapeString(p.page)
		for _, text := range texts {
			if !strings.Contains(page, text) {
				return fmt.Errorf("status %d, and no %q in\n%s", p.status, text, page)
			}
		}
		return nil
	}, testkit.Every(20*time.Millisecond))
}

// link returns the address of the first link that begins with a text.
func (p *person) link(start string) string {
	p.t.Helper()
	m := regexp.MustCompile(`href="(` + regexp.QuoteMeta(start) + `[^"]*)"`).FindStringSubmatch(p.page)
	if m == nil {
		p.t.Fatalf("no link to %s:\n%s", start, p.page)
	}
	return html.UnescapeString(m[1])
}

// Two brokers begin the same. One gets each form, the other one the command line that the form shows. A user without permissions
// is rejected.
func TestFormsDoWhatTheirCommandsDo(t *testing.T) {
	byForm, byCommand := startBroker(t, secured(withSCRAM...)...), startBroker(t, secured(withSCRAM...)...)
	for _, b := range []*brokertest.Broker{byForm, byCommand} {
		run(t, b, "barnabas topic create t -p 1 -c retention.ms=5000 && barnabas user create erik -m SCRAM-SHA-256 -m SCRAM-SHA-512 && "+
			"barnabas acl create --allow-principal User:bob --operation Describe --topic t --group=-g && "+
			"barnabas acl create --allow-principal User:erik --operation Read --operation Write --topic t")
		offsets := kadm.Offsets{}
		offsets.AddOffset("t", 0, 0, -1)
		if err := kadm.NewClient(asAlice(t, b)).CommitAllOffsets(t.Context(), "-g", offsets); err != nil {
			t.Fatal(err)
		}
	}
	alice, bob := logIn(t, byForm, "alice", "secret"), logIn(t, byForm, "bob", "other")
	alice.get("/security?find=Write")
	deleteACL, id := alice.link("/security/delete-acl"), fmt.Sprint(inspect.Broker(byForm).NodeID)
	for _, tt := range []struct {
		path   string
		fields []string
		shows  string // a command that shows the change
	}{
		{"/topics/t/settings", []string{"set", "max.message.bytes=100000\r\nsegment.ms=600000", "reset", "retention.ms"}, "config describe topic t"},
		{"/topics/t/partitions", []string{"partitions", "3"}, "topic offsets t"},
		{"/brokers/" + id + "/settings", []string{"set", "log.cleaner.backoff.ms=20000"}, "config describe broker " + id + " -k log.cleaner.backoff.ms"},
		{"/brokers/all/settings", []string{"set", "log.retention.ms=90000000\nmessage.max.bytes=200000"}, "config describe cluster"},
		{"/brokers/all/settings", []string{"set", "log.retention.ms=80000000", "reset", "message.max.bytes"}, "config describe cluster"},
		{"/security/new-user", []string{"name", "dora", "password", "fourth", "mechanism", "SCRAM-SHA-256"}, "user list"},
		{"/security/new-user", []string{"name", "app", "password", "fourth", "role", "producer and consumer", "topic", "t", "group", "app"}, "acl list"},
		{"/security/delete-user?name=erik", nil, "user list"},
		{deleteACL, nil, "acl list"},
		{"/security/allow", []string{"principal", "User:shop", "operation", "producer", "name", "shop.", "prefixed", "yes"}, "acl list"},
		{"/security/allow", []string{"principal", "User:tax", "operation", "consumer", "name", "t", "group", "tax", "host", "10.0.0.1"}, "acl list"},
		{"/quotas/change", []string{"user", "erik", "client-id", "<default>", "set", "producer_byte_rate=10MB\nrequest_percentage=50"}, "quota list"},
		{"/quotas/change", []string{"user", "erik", "client-id", "<default>", "remove", "request_percentage"}, "quota list"},
		{"/topics/t/settings", []string{"set", "retention.ms=7d\nretention.bytes=1GB"}, "config describe topic t"},
		{"/group/delete?id=-g", nil, "group list"},
		{"/topics/t/delete", []string{"topic", "t"}, "topic list"},
	} {
		state := func(b *brokertest.Broker) string { return run(t, b, "barnabas "+tt.shows) }
		before := state(byForm)
		alice.get(tt.path + map[bool]string{true: "&", false: "?"}[strings.Contains(tt.path, "?")] + "topic=t&partitions=9")
		alice.wants(tt.path, 200, `class="command"`)
		alice.post(tt.path, append(tt.fields, "do", "command")...)
		command := alice.page
		bob.post(tt.path, tt.fields...)
		bob.wants(tt.path+" without permission", 200, "You lack the permission")
		if strings.Contains(command, "fourth") || state(byForm) != before {
			t.Fatalf("%s: the command has the password, or a look at the form has changed something: %s", tt.path, command)
		}
		alice.post(tt.path, tt.fields...)
		alice.wants(tt.path, 200)
		alice.lacks(tt.path, `role="alert"`)
		run(t, byCommand, command)
		testkit.Eventually(t, "the same change on both brokers", func() error {
			if got, want := state(byForm), state(byCommand); got != want || got == before {
				return fmt.Errorf("%s has made\n%s\nof\n%s\n%s has made\n%s", tt.path, got, before, command, want)
			}
			return nil
		})
	}

	for _, wrong := range [][]string{{"name", "*"}, {"name", "dora"}, {"password", ""}, {"mechanism", "x"}, {"group", "g"},
		{"role", "none"}, {"role", "consumer"}, {"role", "All"}} {
		alice.post("/security/new-user", append(wrong, "name", "new", "password", "fourth", "role", "producer", "topic", "secret")...)
		alice.wants(fmt.Sprint(wrong), 200, `role="alert"`)
	}
	if got := run(t, byForm, "barnabas acl list"); strings.Contains(got, "secret") {
		t.Errorf("a rejected form has created ACLs:\n%s", got)
	}

	logIn(t, byForm, "dora", "fourth")
	alice.post("/security/new-user", "name", "dora", "password", "fifth")
	alice.wants("the same user again", 200, "There is a user dora already")
	alice.lacks("a form that has failed", "fifth")
	alice.post("/security/password?name=dora", "do", "command")
	run(t, byCommand, alice.page)
	salt := func() string {
		return string(inspect.Store(byForm).Image().ScramCredential("dora", metadata.ScramSHA256).Salt)
	}
	oldSalt := salt()
	alice.post("/security/password?name=dora", "password", "fifth")
	testkit.Eventually(t, "the new password to arrive from the controller", func() bool { return salt() != oldSalt })
	logIn(t, byForm, "dora", "fifth")
	alice.post(deleteACL)
	alice.wants("the same ACL again", 200, "There is no such ACL")
	for _, any := range [][2]string{{"operation=Write", "operation=Any"}, {"pattern=LITERAL", "pattern=MATCH"},
		{"type=Topic", "type=Any"}, {"permission=Allow", "permission=Any"}} {
		alice.post(strings.Replace(deleteACL, any[0], any[1], 1))
		alice.wants(any[1], 400, "does not specify an ACL")
	}
	alice.post("/new-topic", "name", "t")
	alice.post("/topics/t/delete", "topic", "other")
	alice.wants("another name", 200, "This is not the name of the topic")
}

func TestSettingsThatDropRecordsNeedAConfirmation(t *testing.T) {
	b := startBroker(t, secured()...)
	produce(t, asAlice(t, b), &kgo.Record{Topic: "t", Value: []byte("old"), Timestamp: time.Now().Add(-50 * time.Hour)})
	alice := logIn(t, b, "alice", "secret")
	alice.post("/topics/t/settings", "set", "retention.ms=1d")
	confirmation := alice.attribute(`name="confirm" value=`)
	for _, form := range [][]string{
		{"/topics/t/settings", "set", "retention.ms=1d"},
		{"/topics/t/settings", "set", "retention.bytes=1"},
		{"/topics/t/settings", "set", "retention.ms=1h", "confirm", confirmation},
		{"/brokers/all/settings", "set", "log.retention.ms=1d"},
	} {
		alice.post(form[0], form[1:]...)
		alice.wants(form[2], http.StatusOK, "The change drops 1 offset in 1 partition, about ", "up to 2d old", `name="confirm"`)
	}
	if out := run(t, b, "barnabas config describe topic t"); strings.Contains(out, "retention") {
		t.Fatalf("without a confirmation:\n%s", out)
	}
	alice.post("/topics/t/settings", "set", "retention.ms=1d", "confirm", confirmation)
	alice.until("/topics/t/settings", "86400000")
}
