package activity

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode"
	"weak"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	failureMemory    = 64 // intervals; enough for a client that tries every 15 minutes
	minQuiet         = 5  // intervals without an error that end a streak; librdkafka waits up to 10 s, and tries the brokers in turn
	maxClientStreaks = 16
	maxNamedClients  = 5
	maxGrants        = 5
	maxGrantBytes    = 1900 // of one notice, whose advice must not be truncated
	maxReasonBytes   = 320
	// maxResourceBytes limits the names that are kept. A name cannot be truncated, because ACLs decide who sees it.
	maxResourceBytes = 255
)

// Failure is an error that a client has got.
type Failure struct {
	Client     trafficapi.Name    // before the login, Principal is empty unless the user is known to exist
	API        string             // or a step before the first request
	Code       protocol.ErrorCode // None if the broker has closed the connection without one
	Class      Class
	Resource   acl.Resource // zero if the error is about none
	Topic      string       // a topic that Reason may name beside Resource
	InstanceID string       // of a static member
	Listener   string       // set only before the login, and for an absence
	Reason     string
	IsShortISR bool // Reason says that the ISR is smaller than min.insync.replicas

	Denied      *acl.Action // nil unless the error is a denial; it never changes
	IsProducer  bool        // a guess about the client of a denial
	EarlierName string      // the name before that of Resource, if the names keep changing; the table sets it

	// These describe a failure without a Kafka error code.
	Status          int    // of an HTTP response
	IsAbsence       bool   // the client keeps looking for a broker, and does not arrive
	MayBeIdle       bool   // of an absence: a healthy client that has nothing to send looks the same
	Variant         string // failures count together only if it is the same
	Summary, Advice string // have no text that a client chose
}

// CodeName returns the name of the error.
func (f *Failure) CodeName() string {
	switch {
	case f.Status != 0:
		return fmt.Sprint("HTTP ", f.Status)
	case f.IsAbsence:
		return "NO_ARRIVAL"
	case f.Code == protocol.None:
		return "CONNECTION_CLOSED"
	}
	return f.Code.Error()
}

// Names returns the resources that a reader of the failure must be allowed to see.
func (f *Failure) Names() (names []acl.Resource) {
	if f.Resource != (acl.Resource{}) {
		names = append(names, f.Resource)
	}
	if f.Topic != "" {
		names = append(names, acl.Topic(f.Topic))
	}
	return names
}

// Place returns the resource or the listener in words, or "".
func (f *Failure) Place() string {
	switch {
	case f.Listener != "":
		return "listener " + f.Listener
	case f.Resource.Type == acl.TransactionalIDResource:
		return fmt.Sprintf("transactional id %q", f.Resource.Name)
	case f.Resource.Name != "":
		return fmt.Sprintf("%s %q", strings.ToLower(f.Resource.Type.Name()), f.Resource.Name)
	}
	return ""
}

// bounded returns a copy that has a bounded size, and refers to no buffer of a request.
func (f *Failure) bounded() Failure {
	b := *f
	if max(len(b.Resource.Name), len(b.Topic)) > maxResourceBytes {
		b.Resource, b.Topic, b.InstanceID, b.Denied, b.Reason = acl.Resource{}, "", "", nil, "the name of the resource is too long to be shown"
	}
	b.Client, b.Resource.Name, b.Topic = clipName(b.Client), strings.Clone(b.Resource.Name), strings.Clone(b.Topic)
	b.InstanceID, b.Reason = clip(b.InstanceID, maxNameBytes), clip(b.Reason, maxReasonBytes)
	b.Variant = clip(b.Variant, maxResourceBytes)
	switch {
	case b.Denied == nil:
	case b.Denied.Resource == acl.Cluster():
		b.Denied = b.deniedOn(acl.Cluster())
	case b.Denied.Resource == b.Resource:
		b.Denied = b.deniedOn(b.Resource)
	default: // a grant would show a name that Names lacks
		b.Denied = nil
	}
	return b
}

func (f *Failure) deniedOn(r acl.Resource) *acl.Action {
	a := *f.Denied
	a.Resource = r
	return &a
}

// noticeKey is what the failures of one notice have in common.
type noticeKey struct {
	code     protocol.ErrorCode
	status   int
	resource acl.Resource
	isMany   bool   // the resource has ever new names, such as a random group id
	variant  string // tells failures without a resource apart
}

