package stats

import (
	"container/list"
	"net/netip"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

const (
	// denialLifetime is how long a denial is kept after it last happened.
	denialLifetime = time.Hour
	// maxDenials is the number of distinct denials kept for a client when it is the only one. The limit for all clients
	// together is twice as high.
	maxDenials = 256
)

// denialKey is the key under which repeated denials are merged.
type denialKey struct {
	principal auth.Principal
	host      netip.Addr
	operation acl.Operation
	resource  acl.Resource
}

// denialLog holds the denials of the last hour. When a client has used up its share, a new denial replaces that client's
// own oldest one, so it cannot evict the denials of other clients. The zero value is ready to use.
type denialLog struct {
	mu       sync.Mutex
	byKey    map[denialKey]*list.Element
	byClient map[limit.Client]*list.List // each list holds *Denial, oldest first, and is never empty
	places   limit.FairShare[limit.Client]
	swept    time.Time
}

// RecordDenial records a denial, unless a name in it is very long or the resource's name is not valid UTF-8. It keeps no
// reference to the resource's name.
func (r *Recorder) RecordDenial(a acl.Action, d acl.Decision, isProducer bool) {
	// These requests name only a group, and the broker checks each topic of that group. A row would suggest a grant for a
	// topic that the client has never asked for.
	namesOnlyGroup := strings.HasSuffix(a.API, "GroupDescribe")
	if namesOnlyGroup && a.Resource.Type == acl.TopicResource {
		return
	}
	now := time.Now()
	r.denials.add(a, d.DryRun, isProducer, now)
	if d.DryRun && r.dryRun != nil {
		r.dryRun.add(a, now)
	}
}

func isRecordable(a acl.Action) bool {
	return len(a.Resource.Name) <= maxNameBytes && len(a.Principal.Type)+len(a.Principal.Name) <= maxNameBytes && utf8.ValidString(a.Resource.Name)
}

func (t *denialLog) add(a acl.Action, dryRun, isProducer bool, now time.Time) {
	if !isRecordable(a) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byKey == nil {
		t.byKey, t.byClient, t.places.Max = map[denialKey]*list.Element{}, map[limit.Client]*list.List{}, maxDenials
	}
	if now.Sub(t.swept) > time.Minute {
		t.sweepLocked(now)
	}
	who := limit.ByPrincipalAndNetwork(a.Principal, a.Host)
	e := t.byKey[denialKey{principal: a.Principal.WithoutGroups(), host: a.Host, operation: a.Operation, resource: a.Resource}]
	if e == nil {
		own := t.byClient[who]
		if !t.places.HasRoom(who, 1) {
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
		e = t.byClient[who].PushBack(&statsapi.DenialCount{Principal: a.Principal, Host: a.Host, Operation: a.Operation, Resource: a.Resource})
		t.byKey[denialKey{principal: a.Principal.WithoutGroups(), host: a.Host, operation: a.Operation, resource: a.Resource}] = e
	}
	t.byClient[who].MoveToBack(e)
	f := e.Value.(*statsapi.DenialCount)
	f.Principal = a.Principal // with the groups of the most recent login
	f.API = a.API
	f.Count = f.Count + 1
	f.Last = now
	f.DryRun, f.IsProducer = dryRun, isProducer
}

func (t *denialLog) removeLocked(who limit.Client, e *list.Element) {
	own := t.byClient[who]
	f := own.Remove(e).(*statsapi.DenialCount)
	delete(t.byKey, denialKey{principal: f.Principal.WithoutGroups(), host: f.Host, operation: f.Operation, resource: f.Resource})
	t.places.Add(who, -1)
	if own.Len() == 0 {
		delete(t.byClient, who)
	}
}

// sweepLocked removes the denials that are too old.
func (t *denialLog) sweepLocked(now time.Time) {
	t.swept = now
	for who, own := range t.byClient {
		for e := own.Front(); e != nil && now.Sub(e.Value.(*statsapi.DenialCount).Last) > denialLifetime; e = own.Front() {
			t.removeLocked(who, e)
		}
	}
}

// all returns copies of the denials, in no order.
func (t *denialLog) all(now time.Time) (found []statsapi.DenialCount) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sweepLocked(now)
	for _, e := range t.byKey {
		found = append(found, *e.Value.(*statsapi.DenialCount))
	}
	return found
}
