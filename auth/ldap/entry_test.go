package ldap

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

// entryWith takes attributes and their values in turn.
func entryWith(pairs ...string) entry {
	attributes := map[string][]string{}
	for i := 0; i < len(pairs); i += 2 {
		attributes[pairs[i]] = pairs[i+1 : i+2]
	}
	return entry{found: goldap.NewEntry("cn=alice", attributes)}
}

func TestOnlyABindConfirmsAPasswordSoonAfterAReset(t *testing.T) {
	const maxAge = 5 * time.Minute
	reset := time.Now()
	setAt := func(at time.Time) entry {
		return entryWith("userAccountControl", "512", computedFlags, "0", "accountExpires", "0", "pwdLastSet", fmt.Sprint((at.Unix()+11_644_473_600)*10_000_000))
	}
	c := &loginCache{options: &Options{MaxAge: maxAge}, memory: mempool.Fixed(1 << 20), byUser: map[string][]*login{}}
	bind := func(e entry, now time.Time) *login {
		return c.add(credential{user: "alice", digest: digest{1}}, verdict{password: e.passwordState(now)}, netip.Addr{}, now)
	}
	// survives reports whether searches keep a login valid for twice its age.
	survives := func(l *login, now time.Time) bool {
		for range 4 {
			now = now.Add(maxAge / 2)
			for _, due := range c.due(now) {
				c.update(due, verdict{password: setAt(reset).passwordState(now)}, nil, now)
			}
		}
		return c.use(l, now) == nil
	}

	earlier := bind(setAt(reset.Add(-24*time.Hour)), reset)
	bind(setAt(reset), reset.Add(time.Second))
	if survives(earlier, reset) {
		t.Error("a new connection with the old password has saved an earlier one")
	}
	for _, after := range []time.Duration{30 * time.Minute, 59 * time.Minute, 2 * time.Hour} {
		l, want := bind(setAt(reset), reset.Add(after)), after > time.Hour
		if c.expiry(l).IsZero() != want || survives(l, reset.Add(after)) != want {
			t.Errorf("a login %v after the reset: %v", after, l.ended)
		}
	}
}

func TestLockOf389DirectoryServer(t *testing.T) {
	const endless, past, future = "19700101000000Z", "20200101000000Z", "29990101000000Z"
	now := time.Now()
	for _, tt := range []struct {
		attributes []string
		isLocked   bool
	}{
		{[]string{"accountUnlockTime", endless}, true},
		{[]string{"accountUnlockTime", endless, "passwordRetryCount", "3"}, true},
		{[]string{"accountUnlockTime", endless, "passwordRetryCount", "0"}, false},
		{[]string{"accountUnlockTime", future, "passwordRetryCount", "3"}, true},
		{[]string{"accountUnlockTime", past, "passwordRetryCount", "3"}, false},
		{[]string{"passwordRetryCount", "1"}, false},
	} {
		if err := entryWith(tt.attributes...).checkAccount(false, now); (err != nil) != tt.isLocked {
			t.Errorf("%v: %v", tt.attributes, err)
		}
	}
	state := func(count string) passwordState {
		return entryWith("accountUnlockTime", endless, "passwordRetryCount", count, "modifyTimestamp", past).passwordState(now)
	}
	if state("3").confirms(state("0")) || !state("0").confirms(state("0")) {
		t.Error("a session with a password must end at the second lock, and only then")
	}
}
