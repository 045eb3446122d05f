package activity

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// Kind is a kind of trouble.
type Kind int

// The kinds, each with the event that is counted.
const (
	Logins     Kind = iota // credentials were rejected
	TooLarge               // a batch was rejected for its size
	Reconnects             // a short connection had one or two Produce requests
	Fencing                // a producer took a transactional id from one that was still running
	kinds
)

// rule says when events are a trouble: the last window intervals have that many events, in at least spread of them. So a burst, as in
// a deployment, is none. The trouble ends after quiet intervals without an event, or when less than half the events are left.
type rule struct{ events, spread, window, quiet int }

var rules = [kinds]rule{
	Logins:     {events: 5, spread: 3, window: maxWindow, quiet: 5}, // librdkafka waits up to 10 s, and tries the brokers in turn
	TooLarge:   {events: 1, spread: 1, window: maxWindow, quiet: maxWindow},
	Reconnects: {events: 20, spread: 5, window: 6, quiet: 3}, // one record a second is enough, also if three brokers share them
	Fencing:    {events: 4, spread: 3, window: maxWindow, quiet: 5},
}

const (
	maxWindow        = 12
	maxStreaks       = 512 // of a kind
	maxSourceStreaks = 256 // of a principal, or of a network before the login
	maxTroubles      = 10  // of a kind

	minFamilyIDs = 5  // with fewer ids, a family is no trouble
	maxFamilyIDs = 64 // further ids get no streak of their own
)

// Trouble is something that a client keeps doing wrong. The details are those of the last event.
type Trouble struct {
	Kind       Kind
	Key        string          // the same at all brokers
	Client     trafficapi.Name // for Logins, Principal is empty unless the user is known to exist
	HasManyIDs bool            // Client.ClientID is one of many
	Events     int             // in the window of the rule

	Resource    string          // the topic for TooLarge, the transactional id for Fencing
	Mechanism   string          // Logins
	Size, Limit int64           // TooLarge
	Setting     string          // TooLarge: the name of the limit
	Other       trafficapi.Name // Fencing: the producer that has lost the id
}

// streakKey identifies a client, or a family: the ids of one origin that are equal up to their first digit. A program that creates a
// client for each attempt has such ids, as in producer-1 and producer-2. A family counts only the first event of each id.
type streakKey struct {
	trafficapi.Name
	resource string
	isFamily bool
}

func (k streakKey) family() streakKey {
	if i := strings.IndexAny(k.ClientID, "0123456789"); i >= 0 {
		k.ClientID = k.ClientID[:i]
	}
	k.isFamily = true
	return k
}

// streak has the recent events of one key.
type streak struct {
	source string
	counts [maxWindow]int32 // by interval, the present one first
	last   Trouble
	isOpen bool
}

// count returns the events of the last intervals, and how many of those have any.
func (s *streak) count(intervals int) (events, spread int) {
	for _, n := range s.counts[:intervals] {
		events += int(n)
		spread += min(int(n), 1)
	}
	return events, spread
}

// streaks has those of one kind.
type streaks struct {
	byKey    map[streakKey]*streak
	bySource map[string]int
}

// add counts an event, and returns the events of its key. It returns 0 if a new key does not fit into that many quarters of the limits.
func (all *streaks) add(key streakKey, source string, event Trouble, quarters int) int {
	s := all.byKey[key]
	if s == nil {
		if len(all.byKey) >= maxStreaks/4*quarters || all.bySource[source] >= maxSourceStreaks/4*quarters {
			return 0
		}
		if all.byKey == nil {
			all.byKey, all.bySource = map[streakKey]*streak{}, map[string]int{}
		}
		s = &streak{source: source}
		all.byKey[key] = s
		all.bySource[source]++
	}
	s.counts[0]++
	s.last = event
	r := rules[event.Kind]
	if key.isFamily {
		r.events = max(r.events, minFamilyIDs)
		if event.Kind == Reconnects {
			r.spread = r.window // jobs that run once a minute have new ids only in their first minute
		}
	}
	events, spread := s.count(r.window)
	s.isOpen = s.isOpen || (events >= r.events && spread >= r.spread)
	return events
}

