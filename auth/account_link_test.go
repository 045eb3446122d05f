package auth

import (
	"slices"
	"strings"
	"testing"
)

func TestLinkedAccountIsForwardedButCannotBeClaimed(t *testing.T) {
	for _, groups := range [][]string{nil, {"a", "b"}} {
		account, _ := Account("carl", "example.com", groups)
		linked, _ := User("carl").LinkedTo(account)
		if got, _ := linked.LinkedAccount(); got != account.WithoutGroups() || !slices.Equal(linked.GroupNames(), groups) {
			t.Errorf("%#v has the account %v", linked, got)
		}
		if got, err := User("carl").WithForwardedGroups(linked.GroupsToForward()); got != linked {
			t.Errorf("%#v is forwarded as %#v: %v", linked, got, err)
		}
	}
	if _, err := User("eve").WithGroups([]string{linkMark + "carl@EXAMPLE.COM"}); err == nil {
		t.Error("the name of a group claims an account")
	}
}

func TestGroupsAreForwardedAsTheLoginSpelledThem(t *testing.T) {
	who, _ := Account("carl", "example.com", []string{"a", "cn=Guests, dc=x"})
	if who.GroupsToForward() != "a\ncn=Guests, dc=x" || !slices.Equal(who.GroupNames(), []string{"a", "cn=guests,dc=x"}) {
		t.Errorf("the groups %q are forwarded as %q", who.GroupNames(), who.GroupsToForward())
	}
	linked, _ := User("carl").LinkedTo(who)
	if _, err := linked.WithGroups(strings.Split(linked.GroupsToForward(), GroupSeparator)); err == nil {
		t.Error("a node that does not know linked accounts accepts one")
	}
}
