package cli

import (
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
)

// An ACL is deleted only if all flags of the command select it.
func TestDeletionOfACLsIsNotWiderThanItsFlags(t *testing.T) {
	topic, alice := []string{"orders"}, []string{"User:alice"}
	for name, o := range map[string]aclOptions{
		"operation without a principal": {topics: topic, operations: []string{"Read"}},
		"host without a principal":      {topics: topic, denyHosts: []string{"10.0.0.1"}},
		"producer without a principal":  {topics: topic, producer: true},
		"operation beside --principal":  {topics: topic, principals: alice, operations: []string{"Read"}},
		"host beside --principal":       {principals: alice, allowHosts: []string{"10.0.0.1"}},
	} {
		if filters, err := o.deletionFilters(); err == nil {
			t.Errorf("%s: deletes %+v", name, filters)
		}
	}
	o := aclOptions{cluster: true, pattern: "any", principals: alice}
	filters, err := o.deletionFilters()
	if err != nil || len(filters) != 1 || filters[0].ResourceType != acl.ClusterResource {
		t.Errorf("ACLs of the cluster: deletes %+v, error %v", filters, err)
	}
	for _, o := range []aclOptions{{topics: topic}, {topics: topic, allowPrincipals: alice, operations: []string{"Read"}}, {principals: alice}} {
		if filters, err := o.deletionFilters(); err != nil || len(filters) != 1 {
			t.Errorf("%+v deletes %+v, error %v", o, filters, err)
		}
	}
}
