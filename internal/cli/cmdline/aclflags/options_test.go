package aclflags

import (
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
)

// An ACL is deleted only if all flags of the command select it.
func TestDeletionOfACLsIsNotWiderThanItsFlags(t *testing.T) {
	topic, alice := []string{"orders"}, []string{"User:alice"}
	for name, o := range map[string]Options{
		"operation without a principal": {topics: topic, operations: []string{"Read"}},
		"host without a principal":      {topics: topic, DenyHosts: []string{"10.0.0.1"}},
		"producer without a principal":  {topics: topic, Producer: true},
		"operation beside --principal":  {topics: topic, Principals: alice, operations: []string{"Read"}},
		"host beside --principal":       {Principals: alice, AllowHosts: []string{"10.0.0.1"}},
	} {
		if filters, err := o.DeletionFilters(); err == nil {
			t.Errorf("%s: deletes %+v", name, filters)
		}
	}
	o := Options{cluster: true, PatternTypeName: "any", Principals: alice}
	filters, err := o.DeletionFilters()
	if err != nil || len(filters) != 1 || filters[0].ResourceType != acl.ClusterResource {
		t.Errorf("ACLs of the cluster: deletes %+v, error %v", filters, err)
	}
	for _, o := range []Options{{topics: topic}, {topics: topic, AllowPrincipals: alice, operations: []string{"Read"}}, {Principals: alice}} {
		if filters, err := o.DeletionFilters(); err != nil || len(filters) != 1 {
			t.Errorf("%+v deletes %+v, error %v", o, filters, err)
		}
	}
}