// streakKey is what the failures have in common that count together. That is not the client id or the host, which a restart may change.
type streakKey struct {
	noticeKey
	class      Class
	client     trafficapi.Name
	instanceID string
}

func (f *Failure) key() streakKey {
	k := streakKey{noticeKey{code: f.Code, status: f.Status, resource: f.Resource}, f.Class, trafficapi.Name{Principal: f.Client.Principal}, f.InstanceID}
	if row := RowOf(f.Code); row.AreSynonyms {
		k.code = row.Codes[0]
	}
	if f.Resource == (acl.Resource{}) {
		k.variant = f.API + " " + f.Listener
	}
	if f.Code == protocol.None || f.Listener != "" {
		k.variant += strings.Join(strings.FieldsFunc(f.Reason, unicode.IsDigit), "") // sizes and times differ between attempts
	}
	k.variant += f.Variant
	switch {
	case f.Listener != "":
		k.client.Host = f.Client.Host
	case f.Class == Transient: // after a change of leader, each client gets one such error at a time of its own
		k.client = f.Client
	}
	return k
}

// streak has the recent failures of one key.
type streak struct {
	history
	key     streakKey
	source  string          // a principal, or a network before the login
	first   trafficapi.Name // the client that has begun the streak
	began   int64           // interval
	last    Failure
	clients []seenClient // the latest last
	// openUntil is the first interval in which the streak is no notice.
	openUntil int64
}

type seenClient struct {
	trafficapi.Name
	interval int64 // of its last failure
	began    int64 // the interval of its application's first failure
}

// persists reports whether the failures amount to a notice, at the moment of one. [Class.Rule] says it in words.
func (h history) persists(class Class) bool {
	switch class {
	case Mistake:
		return slices.Max(h[3:]) > 0
	case Occasional:
		_, spread := h.count(16)
		return spread >= 4
	default:
		events, spread := h.count(7)
		return spread >= 6 && events >= 20
	}
}

// patience returns after how many quiet intervals the failures are over: twice the longest of the last three pauses.
func (h history) patience() int64 {
	longest, previous, pauses := 0, 0, 0
	for i := 1; i < len(h) && pauses < 3; i++ {
		if h[i] > 0 {
			longest, previous = max(longest, i-previous), i
			pauses++
		}
	}
	return int64(max(minQuiet, 2*longest+1))
}

func (s *streak) note(f Failure, interval int64) {
	if f.Reason == "" && f.Resource == s.last.Resource { // not each response has the reason
		f.Reason, f.Denied, f.IsProducer, f.Topic = s.last.Reason, s.last.Denied, s.last.IsProducer, s.last.Topic
		f.IsShortISR = s.last.IsShortISR
	}
	if s.key.isMany && f.Resource.Type == s.last.Resource.Type {
		f.EarlierName = s.last.Resource.Name
		if f.Resource == s.last.Resource {
			f.EarlierName = s.last.EarlierName
		}
	}
	s.last = f
	s.add()
	patience := s.patience()
	if interval < s.openUntil || s.persists(s.key.class) {
		s.openUntil = interval + patience
	}
	began := s.beginningOf(f.Client, interval)
	s.clients = slices.DeleteFunc(s.clients, func(c seenClient) bool { return c.Name == f.Client || c.interval+patience < interval })
	s.clients = append(s.clients, seenClient{f.Client, interval, began})
	if len(s.clients) > maxNamedClients {
		// Changing ids replace each other before they replace another client.
		oldest := max(0, slices.IndexFunc(s.clients, func(a seenClient) bool {
			return slices.ContainsFunc(s.clients, func(b seenClient) bool { return a != b && subjectOf(a.Name) == subjectOf(b.Name) })
		}))
		s.clients = slices.Delete(s.clients, oldest, oldest+1)
	}
}

// The pools of streaks. Neither an outage nor clients without a login can displace other notices.
const (
	ofApplications = iota
	ofOutages
	ofAbsences
	beforeLogin
	pools
)

// streakPool is a bounded set of streaks. One source gets at most half of it.
type streakPool struct {
	maxStreaks, maxNotices int

	byKey    map[streakKey]*streak
	bySource map[string]int
	byClient map[trafficapi.Name]int
}

