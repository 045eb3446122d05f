package ldap

import (
	"crypto/sha256"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

const (
	// loginBytes is the size of a login without its strings. It includes maxAddresses addresses, even if the login has fewer.
	loginBytes = 3<<10 + 256
	// maxLoginsOfAccount keeps an account from filling the cache with spellings of its name.
	maxLoginsOfAccount = 8
	maxAddresses       = 64
	// keepUnused is longer than the idle time of a session of the console, which uses its login only when a page is opened.
	keepUnused = 35 * time.Minute
)

var (
	errNotConfirmed = errors.New("the directory has not confirmed the login within barnabas.ldap.max.age.ms")
	errChanged      = errors.New("the name or the groups of the account have changed")
	errEvicted      = errors.New("the login has left the cache of the directory")
)

// digest is a keyed hash of a password. Clients do not know the key, so the time of a comparison reveals nothing.
type digest [sha256.Size]byte

// credential is what a client has sent or proved.
type credential struct {
	user   string
	digest digest // zero for a ticket or a certificate
	realm  string // of a ticket
	// withPrimaryGroup is not an option, because all listeners must share the limits of one Directory.
	withPrimaryGroup bool
}

func (c credential) hasPassword() bool { return c.digest != digest{} }

// verdict is the result of a check at the directory.
type verdict struct {
	who      auth.Principal
	password passwordState
}

// login is a credential that the directory has accepted. Once it has ended, it never becomes valid again.
type login struct {
	// Constant.
	credential
	who auth.Principal

	// Guarded by loginCache.mu.
	checkedAt time.Time // when the last successful check began
	addedAt   time.Time // when the last one for a client began, which includes a bind
	retryAt   time.Time // of a check that has failed
	password  passwordState
	usedAt    time.Time
	ended     error
	guesses   []digest     // other passwords that were tried for the user since checkedAt
	addresses []netip.Addr // of the last clients that have sent the password
}

func (l *login) size() int64 {
	return int64(loginBytes + len(l.user) + len(l.realm) + len(l.who.Name) + len(l.who.Groups))
}

func (l *login) noteUseLocked(address netip.Addr, now time.Time) {
	l.usedAt = now
	if slices.Contains(l.addresses, address) {
		return
	}
	if len(l.addresses) == maxAddresses {
		l.addresses = slices.Delete(l.addresses, 0, 1)
	}
	l.addresses = append(l.addresses, address)
}

// loginCache has the logins that have not ended. It reads no clock.
type loginCache struct {
	options *Options
	memory  *mempool.Account // when it is full, the least recently used login ends

	mu     sync.Mutex
	byUser map[string][]*login
}

// find returns the valid login of a credential, or nil. The cache must not let a client guess passwords past the limit on
// failed binds. So after that many guesses, it serves only the addresses that have sent the right password before.
func (c *loginCache) find(asked credential, address netip.Addr, now time.Time) *login {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.matchLocked(asked)
	if l == nil {
		for _, other := range c.byUser[asked.user] {
			isGuess := asked.hasPassword() && other.hasPassword() && asked.digest != other.digest
			if isGuess && len(other.guesses) < c.options.MaxFailedBinds && !slices.Contains(other.guesses, asked.digest) {
				other.guesses = append(other.guesses, asked.digest)
			}
		}
		return nil
	}
	mayBeGuess := len(l.guesses) >= c.options.MaxFailedBinds && !slices.Contains(l.addresses, address)
	if mayBeGuess || c.validateLocked(l, now) != nil {
		return nil
	}
	l.noteUseLocked(address, now)
	return l
}

func (c *loginCache) matchLocked(asked credential) *login {
	for _, l := range c.byUser[asked.user] {
		if l.credential == asked {
			return l
		}
	}
	return nil
}

// needsCheck reports whether a new client with this result of find has to be checked at the directory. Its password is due even
// with a valid login, because no search shows all that a bind checks. Unless that is required, the login serves during an outage.
func (c *loginCache) needsCheck(l *login, now time.Time) (isDue, isRequired bool) {
	if l == nil {
		return true, true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return l.hasPassword() && now.Sub(l.addedAt) >= c.options.MaxAge/2, !l.isConfirmableLocked()
}

// expiry returns when the clients of a login have to log in again, or the zero time if searches confirm it.
func (c *loginCache) expiry(l *login) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.isConfirmableLocked() {
		return time.Time{}
	}
	return l.checkedAt.Add(c.options.MaxAge)
}

func (l *login) isConfirmableLocked() bool { return !l.hasPassword() || l.password.isVisible }

// use returns the reason if a login has ended. Otherwise it keeps the login in the cache.
func (c *loginCache) use(l *login, now time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	l.usedAt = now
	return c.validateLocked(l, now)
}

func (c *loginCache) validateLocked(l *login, now time.Time) error {
	if now.Sub(l.checkedAt) >= c.options.MaxAge {
		c.endLocked(l, errNotConfirmed)
	}
	return l.ended
}

// add records that the directory has accepted the credential of a client, in a check that began at checkedAt.
func (c *loginCache) add(accepted credential, v verdict, address netip.Addr, checkedAt time.Time) *login {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.matchLocked(accepted)
	if l != nil {
		c.confirmLocked(l, v, checkedAt)
	}
	if l == nil || l.ended != nil {
		l = &login{credential: accepted, who: v.who, password: v.password, checkedAt: checkedAt}
		c.makeRoomLocked(l)
		c.byUser[l.user] = append(c.byUser[l.user], l)
		c.memory.Add(l.size())
	}
	l.addedAt = checkedAt
	l.noteUseLocked(address, checkedAt)
	return l
}

// update records the result of a repeated check. An error that is no rejection changes nothing, so the login gets older.
func (c *loginCache) update(l *login, v verdict, err error, checkedAt time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case isRejection(err):
		c.endLocked(l, err)
	case isIncomplete(err):
		l.retryAt = checkedAt.Add(c.options.MaxAge / 20)
	case err != nil, checkedAt.Before(l.checkedAt):
	case l.hasPassword() && !v.password.confirms(l.password):
		c.endLocked(l, errPasswordInDoubt)
	default:
		c.confirmLocked(l, v, checkedAt)
	}
}

