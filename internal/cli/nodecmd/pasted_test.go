package nodecmd

import (
	"encoding/json"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/shelltest"
	"github.com/twmb/franz-go/pkg/kadm"
)

// commandToCopy matches what an operator copies: a command up to the end of its line, of its backticks, or of its string in a log or
// in JSON. The escapes of such a string stay in it.
var commandToCopy = regexp.MustCompile("barnabas acl (?:create|delete) (?:\\\\.|[^`\"\\n])*")

// output runs a command against the node, and returns its exit code and what it prints.
func (n *watched) output(args ...string) (code int, text string) {
	var out strings.Builder
	getenv := func(name string) string { return map[string]string{"BARNABAS_BOOTSTRAP": n.address()}[name] }
	return cli.Run(args, cli.Streams{Stdout: &out, Stderr: &out, Getenv: getenv}), out.String()
}

// pasteACLCommands pastes the commands of a text into the shells, and runs each different one. It returns their number.
func (n *watched) pasteACLCommands(text string) int {
	n.t.Helper()
	lines := commandToCopy.FindAllString(text, -1)
	slices.Sort(lines)
	if lines = slices.Compact(lines); len(lines) == 0 {
		return 0
	}
	for _, args := range shelltest.Paste(n.t, lines...) {
		if code, out := n.output(args...); code != 0 {
			n.t.Fatalf("%q ends with %d: %s", args, code, out)
		}
	}
	return len(lines)
}

func (n *watched) awaitACLs(want []acl.Binding) {
	n.t.Helper()
	var got []acl.Binding
	isSame := func() bool {
		got = nil
		for a := range n.server.Store().Image().ACLs() {
			got = append(got, a.Binding())
		}
		return len(got) == len(want) && !slices.ContainsFunc(want, func(b acl.Binding) bool { return !slices.Contains(got, b) })
	}
	defer func() {
		if n.t.Failed() {
			n.t.Logf("got  %q\nwant %q", got, want)
		}
	}()
	testkit.Eventually(n.t, "exactly the expected ACLs", isSame)
}

func TestPastedGrantAllowsOnlyWhatWasDenied(t *testing.T) {
	n, _ := startSecured(t)
	var want []acl.Binding
	for i, name := range shelltest.Names(t, 60) {
		who, group := auth.User("app"), name
		if i%3 == 2 && i > 20 && !strings.HasPrefix(name, " ") { // `acl create` rejects "User: a" as a typing error
			who, group = auth.User(name), "g"
		}
		grant := acl.Binding{ResourceType: acl.GroupResource, ResourceName: group, PatternType: acl.Literal, Principal: who.String(),
			Host: acl.Wildcard, Operation: acl.Read, Permission: acl.Allow}
		if slices.Contains(want, grant) {
			continue
		}
		var texts strings.Builder
		denial := request.Denial{Action: acl.Action{Principal: who, Operation: acl.Read, Resource: acl.Group(group), API: "JoinGroup"}}
		for _, format := range []string{"kafka", "json"} {
			slog.New(newLogHandler(&texts, format)).Info("denied", "grant", denial.Grants()[0].Command, "do", denial.Advice())
		}
		json.NewEncoder(&texts).Encode(denial.Advice()) // as in the audit log and in an incident
		for _, format := range []string{"table", "json"} {
			_, out := n.output("acl", "explain", "-o", format, "--", who.String(), "Read", "Group:LITERAL:"+group)
			texts.WriteString(out)
		}
		switch count := n.pasteACLCommands(texts.String()); {
		case count == 1 && name != acl.Wildcard:
			want = append(want, grant)
		case count > 0 || !strings.Contains(denial.Advice(), "no command is suggested"):
			t.Fatalf("%q has %d different commands:\n%s", name, count, &texts)
		}
		n.awaitACLs(want)
	}
	if len(want) < 20 {
		t.Errorf("only %d names have got a command", len(want))
	}
}

func TestPastedDeletionRemovesOnlyTheFinding(t *testing.T) {
	n, _ := startSecured(t)
	n.command(0, "topic create hr")
	n.command(0, "acl create --allow-principal User:alice --operation Write --topic hr")
	deny := func(topic string) acl.Binding {
		return acl.Binding{ResourceType: acl.TopicResource, ResourceName: topic, PatternType: acl.Literal, Principal: "User:billing",
			Host: acl.Wildcard, Operation: acl.All, Permission: acl.Deny}
	}
	allow := deny("hr")
	allow.Principal, allow.Operation, allow.Permission = "User:alice", acl.Write, acl.Allow
	all, kept := []acl.Binding{allow}, []acl.Binding{allow}
	// Only the Deny for hr has an effect. The other topics do not exist, so lint finds their ACLs.
	names := slices.DeleteFunc(append(shelltest.Names(t, 30), "hr", "hr "), func(name string) bool { return name == acl.Wildcard })
	slices.Sort(names)
	names = slices.Compact(names)
	created, err := kadm.NewClient(n.client()).CreateACLs(t.Context(),
		kadm.NewACLs().Topics(names...).Deny("User:billing").DenyHosts("*").Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range created {
		if c.Err == nil {
			b := deny(c.Name)
			all = append(all, b)
			if c.Name == "hr" || b.DeleteCommand().Text() == "" {
				kept = append(kept, b)
			}
		}
	}
	n.awaitACLs(all)
	_, findings := n.output("acl", "lint", "-o", "json")
	if count := n.pasteACLCommands(findings); count < 10 || !strings.Contains(findings, "no command is suggested") {
		t.Errorf("%d commands in\n%s", count, findings)
	}
	n.awaitACLs(kept)
}
