package acl

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/auth"
)

func TestAnExplanationNamesWhatDecidedAndWhatDoesNotApply(t *testing.T) {
	a := NewStandardAuthorizer(Options{})
	a.Swap(a.Snapshot().Apply([]Binding{
		{TopicResource, "ord", Prefixed, "User:alice", "*", Read, Allow},
		{TopicResource, "orders", Literal, "User:alice", "*", Read, Deny},
		{TopicResource, "orders", Literal, "User:alice", "10.0.0.2", All, Deny},
		{TopicResource, "*", Literal, "User:bob", "*", All, Allow},
		{TopicResource, "orders-2", Literal, "User:alice", "*", All, Allow},
	}, nil))
	x := a.Explain(Action{Principal: auth.Principal{Type: "User", Name: "alice"},
		Host: netip.MustParseAddr("10.0.0.1"), Operation: Describe, Resource: Topic("orders")})
	want := `User:alice Describe on Topic:LITERAL:orders from host 10.0.0.1 is allowed: an ACL allows it.
  Allow User:bob from host *: All on Topic:LITERAL:* - does not apply: it is for User:bob
* Allow User:alice from host *: Read on Topic:PREFIXED:ord
  Deny User:alice from host 10.0.0.2: All on Topic:LITERAL:orders - does not apply: it is for host 10.0.0.2
  Deny User:alice from host *: Read on Topic:LITERAL:orders - does not apply: a denial of Read does not deny Describe
`
	if x.String() != want {
		t.Errorf("got\n%s", x)
	}
	x = a.Explain(Action{Principal: auth.Principal{Type: "User", Name: "alice"},
		Host: netip.MustParseAddr("10.0.0.1"), Operation: Read, Resource: Topic("orders")})
	if want := "To allow it: barnabas acl delete --deny-principal User:alice --operation Read --topic orders --execute\n"; !strings.HasSuffix(x.String(), want) {
		t.Errorf("got\n%s", x)
	}
}

