package stats

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
)

// allBut returns the filter of a caller that lacks one permission.
func allBut(lacking acl.Operation, on acl.Resource) func(acl.Operation, acl.Resource) bool {
	return func(op acl.Operation, r acl.Resource) bool { return op != lacking || r != on }
}

func TestEachPartOfAResponseNeedsItsPermission(t *testing.T) {
	d := metadata.NewDraft(metadata.EmptyImage())
	if err := d.Apply(&metadata.TopicRecord{Name: "orders", ID: protocol.UUID{1}}); err != nil {
		t.Fatal(err)
	}
	image, _ := d.Finish(1)
	r := New(Options{Image: func() *metadata.Image { return image }, Readers: func(string) []string { return []string{"billing"} },
		Tenants: func() []tenant.Status { return make([]tenant.Status, 1) }})
	for name, tt := range map[string]struct {
		question statsapi.Question
		op       acl.Operation
		resource acl.Resource
		count    func(*statsapi.Response) int
	}{
		"tenants": {statsapi.Question{Tenants: true}, acl.DescribeConfigs, acl.Cluster(),
			func(a *statsapi.Response) int { return len(a.Tenants) }},
		"counted topics": {statsapi.Question{Census: true}, acl.Describe, acl.Topic("orders"),
			func(a *statsapi.Response) int { return a.Census.Topics }},
		"found topics": {statsapi.Question{Search: &statsapi.Search{}}, acl.Describe, acl.Topic("orders"),
			func(a *statsapi.Response) int { return len(a.Found) }},
		"readers by topic": {statsapi.Question{Readers: "orders"}, acl.Describe, acl.Topic("orders"),
			func(a *statsapi.Response) int { return len(a.Readers) }},
		"readers by group": {statsapi.Question{Readers: "orders"}, acl.Describe, acl.Group("billing"),
			func(a *statsapi.Response) int { return len(a.Readers) }},
	} {
		for want, filter := range []adminapi.Filter{allBut(tt.op, tt.resource), everything} {
			if a, err := r.query(t.Context(), filter, tt.question); err != nil || tt.count(a) != want {
				t.Errorf("%s: %+v, %v; want %d of them", name, a, err, want)
			}
		}
	}
}

// The history adds up the series for which it has no room. That sum may contain hidden topics, so it needs Describe on the cluster.
// Any other caller must be told that its totals lack a part.
func TestTotalsWithoutTheHiddenRestAreIncomplete(t *testing.T) {
	h := newHistory()
	h.add([]reading{lag("billing", "orders", 0, 1), lag(strings.Repeat("x", maxNameBytes+1), "orders", 0, 10)})
	if a := ask(h, statsapi.Question{Totals: true}, allBut(acl.Describe, acl.Cluster())); a.Curves[statsapi.Lag][0] != 1 || !a.Incomplete {
		t.Errorf("without Describe on the cluster: %+v", a)
	}
	if a := ask(h, statsapi.Question{Totals: true}, everything); a.Curves[statsapi.Lag][0] != 11 || a.Incomplete {
		t.Errorf("with all permissions: %+v", a)
	}
}

// A denial names its resource, so only a caller that may describe the resource gets it. It also says whether the ACLs allow the
// action by now, because the console offers a grant only if they do not.
func TestDenialIsShownByPermissionWithThePresentDecision(t *testing.T) {
	for _, tt := range []struct {
		op, grantedOp       acl.Operation
		resource, grantedOn acl.Resource
	}{
		{acl.Alter, acl.Alter, acl.Cluster(), acl.Cluster()},
		{acl.Read, acl.Read, acl.Group("billing"), acl.Group("billing")},
		{acl.Read, acl.Read, acl.Topic("orders"), acl.Topic("orders")},
		{acl.IdempotentWrite, acl.Write, acl.Cluster(), acl.Topic("orders")}, // Write on any topic is enough
	} {
		authorizer := acl.NewStandardAuthorizer(acl.Options{})
		authorizer.Swap(acl.NewSnapshot(slices.Values([]acl.Binding{})))
		r := New(Options{Authorizer: authorizer})
		r.RecordDenial(acl.Action{Principal: auth.User("bob"), Host: netip.MustParseAddr("10.0.0.1"), Operation: tt.op, Resource: tt.resource}, acl.Decision{}, false)
		denials := func(may accessCheck) []statsapi.DenialCount {
			var a statsapi.Response
			r.addClusterDetails(&a, &statsapi.Question{Denials: true}, may)
			return a.Denials
		}
		if got := denials(allBut(acl.Describe, tt.resource)); len(got) > 0 {
			t.Errorf("without Describe on %v: %+v", tt.resource, got)
		}
		if got := denials(everything); len(got) != 1 || got[0].Allowed {
			t.Errorf("%s on %v before the grant: %+v", tt.op.Name(), tt.resource, got)
		}
		authorizer.Swap(acl.NewSnapshot(slices.Values([]acl.Binding{{ResourceType: tt.grantedOn.Type, ResourceName: tt.grantedOn.Name,
			PatternType: acl.Literal, Principal: "User:bob", Host: "*", Operation: tt.grantedOp, Permission: acl.Allow}})))
		if got := denials(everything); len(got) != 1 || !got[0].Allowed {
			t.Errorf("%s on %v after the grant: %+v", tt.op.Name(), tt.resource, got)
		}
	}
}
