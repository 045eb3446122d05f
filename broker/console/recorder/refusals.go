package recorder

import (
	"container/list"
	"net/netip"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/places"
)

const (
	// refusalLifetime is how long a refusal is kept after it last happened.
	refusalLifetime = time.Hour
	// maxRefusals is the number of different refusals of a client that is alone. All clients together have twice as many.
	maxRefusals = 256
)

// Refusal is something that a client has been refused, once or more often.
type Refusal struct {
	Principal auth.Principal
	Host      netip.Addr
	Operation acl.Operation
	Resource  acl.Resource
	API       string // of the last time
	Count     int64
	Last      time.Time
	DryRun    bool // the last time it was only reported

	// An Answer has these too. They are of the ACLs in force now.
	Allowed bool         // it would not be refused again
	Denial  *acl.Binding // the ACL that denies it, if there is one
	NoACL   bool         // no ACL can allow it
}

// refused is what repeated refusals have in common.
type refused struct {
	principal auth.Principal
	host      netip.Addr
	operation acl.Operation
	resource  acl.Resource
}

// client is the unit among which the places for refusals are shared out.
type client struct {
	principal auth.Principal
	network   netip.Addr
}

// refusals are those of the last hour. A client that has used up its places loses its own oldest refusal to a new one, so it
// cannot push out those of others. The zero value is ready.
type refusals struct {
	mu       sync.Mutex
	byKey    map[refused]*list.Element
	byClient map[client]*list.List // of *Refusal, the oldest first; never empty
	places   places.Places[client]
	swept    time.Time
}

// Refused records a refusal, unless its names are very long or no text. It keeps no reference to the resource's name.
func (r *Recorder) Refused(a acl.Action, d acl.Decision) { r.refusals.add(a, d.DryRun, time.Now()) }

func (t *refusals) add(a acl.Action, dryRun bool, now time.Time) {
	if len(a.Resource.Name) > maxNameBytes || len(a.Principal.Type)+len(a.Principal.Name) > maxNameBytes || !utf8.ValidString(a.Resource.Name) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byKey == nil {
		t.byKey, t.byClient, t.places.Most = map[refused]*list.Element{}, map[client]*list.List{}, maxRefusals
	}
	if now.Sub(t.swept) > time.Minute {
		t.sweepLocked(now)
	}
	who := client{a.Principal, auth.NetworkOf(a.Host)}
	e := t.byKey[refused{a.Principal, a.Host, a.Operation, a.Resource}]
	if e == nil {
		if own := t.byClient[who]; !t.places.HasRoom(who, 1) {
			if own == nil {
				return
			}
			t.removeLocked(who, own.Front())
		}
		t.places.Add(who, 1)
		if t.byClient[who] == nil {
			t.byClient[who] = list.New()
		}
		a.Resource.Name = strings.Clone(a.Resource.Name)
		e = t.byClient[who].PushBack(&Refusal{Principal: a.Principal, Host: a.Host, Operation: a.Operation, Resource: a.Resource})
		t.byKey[refused{a.Principal, a.Host, a.Operation, a.Resource}] = e
	}
	t.byClient[who].MoveToBack(e)
	f := e.Value.(*Refusal)
	f.API, f.Count, f.Last, f.DryRun = a.API, f.Count+1, now, dryRun
}

func (t *refusals) removeLocked(who client, e *list.Element) {
	own := t.byClient[who]
	f := own.Remove(e).(*Refusal)
	delete(t.byKey, refused{f.Principal, f.Host, f.Operation, f.Resource})
	t.places.Add(who, -1)
	if own.Len() == 0 {
		delete(t.byClient, who)
	}
}

// sweepLocked removes the refusals that are too old.
func (t *refusals) sweepLocked(now time.Time) {
	t.swept = now
	for who, own := range t.byClient {
		for e := own.Front(); e != nil && now.Sub(e.Value.(*Refusal).Last) > refusalLifetime; e = own.Front() {
			t.removeLocked(who, e)
		}
	}
}

// all returns copies of the refusals, in no order.
func (t *refusals) all(now time.Time) (found []Refusal) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sweepLocked(now)
	for _, e := range t.byKey {
		found = append(found, *e.Value.(*Refusal))
	}
	return found
}