func TestLintFindsWhatDoesNothingAndWhatDoesTooMuch(t *testing.T) {
	for _, tt := range []struct {
		name string
		acls []Binding
		want []string
	}{
		{"as it should be", []Binding{
			{TopicResource, "t", Literal, "User:a", "10.0.0.1", Read, Allow}, {GroupResource, "g", Literal, "User:a", "*", Read, Allow},
			{TopicResource, "t", Literal, "User:b", "*", Write, Allow}}, nil},
		{"a host name", []Binding{{TopicResource, "t", Literal, "User:a", "example.org", Write, Allow}}, []string{Inert}},
		{"a network", []Binding{{TopicResource, "t", Literal, "User:a", "10.0.0.0/8", Write, Allow}}, nil},
		{"a bad network", []Binding{{TopicResource, "t", Literal, "User:a", "10.0.0.0/33", Write, Allow}}, []string{Inert}},
		{"a network in another", []Binding{{TopicResource, "t", Literal, "User:a", "10.0.0.0/8", Write, Allow},
			{TopicResource, "t", Literal, "User:a", "10.1.0.0/16", Write, Allow}}, []string{Shadowed}},
		{"a short IPv6 address", []Binding{{TopicResource, "t", Literal, "User:a", "::1", Write, Allow}}, []string{Inert}},
		{"a star in a name", []Binding{{TopicResource, "orders-*", Literal, "User:a", "*", Write, Allow}}, []string{Inert}},
		{"a star in a principal", []Binding{{TopicResource, "t", Literal, "User:a*", "*", Write, Allow}}, []string{Inert}},
		{"a prefixed star", []Binding{{TopicResource, "*", Prefixed, "User:a", "*", Write, Allow}}, []string{Inert, TooWide}},
		{"all users may write", []Binding{{TopicResource, "t", Literal, "User:*", "*", Write, Allow}}, []string{TooWide}},
		{"all of every topic", []Binding{{TopicResource, "*", Literal, "User:a", "*", All, Allow}}, []string{TooWide}},
		{"cluster action", []Binding{{ClusterResource, ClusterName, Literal, "User:a", "*", ClusterAction, Allow}}, []string{TooWide}},
		{"settings of brokers", []Binding{{ClusterResource, ClusterName, Literal, "User:a", "*", AlterConfigs, Allow}}, []string{TooWide}},
		{"an auditor", []Binding{{ClusterResource, ClusterName, Literal, "User:a", "*", DescribeConfigs, Allow},
			{TopicResource, "*", Literal, "User:a", "*", Describe, Allow}}, nil},
		{"every record", []Binding{{TopicResource, "*", Literal, "User:a", "*", Read, Allow},
			{GroupResource, "*", Literal, "User:a", "*", Read, Allow}}, []string{TooWide}},
		{"tokens of another user", []Binding{{UserResource, "User:b", Literal, "User:a", "*", CreateTokens, Allow}}, []string{TooWide}},
		{"no tokens of another user", []Binding{{UserResource, "User:b", Literal, "User:a", "*", CreateTokens, Deny}}, nil},
		{"cluster action on a topic", []Binding{{TopicResource, "t", Literal, "User:a", "*", ClusterAction, Allow}}, []string{Misfit}},
		{"one address in two spellings: one of the ACLs has to stay", []Binding{{TopicResource, "t", Literal, "User:a", "::1", Write, Allow},
			{TopicResource, "t", Literal, "User:a", "0:0:0:0:0:0:0:1", Write, Allow}}, []string{Inert, Shadowed}},
		{"twice allowed", []Binding{{TopicResource, "ord", Prefixed, "User:a", "*", All, Allow},
			{TopicResource, "orders", Literal, "User:a", "10.0.0.1", Write, Allow}}, []string{Shadowed}},
		{"allowed and denied", []Binding{{TopicResource, "ord", Prefixed, "User:a", "*", All, Deny},
			{TopicResource, "orders", Literal, "User:a", "*", Write, Allow}}, []string{Shadowed}},
		{"a denial that leaves what is implied",
			[]Binding{{TopicResource, "t", Literal, "User:a", "*", Write, Deny}, {TopicResource, "t", Literal, "User:a", "*", Write, Allow}}, []string{HalfDeny}},
		{"a whole denial", []Binding{{TopicResource, "t", Literal, "User:a", "*", Read, Deny}, {TopicResource, "t", Literal, "User:a", "*", Describe, Deny}}, nil},
		{"no group", []Binding{{TopicResource, "t", Literal, "User:a", "*", Read, Allow}}, []string{Incomplete}},
		{"the audit log is read without a group", []Binding{{TopicResource, "__barnabas_audit", Literal, "User:a", "*", Read, Allow}}, nil},
		{"no topic", []Binding{{TopicResource, "gone", Literal, "User:a", "*", Write, Allow}}, []string{MissingTopic}},
	} {
		s := NewSnapshot(slices.Values(tt.acls))
		var kinds []string
		for _, f := range s.Lint(LintOptions{TopicExists: func(name string) bool { return name != "gone" }}) {
			kinds = append(kinds, f.Kind)
		}
		if !slices.Equal(kinds, tt.want) {
			t.Errorf("%s: %v, want %v", tt.name, kinds, tt.want)
		}
	}
	a := NewStandardAuthorizer(Options{})
	a.Swap(a.Snapshot().Apply([]Binding{{TopicResource, "t", Literal, "User:a", "*", Write, Allow},
		{TopicResource, "u", Literal, "User:a", "*", Write, Allow}}, nil))
	a.Authorize(auth.Principal{Type: "User", Name: "a"}, netip.MustParseAddr("10.0.0.1"), Write, Topic("t"))
	if unused := a.Snapshot().Unused(); len(unused) != 1 || unused[0].ResourceName != "u" {
		t.Errorf("unused: %v", unused)
	}
	// A change elsewhere does not forget what was used.
	a.Swap(a.Snapshot().Apply([]Binding{{TopicResource, "v", Literal, "User:a", "*", Write, Allow}}, nil))
	if unused := a.Snapshot().Unused(); len(unused) != 2 {
		t.Errorf("unused: %v", unused)
	}
}

// An operator may delete the ACLs that are reported as unused, so the report must not name one that a client needs.
func TestNeededACLIsNotReportedAsUnused(t *testing.T) {
	user, host := auth.Principal{Type: "User", Name: "a"}, netip.MustParseAddr("10.0.0.1")
	mayWrite := func(topic string) Binding { return Binding{TopicResource, topic, Literal, "User:a", "*", Write, Allow} }
	t.Run("after the removal of many others", func(t *testing.T) {
		var others []Binding
		for i := range 100 {
			others = append(others, mayWrite(strconv.Itoa(i)))
		}
		a := NewStandardAuthorizer(Options{})
		a.Swap(a.Snapshot().Apply(append(others, mayWrite("orders")), nil))
		a.Authorize(user, host, Write, Topic("orders"))
		if unused := a.Snapshot().Apply(nil, others).Unused(); len(unused) > 0 {
			t.Errorf("unused: %v", unused)
		}
	})
	t.Run("for a protected topic", func(t *testing.T) {
		a := NewStandardAuthorizer(Options{ProtectedTopics: []string{"_schemas"}})
		a.Swap(a.Snapshot().Apply([]Binding{mayWrite(Wildcard), mayWrite("_schemas")}, nil))
		a.Authorize(user, host, Write, Topic("_schemas"))
		a.Authorize(user, host, Write, Topic("orders"))
		if unused := a.Snapshot().Unused(); len(unused) > 0 {
			t.Errorf("unused: %v", unused)
		}
	})
}
