package web

import (
	"net/netip"
	"sync"
	"time"
)

const (
	// A client network may fail guessBurst logins for one user in a burst, and then one more every guessInterval. The limit
	// for all users together is networkFactor times as high.
	guessBurst    = 10
	guessInterval = 10 * time.Second
	networkFactor = 10
	maxGuesses    = 10_000
)

// loginAttemptKey is the key under which failed logins are counted: a client network and a user. An empty user means all users.
type loginAttemptKey struct {
	network netip.Addr
	user    string
}

// loginLimiter limits how fast passwords can be tried. Each failed login adds a fixed amount of time to its key's debt, and the
// debt shrinks as time passes. While the debt is too high, logins are rejected without checking the password. The zero value
// is ready to use.
type loginLimiter struct {
	mu    sync.Mutex
	until map[loginAttemptKey]time.Time
}

// countAttempt counts a login attempt as failed in advance; see refundAttempt. If the client is over its limit, begin counts nothing
// and returns how long the client must wait.
func (g *loginLimiter) countAttempt(network netip.Addr, user string, now time.Time) (wait time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if wait = g.requiredWait(network, user, now); wait <= 0 {
		g.count(network, user, now)
	}
	return wait
}

// countDistinctAttempt is like countAttempt, but for programs, which send the same credentials on many connections and again after each
// rejection. Identical credentials are counted only once per guessInterval, so that neither a burst of logins nor one program
// with an old password locks the user out. If the login succeeds, the caller must call the returned function. The argument
// credentials must not equal any user name, because both are used as keys in the same map.
func (g *loginLimiter) countDistinctAttempt(network netip.Addr, user, credentials string, now time.Time) (wait time.Duration, succeeded func(now time.Time)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	same := loginAttemptKey{network, credentials}
	if wait = g.requiredWait(network, user, now); wait > 0 || g.debt(same, now) > 0 {
		return wait, func(time.Time) {}
	}
	g.count(network, user, now)
	g.addDebt(same, guessInterval, now)
	return 0, func(now time.Time) {
		g.refundAttempt(network, user, now)
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.until, same)
	}
}

func (g *loginLimiter) requiredWait(network netip.Addr, user string, now time.Time) time.Duration {
	one, all := g.debt(loginAttemptKey{network, user}, now), g.debt(loginAttemptKey{network: network}, now)
	return max(0, one-(guessBurst-1)*guessInterval, all-(guessBurst*networkFactor-1)*guessInterval/networkFactor)
}

func (g *loginLimiter) count(network netip.Addr, user string, now time.Time) {
	if len(g.until) >= maxGuesses {
		g.prune(now)
	}
	g.addDebt(loginAttemptKey{network, user}, guessInterval, now)
	g.addDebt(loginAttemptKey{network: network}, guessInterval/networkFactor, now)
}

// refundAttempt undoes the count made by begin, for a login that did not fail.
func (g *loginLimiter) refundAttempt(network netip.Addr, user string, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.addDebt(loginAttemptKey{network, user}, -guessInterval, now)
	g.addDebt(loginAttemptKey{network: network}, -guessInterval/networkFactor, now)
}

func (g *loginLimiter) debt(key loginAttemptKey, now time.Time) time.Duration {
	return max(0, g.until[key].Sub(now))
}

func (g *loginLimiter) addDebt(key loginAttemptKey, d time.Duration, now time.Time) {
	d += g.debt(key, now)
	if d <= 0 {
		delete(g.until, key)
		return
	}
	if g.until == nil {
		g.until = map[loginAttemptKey]time.Time{}
	}
	g.until[key] = now.Add(d)
}

// prune shrinks the map to 90% of maxGuesses. It removes keys without debt first, then those with the smallest debt.
func (g *loginLimiter) prune(now time.Time) {
	for least := time.Duration(0); len(g.until) > maxGuesses*9/10; least = 2*least + guessInterval/networkFactor {
		for key, until := range g.until {
			if until.Sub(now) <= least {
				delete(g.until, key)
			}
		}
	}
}