func newStreakPool(maxStreaks, maxNotices int) streakPool {
	return streakPool{maxStreaks, maxNotices, map[streakKey]*streak{}, map[string]int{}, map[trafficapi.Name]int{}}
}

// note counts a failure, and returns its streak, or nil if there is no room.
func (p *streakPool) note(key streakKey, source string, f Failure, interval int64) *streak {
	s := p.byKey[key]
	if s == nil {
		if p.isCrowded(source, f.Client, 1) {
			return nil
		}
		s = &streak{history: make(history, failureMemory), key: key, source: source, first: f.Client, began: interval}
		p.byKey[key] = s
		p.bySource[source]++
		p.byClient[f.Client]++
	}
	s.note(f, interval)
	return s
}

// isCrowded reports whether a limit would be reached with factor times as many streaks.
func (p *streakPool) isCrowded(source string, client trafficapi.Name, factor int) bool {
	return factor*len(p.byKey) >= p.maxStreaks || factor*p.bySource[source] >= p.maxStreaks/2 || factor*p.byClient[client] >= maxClientStreaks
}

func (p *streakPool) advance(interval int64) {
	for key, s := range p.byKey {
		s.advance()
		if interval < s.openUntil {
			continue
		}
		isIdle := slices.Max(s.history[:minQuiet]) == 0
		if slices.Max(s.history) == 0 || (isIdle && p.isCrowded(s.source, s.first, 2)) {
			p.remove(key)
		}
	}
}

func (p *streakPool) remove(key streakKey) {
	if s := p.byKey[key]; s != nil {
		delete(p.byKey, key)
		decrement(p.bySource, s.source)
		decrement(p.byClient, s.first)
	}
}

// NoteFailure counts a failure of a connection before its login. f.Listener must be set.
func (t *Table) NoteFailure(f Failure, host netip.Addr) {
	f = f.bounded()
	key, source := f.key(), limit.NetworkOf(host).String()
	t.troubleMu.Lock()
	defer t.troubleMu.Unlock()
	t.failures[beforeLogin].note(key, source, f, t.interval.Load())
}

// Forget removes the failures before a login that count together with f.
func (t *Table) Forget(f Failure) {
	f = f.bounded()
	t.troubleMu.Lock()
	defer t.troubleMu.Unlock()
	t.failures[beforeLogin].remove(f.key())
}

// NoteRequestFailure counts a failure of a client that has logged in and has no [Conn], as at an HTTP listener.
func (t *Table) NoteRequestFailure(f Failure) {
	f = f.bounded()
	t.troubleMu.Lock()
	defer t.troubleMu.Unlock()
	t.noteLocked(f, t.interval.Load())
}

// NoteFailure counts a failure of the connection's client, and makes it the last error of its row. It sets f.Client. The failures of
// nodes do not count: the cluster's own incidents report them.
func (c *Conn) NoteFailure(f Failure, now time.Time) {
	t, who, r := c.table, c.current.Load(), c.row.Load()
	if r == nil || who.IsNode || f.Class == Normal {
		return
	}
	f.Client = who.Name
	f = f.bounded()
	interval := t.interval.Load()
	t.troubleMu.Lock()
	defer t.troubleMu.Unlock()
	s := t.noteLocked(f, interval)
	if !f.IsAbsence { // the client may have arrived at another broker
		r.lastError = lastError{atMs: now.UnixMilli(), api: f.API, code: f.Code, streak: weak.Make(s), interval: interval}
	}
}

func (t *Table) noteLocked(f Failure, interval int64) *streak {
	key, pool := f.key(), &t.failures[ofApplications]
	if f.IsAbsence {
		pool = &t.failures[ofAbsences]
	} else if f.Class == Transient {
		pool = &t.failures[ofOutages]
	}
	// It is normal to ask for ever new topics before their creation.
	mayChangeName := f.Class == Mistake && f.Resource.Name != "" && f.Code != protocol.ErrUnknownTopicOrPartition && f.Status == 0
	if mayChangeName && pool.byKey[key] == nil {
		pool.note(streakKey{noticeKey: noticeKey{code: f.Code, isMany: true}, class: Occasional, client: key.client}, f.Client.Principal, f, interval)
	}
	return pool.note(key, f.Client.Principal, f, interval)
}

