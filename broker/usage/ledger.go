// Package usage remembers across restarts when a broker's ACLs and users were last used, for the security report. It also remembers
// whether the last run had an audit log. In doubt, it takes a time as not known, because the report advises deleting what is unused.
package usage

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"log/slog"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Options of a Ledger.
type Options struct {
	FS     env.FS
	Dirs   []string // the data directories that are online
	NoSync bool
	Logger *slog.Logger
	// IsWanted is false for a broker without an authorizer and an audit log. It then creates no file before a user has a password.
	IsWanted bool

	ACLs        *acl.StandardAuthorizer // nil without an authorizer
	Passwords   func() []facts.Password
	EachSession func(visit func(auth.Principal)) // visits the principal of each connection that has logged in
}

// Ledger has the last uses on one broker. It is safe for concurrent use. A nil Ledger can be observed and closed.
type Ledger struct {
	opts    Options
	path    string
	hadFile bool
	stop    chan struct{} // nil before Start
	saving  sync.WaitGroup
	closing sync.Once

	mu      sync.Mutex
	state   state
	logins  map[string]time.Time // since the last observation, by user name
	isDirty bool                 // the file lacks more than later times of the same uses
}

// state is the content of the file.
type state struct {
	Since          time.Time                 `json:"since"`
	Saved          time.Time                 `json:"saved"`
	UnauditedSince time.Time                 `json:"unauditedSince,omitzero"`
	ACLs           map[string]int64          `json:"acls"` // see facts.UnusedACL.Since; in seconds since 1970, by keyOf
	Users          map[string]*facts.UserUse `json:"users"`
}

// maxNewLogins bounds Ledger.logins. An issuer of tokens can name any number of users.
const maxNewLogins = 100_000

// NoteLogin notes a successful login.
func (l *Ledger) NoteLogin(who auth.Principal) {
	if who.Type != "User" {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.logins) < maxNewLogins || l.state.Users[who.Name] != nil {
		l.logins[who.Name] = time.Now().UTC()
	}
}

// Apply notes the users that a change of the metadata has deleted. The next observation would miss one that was created only just now.
func (l *Ledger) Apply(d *metadata.Delta) {
	if d.Before.Version() == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range d.ScramCredentials {
		l.userLocked(c.User, time.Now().UTC())
	}
}

func (l *Ledger) userLocked(name string, now time.Time) *facts.UserUse {
	if l.state.Users[name] == nil {
		l.state.Users[name], l.isDirty = &facts.UserUse{User: name, KnownSince: now}, true
	}
	return l.state.Users[name]
}

// BeginRun notes whether this run has an audit file. It returns since when the broker has run without one, which is zero if the last run
// had one. isKnown is false if the last run has left no ledger.
func (l *Ledger) BeginRun(isAudited bool) (unauditedSince time.Time, isKnown bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	unauditedSince = l.state.UnauditedSince
	if isAudited {
		l.state.UnauditedSince = time.Time{}
	} else if unauditedSince.IsZero() {
		l.state.UnauditedSince = time.Now().UTC()
	}
	return unauditedSince, l.hadFile
}

// KnownSince returns when the broker began to record uses.
func (l *Ledger) KnownSince() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state.Since
}

// UnusedACLs returns the ACLs that have decided no request in this run.
func (l *Ledger) UnusedACLs() (unused []facts.UnusedACL) {
	if l.opts.ACLs == nil {
		return nil
	}
	bindings, now := l.opts.ACLs.Snapshot().Unused(), time.Now().UTC()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range bindings {
		u := facts.UnusedACL{Binding: *b, Since: now}
		if seconds, isKnown := l.state.ACLs[keyOf(b)]; isKnown {
			u.Since = time.Unix(seconds, 0).UTC()
		}
		unused = append(unused, u)
	}
	return unused
}

// Users returns the users that have a password, and the deleted ones that an ACL names.
func (l *Ledger) Users() (users []facts.UserUse) {
	l.observeUsers(time.Now().UTC())
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, u := range l.state.Users {
		users = append(users, *u)
	}
	return users
}

// Observe brings the ledger up to date. It does nothing before Start, because the metadata may be incomplete then.
func (l *Ledger) Observe() {
	if l != nil && l.stop != nil {
		now := time.Now().UTC()
		l.observeACLs(now)
		l.observeUsers(now)
	}
}

// keyOf returns a digest of an ACL, which keeps the file small.
func keyOf(b *acl.Binding) string {
	text, _ := json.Marshal(b) // no field can fail
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:12])
}

// observeACLs counts an ACL as used for the rest of the run in which it has decided a request. Connections cache decisions, so later
// uses are not seen.
func (l *Ledger) observeACLs(now time.Time) {
	if l.opts.ACLs == nil {
		return
	}
	next, isUsed := map[string]int64{}, map[string]bool{}
	for b, used := range l.opts.ACLs.Snapshot().Uses() {
		key := keyOf(b)
		next[key], isUsed[key] = now.Unix(), used
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for key := range next {
		before, isKnown := l.state.ACLs[key]
		if isKnown && !isUsed[key] {
			next[key] = before
		}
		l.isDirty = l.isDirty || !isKnown || next[key]-before > int64(maxSaveGap.Seconds())
	}
	l.state.ACLs = next
}

func (l *Ledger) observeUsers(now time.Time) {
	connections, hasPassword, hasACL := map[string]int{}, map[string]bool{}, map[string]bool{}
	l.opts.EachSession(func(who auth.Principal) {
		if who.Type == "User" {
			connections[who.Name]++
		}
	})
	for _, p := range l.opts.Passwords() {
		hasPassword[p.User] = true
	}
	if l.opts.ACLs != nil {
		for b := range l.opts.ACLs.Snapshot().Bindings() {
			hasACL[b.Principal] = true
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for name := range hasPassword {
		l.userLocked(name, now).Deleted = time.Time{}
	}
	for name, u := range l.state.Users {
		if at, ok := l.logins[name]; ok {
			l.isDirty = l.isDirty || at.Sub(u.LastLogin) > maxSaveGap
			u.LastLogin, u.LastSeen = at, at
		}
		if u.Connections = connections[name]; u.Connections > 0 {
			u.LastSeen = now
		}
		switch {
		case hasPassword[name]:
		case !hasACL["User:"+name]:
			delete(l.state.Users, name)
		case u.Deleted.IsZero():
			u.Deleted, l.isDirty = now, true
		}
	}
	clear(l.logins)
}