func (c *loginCache) confirmLocked(l *login, v verdict, checkedAt time.Time) {
	if v.who != l.who {
		c.endLocked(l, errChanged)
		return
	}
	l.checkedAt, l.password, l.guesses = checkedAt, v.password, nil
}

func (c *loginCache) makeRoomLocked(next *login) {
	byUse := func(a, b *login) int { return a.usedAt.Compare(b.usedAt) }
	own := slices.DeleteFunc(c.allLocked(), func(l *login) bool { return l.who.Name != next.who.Name })
	if len(own) >= maxLoginsOfAccount {
		c.endLocked(slices.MinFunc(own, byUse), errEvicted)
	}
	most := max(c.memory.Limit(), c.memory.Held()) // a lower limit stops the growth, but ends no further sessions
	for len(c.byUser) > 0 && c.memory.Held()+next.size() > most {
		c.endLocked(slices.MinFunc(c.allLocked(), byUse), errEvicted)
	}
}

// due removes old and unused logins. It returns those that have reached half of their age, the oldest first.
func (c *loginCache) due(now time.Time) (due []*login) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.allLocked() {
		if now.Sub(l.usedAt) > keepUnused {
			c.endLocked(l, errEvicted)
		}
		isDue := now.Sub(l.checkedAt) >= c.options.MaxAge/2 && !now.Before(l.retryAt)
		if c.validateLocked(l, now) == nil && isDue && l.isConfirmableLocked() {
			due = append(due, l)
		}
	}
	slices.SortFunc(due, func(a, b *login) int { return a.checkedAt.Compare(b.checkedAt) })
	return due
}

func (c *loginCache) allLocked() []*login {
	all := make([]*login, 0, len(c.byUser))
	for _, logins := range c.byUser {
		all = append(all, logins...)
	}
	return all
}

func (c *loginCache) endLocked(l *login, reason error) {
	if l.ended != nil {
		return
	}
	l.ended = reason
	c.memory.Add(-l.size())
	c.byUser[l.user] = slices.DeleteFunc(c.byUser[l.user], func(other *login) bool { return other == l })
	if len(c.byUser[l.user]) == 0 {
		delete(c.byUser, l.user)
	}
}