// note counts an event of a client.
func (t *Table) note(source string, event Trouble) {
	t.troubleMu.Lock()
	defer t.troubleMu.Unlock()
	all, key := &t.streaks[event.Kind], streakKey{Name: event.Client, resource: event.Resource}
	if all.byKey[key] == nil {
		ids := all.add(key.family(), source, event, 3)
		if ids == 0 {
			all.add(streakKey{Name: originOf(key.Name), isFamily: true}, source, event, 4)
		}
		if ids > maxFamilyIDs {
			return
		}
	}
	all.add(key, source, event, 3)
}

func (t *Table) advanceStreaks() {
	t.troubleMu.Lock()
	defer t.troubleMu.Unlock()
	for kind, r := range rules {
		all := &t.streaks[kind]
		for key, s := range all.byKey {
			copy(s.counts[1:], s.counts[:])
			s.counts[0] = 0
			events, _ := s.count(r.window)
			recent, _ := s.count(r.quiet)
			s.isOpen = s.isOpen && recent > 0 && 2*events >= r.events
			if s.counts != [maxWindow]int32{} {
				continue
			}
			delete(all.byKey, key)
			all.bySource[s.source]--
			if all.bySource[s.source] == 0 {
				delete(all.bySource, s.source)
			}
		}
	}
}

// Troubles returns the present troubles: of each kind, the ten with the most events. The first of each source comes before the second
// of any, so that one source cannot hide the others.
func (t *Table) Troubles() (troubles []Trouble) {
	t.troubleMu.Lock()
	defer t.troubleMu.Unlock()
	for kind, all := range t.streaks {
		var open []Trouble
		sources := map[string]string{} // by Trouble.Key
		for key, s := range all.byKey {
			found, family := s.last, all.byKey[key.family()]
			found.Events, _ = s.count(rules[kind].window)
			isInOpenFamily := !key.isFamily && family != nil && family.isOpen
			if !s.isOpen || (isInOpenFamily && found.Events == 1) {
				continue
			}
			found.Key, found.HasManyIDs = fmt.Sprintf("%q %q %t", key.Name, key.resource, key.isFamily), key.isFamily
			open = append(open, found)
			sources[found.Key] = s.source
		}
		slices.SortFunc(open, func(a, b Trouble) int { return cmp.Or(cmp.Compare(b.Events, a.Events), strings.Compare(a.Key, b.Key)) })
		ranks, counts := map[string]int{}, map[string]int{}
		for _, found := range open {
			ranks[found.Key] = counts[sources[found.Key]]
			counts[sources[found.Key]]++
		}
		slices.SortStableFunc(open, func(a, b Trouble) int { return cmp.Compare(ranks[a.Key], ranks[b.Key]) })
		troubles = append(troubles, open[:min(len(open), maxTroubles)]...)
	}
	return troubles
}

// NoteFailedLogin counts rejected credentials. principal must be empty unless it exists: an unknown user name may be a password.
func (t *Table) NoteFailedLogin(principal, clientID string, host netip.Addr, mechanism string) {
	name := clipName(trafficapi.Name{Principal: principal, ClientID: clientID, Host: host.String()})
	t.note(limit.NetworkOf(host).String(), Trouble{Kind: Logins, Client: name, Mechanism: mechanism})
}

// NoteTooLarge counts a batch that exceeds a setting of an existing topic. c may be nil.
func (c *Conn) NoteTooLarge(topic string, size int64, setting string, most int64) {
	if c == nil || c.name.Load() == nil {
		return
	}
	name := *c.name.Load()
	c.table.note(name.Principal, Trouble{Kind: TooLarge, Client: name, Resource: topic, Size: size, Setting: setting, Limit: most})
}
