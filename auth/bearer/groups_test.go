package bearer

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
)

func TestGroupsFromClaims(t *testing.T) {
	many := `"x"`
	for n := range auth.MaxGroups {
		many += fmt.Sprintf(`,"%d"`, n)
	}
	for _, tt := range []struct{ names, claims, want string }{
		{"", `"groups":["a"]`, ""},
		{"groups", `"roles":["a"]`, ""},
		{"groups roles", `"groups":["b","a"],"roles":["a","c"]`, "a|b|c"},
		{"groups", `"groups":"CN=Not ops,O=x"`, "cn=not ops,o=x"},
		{"$.groups $.a.*.roles[*]", `"groups":["a"],"a":{"x":{"roles":["b"]},"y":{"roles":["c"]}}`, "a|b|c"},
		{"$.groups", `"hasgroups":true`, "rejected"},
		{"scope", `"scope":"a b"`, "a|b"},
		{"resource_access.my.app.roles", `"resource_access":{"my.app":{"roles":["a"]}}`, "a"},
		{"https://example.com/roles", `"https://example.com/roles":["a"]`, "a"},
		{"groups", `"groups":["a",1]`, "rejected"},
		{"groups", `"groups":{"a":true}`, "rejected"},
		{"groups", `"groups":["a\nops"]`, "rejected"},
		{"groups", `"_claim_names":{"groups":"src1"}`, "rejected"},
		{"groups", `"hasgroups":true`, "rejected"},
		{"groups", `"groups":[` + many + `]`, "rejected"},
		{"groups", `"groups":"` + strings.Repeat("a", auth.MaxGroupsBytes+1) + `"`, "rejected"},
	} {
		part := base64.RawURLEncoding.EncodeToString
		text := part([]byte(`{"alg":"none"}`)) + "." + part(fmt.Appendf(nil, `{"sub":"u","exp":%d,%s}`, time.Now().Unix()+3600, tt.claims)) + "."
		claims, err := ParseGroupClaims(strings.Fields(tt.names))
		if err != nil {
			t.Fatal(err)
		}
		exchange := auth.NewOAuthBearer(Unsecured{GroupClaims: claims}).Start(auth.Peer{})
		step, err := exchange.Step([]byte("n,,\x01auth=Bearer " + text + "\x01\x01"))
		got := "rejected"
		if step.Done != nil {
			got = strings.Join(step.Done.Principal.GroupNames(), "|")
		}
		if err != nil || got != tt.want {
			t.Errorf("%s of %.80s: %.80q, want %q; %v", tt.names, tt.claims, got, tt.want, err)
		}
	}
}
