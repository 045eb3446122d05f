package httpapi

import (
	"net/netip"
	"sync"
	"time"
)

const (
	// A network may have guessBurst wrong logins for one user at once, and another one every guessInterval. For all users
	// together it may have networkFactor times as many.
	guessBurst    = 10
	guessInterval = 10 * time.Second
	networkFactor = 10
	maxGuesses    = 10_000
)

// guess is whose logins are counted together: those of a network for one user, or for all users if user is empty.
type guess struct {
	network netip.Addr
	user    string
}

// guesses limits how fast passwords can be tried. Each wrong login moves the time until which its key is in debt; a key
// that is too far in debt is refused without a look at the password. The zero value is ready.
type guesses struct {
	mu    sync.Mutex
	until map[guess]time.Time
}

// begin counts a login that may turn out wrong. It returns how long the client has to wait if it must not be tried now.
func (g *guesses) begin(network netip.Addr, user string, now time.Time) (wait time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if wait = g.wait(network, user, now); wait <= 0 {
		g.count(network, user, now)
	}
	return wait
}

// beginOnce is begin for programs, which send the same credentials on many connections and after each refusal. The same
// credentials count once in a guessInterval, so that neither a burst of logins nor one program with an old password locks
// the user out. If the login is right, the caller calls succeeded. credentials differs from every user.
func (g *guesses) beginOnce(network netip.Addr, user, credentials string, now time.Time) (wait time.Duration, succeeded func(now time.Time)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	same := guess{network, credentials}
	if wait = g.wait(network, user, now); wait > 0 || g.debt(same, now) > 0 {
		return wait, func(time.Time) {}
	}
	g.count(network, user, now)
	g.add(same, guessInterval, now)
	return 0, func(now time.Time) {
		g.succeeded(network, user, now)
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.until, same)
	}
}

func (g *guesses) wait(network netip.Addr, user string, now time.Time) time.Duration {
	one, all := g.debt(guess{network, user}, now), g.debt(guess{network: network}, now)
	return max(0, one-(guessBurst-1)*guessInterval, all-(guessBurst*networkFactor-1)*guessInterval/networkFactor)
}

func (g *guesses) count(network netip.Addr, user string, now time.Time) {
	if len(g.until) >= maxGuesses {
		g.prune(now)
	}
	g.add(guess{network, user}, guessInterval, now)
	g.add(guess{network: network}, guessInterval/networkFactor, now)
}

// succeeded takes back what begin has counted.
func (g *guesses) succeeded(network netip.Addr, user string, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.add(guess{network, user}, -guessInterval, now)
	g.add(guess{network: network}, -guessInterval/networkFactor, now)
}

func (g *guesses) debt(key guess, now time.Time) time.Duration { return max(0, g.until[key].Sub(now)) }

func (g *guesses) add(key guess, d time.Duration, now time.Time) {
	if d += g.debt(key, now); d <= 0 {
		delete(g.until, key)
		return
	}
	if g.until == nil {
		g.until = map[guess]time.Time{}
	}
	g.until[key] = now.Add(d)
}

// prune makes room: it removes the keys without a debt, and if all have one, those with the least.
func (g *guesses) prune(now time.Time) {
	for least := time.Duration(0); len(g.until) > maxGuesses*9/10; least = 2*least + guessInterval/networkFactor {
		for key, until := range g.until {
			if until.Sub(now) <= least {
				delete(g.until, key)
			}
		}
	}
}