// lastError is the last error of a row. Its texts are those of its streak, so that the limits of the streaks bound them.
type lastError struct {
	atMs, interval int64
	api            string
	code           protocol.ErrorCode
	streak         weak.Pointer[streak]
}

// noteSilenceLocked makes the last error of a connected client a notice, if the client cannot work without the failed request and
// has been silent since. Libraries take some errors as fatal, and do not try again.
func (t *Table) noteSilenceLocked(r *row, ended int64) {
	t.troubleMu.Lock()
	defer t.troubleMu.Unlock()
	e := r.lastError
	isVital := e.api == "JoinGroup" || e.api == "SyncGroup" || e.api == "InitProducerId" || strings.HasSuffix(e.api, "Heartbeat")
	hasStopped := isVital && r.active <= e.interval+1 && ended-r.active >= 3
	if s := e.streak.Value(); hasStopped && s != nil && s.key.class != Transient {
		s.openUntil = max(s.openUntil, ended+3)
	}
}

// lastErrorOf returns nil if a row has had no error.
func (t *Table) lastErrorOf(r *row) *trafficapi.Error {
	t.troubleMu.Lock()
	defer t.troubleMu.Unlock()
	e := r.lastError
	if e.api == "" {
		return nil
	}
	var f Failure
	if s := e.streak.Value(); s != nil {
		f = s.last
	}
	f.Code = e.code
	if strings.HasSuffix(f.API, "Configs") { // it may quote a setting, and the list of clients needs no DescribeConfigs
		f.Reason = ""
	}
	return &trafficapi.Error{Time: time.UnixMilli(e.atMs).UTC(), API: e.api, Code: f.CodeName(), Resource: f.Place(), Reason: f.Reason, Names: f.Names()}
}

// Failing is an error that the clients of one application keep getting.
type Failing struct {
	Failure                            // a recent one
	Key              string            // the same at all brokers
	Subject          incident.Subject  // without the topic
	Age, Quiet       time.Duration     // since the first and since the last failure, in whole intervals
	Clients          []trafficapi.Name // some of them
	Grants           []string          // for some of their principals
	HasManyResources bool              // Resource is one of many
}

// Failing returns the errors that persist. If there are too many, sources and clients take turns, the oldest error first.
func (t *Table) Failing() (all []Failing) {
	type applicationKey struct {
		noticeKey
		subject incident.Subject
	}
	index, present := map[applicationKey]int{}, t.interval.Load()
	for i := range t.failures {
		most := len(all) + t.failures[i].maxNotices
		for _, a := range applicationsOf(t.reviewed(i, present)) {
			s := a.streak
			key := applicationKey{s.key.noticeKey, a.subject}
			if _, isKnown := index[key]; !isKnown && len(all) < most {
				index[key] = len(all)
				all = append(all, Failing{Failure: s.last, Key: fmt.Sprintf("%#v", key), Subject: a.subject, HasManyResources: key.isMany})
			}
			if at, isKnown := index[key]; isKnown {
				all[at].addTimes(&a, present)
				all[at].addClients(a.namedClients())
				all[at].addGrant(s, t.Reviewer)
			}
		}
	}
	return all
}

func (p *streakPool) open(interval int64) (open []*streak) {
	for key, s := range p.byKey {
		if interval >= s.openUntil {
			continue
		}
		own := p.byKey[s.last.key()]
		isRedundant := key.isMany && own != nil && interval < own.openUntil
		if !isRedundant {
			open = append(open, s)
		}
	}
	slices.SortFunc(open, func(a, b *streak) int {
		return cmp.Or(cmp.Compare(a.began, b.began), a.first.Compare(b.first), cmp.Compare(a.key.code, b.key.code),
			cmp.Compare(a.key.resource.Name, b.key.resource.Name), cmp.Compare(a.key.variant, b.key.variant))
	})
	takeTurns(open, func(s *streak) trafficapi.Name { return s.first })
	takeTurns(open, func(s *streak) string { return s.source })
	return open
}

func (f *Failing) addClients(clients []seenClient) {
	for _, c := range clients {
		if len(f.Clients) < 2*maxNamedClients && !slices.Contains(f.Clients, c.Name) {
			f.Clients = append(f.Clients, c.Name)
		}
	}
	slices.SortFunc(f.Clients, trafficapi.Name.Compare)
}
