package auth

import (
	"slices"
	"testing"
)

func TestLinkedAccountIsForwardedButCannotBeClaimed(t *testing.T) {
	for _, groups := range [][]string{nil, {"a", "b"}} {
		account, _ := Account("carl", "example.com", groups)
		linked, _ := User("carl").LinkedTo(account)
		if got, _ := linked.LinkedAccount(); got != account.WithoutGroups() || !slices.Equal(linked.GroupNames(), groups) {
			t.Errorf("%#v has the account %v", linked, got)
		}
		if got, err := User("carl").WithForwardedGroups(linked.Groups); got != linked {
			t.Errorf("%#v is forwarded as %#v: %v", linked, got, err)
		}
	}
	if _, err := User("eve").WithGroups([]string{linkMark + "carl@EXAMPLE.COM"}); err == nil {
		t.Error("the name of a group claims an account")
	}
}

// A node of commit b6c2d1b1 forwards the names as the login spelled them. Later ones forward the normal form.
func TestForwardedGroupsGetTheirNormalForm(t *testing.T) {
	const normal = "a\ncn=guests,dc=x"
	for _, sent := range []string{"a\ncn=Guests, dc=x", normal} {
		if got, err := User("carl").WithForwardedGroups(sent); got.Groups != normal {
			t.Errorf("%q becomes %q: %v", sent, got.Groups, err)
		}
	}
}
