package acl

import "testing"

func TestMembersThatMatchNoClient(t *testing.T) {
	for _, members := range []string{"User:bob,User:carl", "User:bob, user:carl", "User:bob,ops=User:app", "User:bob User:carl", "User:bob,",
		"User:bob # comment", "user:bob", "User: bob", `User:"bob"`, `"User:bob"`, `User:bob\`, "User:boblog.dirs=/data", "User:bob\u200b",
		"User:*", "User:b*", "User:", "Team:a", "Account:bob@example.com", "User:CN=bob,O=shop,User:CN=carl,O=shop"} {
		text := "contractors=User:dora|" + members
		if CheckNewMembers(text, nil) == nil {
			t.Errorf("%q is accepted", members)
		}
		inForce := MistakenMembers(text)
		if err := CheckNewMembers(text+"|User:emil", inForce); err != nil {
			t.Errorf("%q is in force, and blocks a change: %v", members, err)
		}
		if CheckNewMembers(text+";others="+members, inForce) == nil {
			t.Errorf("%q is accepted for another group", members)
		}
	}
	const valid = `a=User:bob | User:CN=Doe\, John,OU=user,O=shop|User:1.2.840.113549.1.9.1=#1603614062,CN=a.b;` +
		`b=User:system:serviceaccount:group:app|User:spiffe://shop/user:a|Group:Team #1|Group:cn=ops,dc=example|Account:bob@EXAMPLE.COM|User:o'brien`
	if _, err := ParseGroups(valid); err != nil {
		t.Fatal(err)
	}
	if found := MistakenMembers(valid); found != nil {
		t.Errorf("valid members are rejected: %v", found)
	}
}
