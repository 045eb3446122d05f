package ops

import (
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
)

func TestHostsThatDifferAreFoundInNestedNetworks(t *testing.T) {
	for _, tt := range []struct{ allowed, denied, want []string }{
		{allowed: []string{"*", "10.0.0.1"}},
		{allowed: []string{"*"}, denied: []string{"10.0.0.1"}, want: []string{"10.0.0.1"}},
		{allowed: []string{"10.0.0.0/8"}, denied: []string{"10.0.0.0/24"}, want: []string{"10.0.0.0/8"}},
		{allowed: []string{"10.0.0.0/24"}, denied: []string{"10.0.0.0/8"}},
		{allowed: []string{"localhost"}},
	} {
		var all []acl.Binding
		for permission, hosts := range map[acl.Permission][]string{acl.Allow: tt.allowed, acl.Deny: tt.denied} {
			for _, host := range hosts {
				all = append(all, acl.Binding{ResourceType: acl.TopicResource, ResourceName: "t", PatternType: acl.Literal, Principal: "User:a",
					Host: host, Operation: acl.Read, Permission: permission})
			}
		}
		authorizer := acl.NewStandardAuthorizer(acl.Options{})
		authorizer.Swap(acl.NewSnapshot(slices.Values(all)))
		x := authorizer.Explain(acl.Action{Principal: auth.User("a"), Operation: acl.Read, Resource: acl.Topic("t")})
		if got := HostsThatDiffer(authorizer, x); !slices.Equal(got, tt.want) {
			t.Errorf("%+v: %v", tt, got)
		}
	}
}
