package stats

import (
	"context"
	"maps"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// maxDryRunDenials is the number of distinct denials that a dry run keeps for a principal when it is the only one. The limit for all
// together is twice as high.
const maxDryRunDenials = 4096

// dryRunLog holds the denials of a dry run until an ACL allows them. A denialLog would not do: it forgets the job that runs each
// night, and evicts denials without a trace. The ACLs that are made from it would then lock a client out.
type dryRunLog struct {
	since     time.Time
	anonymous map[auth.Principal]bool // the principals of clients without a login; constant

	mu           sync.Mutex
	denials      map[denialKey]lastDenial
	places       limit.FairShare[auth.Principal]
	isIncomplete bool
}

type lastDenial struct {
	acl.Action
	at time.Time
}

// newDryRunLog returns nil unless the settings ask for a dry run.
func newDryRunLog(c *config.Config) *dryRunLog {
	if a := c.Broker().Authorization; !a.DryRun || a.ClassName == "" {
		return nil
	}
	t := &dryRunLog{since: time.Now(), anonymous: map[auth.Principal]bool{auth.Anonymous: true}, denials: map[denialKey]lastDenial{}}
	t.places.Max = maxDryRunDenials
	for _, l := range c.Broker().Listeners {
		if name, _ := c.ListenerValue(l.Name, "", "barnabas.anonymous.principal"); name != "" {
			t.anonymous[auth.ParsePrincipal(name)] = true
		}
	}
	return t
}

// add records a denial. Clients without a login get no ACLs, so only their addresses matter. For other clients the address does not
// matter: a service with many machines would use up its share.
func (t *dryRunLog) add(a acl.Action, now time.Time) {
	key := denialKey{principal: a.Principal.WithoutGroups(), operation: a.Operation, resource: a.Resource}
	isAnonymous := t.anonymous[key.principal]
	if isAnonymous {
		key = denialKey{principal: key.principal, host: a.Host}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	before, isKnown := t.denials[key]
	if !isRecordable(a) || (!isKnown && !t.places.HasRoom(key.principal, 1)) {
		t.isIncomplete = t.isIncomplete || !isAnonymous
		return
	}
	if !isKnown {
		t.places.Add(key.principal, 1)
	}
	// The name points into the memory of the request. An assignment to a map also replaces the key, so both need the copy.
	if a.Resource.Name == before.Resource.Name {
		a.Resource.Name = before.Resource.Name
	} else {
		a.Resource.Name = strings.Clone(a.Resource.Name)
	}
	if !isAnonymous {
		key.resource = a.Resource
	}
	t.denials[key] = lastDenial{a, now}
}

// report returns the denials that the authorizer would still make. It forgets the others, which makes room for those that were left out.
func (t *dryRunLog) report(authorizer acl.Authorizer) []statsapi.DryRunPart {
	t.mu.Lock()
	parts := []statsapi.DryRunPart{{State: &statsapi.DryRunState{IsOn: true, Since: t.since, IsIncomplete: t.isIncomplete}}}
	denials := maps.Clone(t.denials)
	t.mu.Unlock()
	for key, last := range denials {
		denial := request.Denial{Action: last.Action, Decision: authorizer.Authorize(last.Principal, last.Host, last.Operation, last.Resource)}
		mayProduce := last.IsProducerIDRequest() && !authorizer.AuthorizeAny(last.Principal, last.Host, acl.Write, acl.TopicResource).Denied()
		if !denial.Decision.Denied() || mayProduce {
			t.forget(key)
			continue
		}
		parts = append(parts, statsapi.DryRunPart{Denial: &statsapi.DryRunDenial{Principal: key.principal.String(), Operation: last.Operation,
			Resource: last.Resource, Last: last.at, Host: key.host, Advice: adviceOn(&denial, key.host)}})
	}
	return parts
}

// adviceOn returns what to do about a denial if no ACL should simply allow it. anonymousHost is valid for a client without a login.
func adviceOn(d *request.Denial, anonymousHost netip.Addr) string {
	if anonymousHost.IsValid() {
		return "give the client a login"
	}
	if grant := d.Grants()[0]; grant.Operation == 0 {
		return grant.Text
	}
	return ""
}

func (t *dryRunLog) forget(key denialKey) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, isKnown := t.denials[key]; isKnown {
		delete(t.denials, key)
		t.places.Add(key.principal, -1)
		t.isIncomplete = false
	}
}

// listDryRunDenials implements [adminapi.DryRunDenials].
func (r *Recorder) listDryRunDenials(context.Context, adminapi.Filter, adminapi.None) ([]statsapi.DryRunPart, error) {
	if r.dryRun == nil {
		return []statsapi.DryRunPart{{State: &statsapi.DryRunState{}}}, nil
	}
	return r.dryRun.report(r.opts.Authorizer), nil
}
