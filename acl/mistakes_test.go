package acl

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/auth"
)

func TestDistinguishedNamesCompareAsInADirectory(t *testing.T) {
	for _, tt := range []struct {
		ofLogin, inACL string
		isSame         bool
	}{
		{"cn=ops,dc=x", "CN=Ops, DC = X", true},
		{"cn=Night Shift,dc=x", "cn=night   shift,dc=x", true},
		{`cn=a\2Cb,dc=x`, `cn=A\,B,dc=x`, true},
		{`cn=\C3\84rzte,dc=x`, "cn=ärzte,dc=x", true},
		{`cn=\231 C#,dc=x`, `cn=\#1 c#,dc=x`, true},
		{"cn=a+ou=b,dc=x", "ou=b+cn=a,dc=x", true},
		{`cn=a\0Ab,dc=x`, `cn=a\0Ab,dc=x`, true},
		{`cn=a\,ou=b,dc=x`, "cn=a,ou=b,dc=x", false},
		{`cn=a\+ou=b,dc=x`, "cn=a+ou=b,dc=x", false},
		{"cn=adm\u0130n,dc=x", "cn=admin,dc=x", false},
		{"cn=a b,dc=x", "cn=ab,dc=x", false},
		{"Ops", "ops", false},
		{"role=Ops", "role=ops", false},
	} {
		who, _ := auth.User("a").WithGroups([]string{tt.ofLogin})
		if forwarded, err := who.WithForwardedGroups(who.Groups); err != nil || forwarded != who {
			t.Errorf("%q becomes %q at the next broker: %v", who.Groups, forwarded.Groups, err)
		}
		list, _ := ParseGroups("listed=Group:" + tt.inACL)
		for _, principal := range []string{"Group:" + tt.inACL, "Group:listed"} {
			a := NewStandardAuthorizer(Options{Groups: list})
			acls := []Binding{{TopicResource, "t", Literal, principal, "*", Read, Deny}, {TopicResource, "t", Literal, "User:*", "*", Read, Allow}}
			a.Swap(a.Snapshot().Apply(acls, nil))
			if a.Authorize(who, netip.Addr{}, Read, Topic("t")).Denied() != tt.isSame || a.Snapshot().Apply(nil, acls).Len() != 0 {
				t.Errorf("%+v fails with a Deny for %s", tt, principal)
			}
		}
	}
}

func TestDenyOutlastsTheDeletionOfAnotherSpelling(t *testing.T) {
	who, _ := auth.User("a").WithGroups([]string{"cn=Ops,dc=x"})
	acls := []Binding{{TopicResource, "t", Literal, "Group:cn=ops,dc=x", "*", Read, Deny}, {TopicResource, "t", Literal, "Group:CN=OPS,dc=x", "*", Read, Deny},
		{TopicResource, "t", Literal, "User:*", "*", Read, Allow}}
	for i := range 2 {
		a := NewStandardAuthorizer(Options{})
		a.Swap(a.Snapshot().Apply(acls, nil).Apply(nil, acls[i:i+1]))
		if !a.Authorize(who, netip.Addr{}, Read, Topic("t")).Denied() {
			t.Errorf("the deletion of %s has removed both", acls[i].Principal)
		}
	}
}

func TestPrincipalMistakeProposesTheSpelling(t *testing.T) {
	for text, want := range map[string]string{"User:*": "", "Role:a": "", "Account:a@X": "", "user:a": "User:a", "Group: ops": "Group:ops",
		"account:a@X": "Account:a@X", "Account:a@x": "Account:a@X", "Account:*": "User:*"} {
		if got := PrincipalMistake(text); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: %q", text, got)
		}
	}
}
