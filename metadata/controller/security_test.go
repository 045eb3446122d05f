package controller

import (
	"fmt"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestQuotaForTheNameNullIsNotTheDefault(t *testing.T) {
	c := newStopCluster(t, []int32{1}, []int32{1}, -1)
	var alterations []metadata.QuotaAlteration
	for _, entity := range [][]metadata.QuotaComponent{{{Type: "user"}}, {{Type: "user", Name: new("null")}},
		{{Type: "user", Name: new("a")}, {Type: "client-id", Name: new("b")}}, {{Type: "user", Name: new("a, client-id=b")}}} {
		alterations = append(alterations, metadata.QuotaAlteration{Entity: entity, Changes: []metadata.QuotaChange{{Key: "producer_byte_rate", Value: 1}}})
	}
	if records, results := c.controller.AlterClientQuotas(c.image, alterations, false); len(records) != len(alterations) {
		t.Errorf("%d records, and the results %+v", len(records), results)
	}
}

func TestEachOfManyFiltersReadsOnlyItsACLs(t *testing.T) {
	c := newStopCluster(t, []int32{1}, []int32{1}, -1)
	var records []metadata.Record
	var filters []acl.Filter
	for i := range 100 {
		a := metadata.ACL{ID: protocol.NewUUID(), ResourceType: acl.TopicResource, ResourceName: fmt.Sprint("t", i%10), PatternType: acl.Prefixed,
			Principal: fmt.Sprint("User:", i/10), Host: "*", Operation: acl.Read, Permission: acl.Allow}
		records = append(records, &metadata.ACLRecord{ACL: a})
		exact, ofName, covering := acl.Everything, acl.Everything, acl.Everything
		exact.ResourceName, exact.Principal, exact.Host = &a.ResourceName, &a.Principal, &a.Host
		ofName.ResourceName = &a.ResourceName
		covering.ResourceName, covering.PatternType = new(a.ResourceName+"-more"), acl.MatchPattern
		filters = append(filters, exact, ofName, covering)
	}
	c.apply(records...)
	_, together := c.controller.DeleteACLs(c.image, filters)
	finder := aclFinder{image: c.image, isIndexed: true}
	for i, f := range filters {
		_, alone := c.controller.DeleteACLs(c.image, filters[i:i+1])
		if len(alone[0].Deleted) == 0 || !slices.Equal(alone[0].Deleted, together[i].Deleted) {
			t.Fatalf("filter %d deletes %v alone, and %v among others", i, alone[0].Deleted, together[i].Deleted)
		}
		if read := len(slices.Collect(finder.candidates(&f))); f.PatternType != acl.MatchPattern && read != len(alone[0].Deleted) {
			t.Fatalf("filter %d reads %d ACLs to delete %d", i, read, len(alone[0].Deleted))
		}
	}
}
