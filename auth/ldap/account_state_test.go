//go:build peers

package ldap

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

const policyOverlay = "overlay ppolicy\nppolicy_default cn=policy" + base

// startWithPolicy starts a server that locks an account for an hour after three failed binds. Only bob has a pwdChangedTime.
func startWithPolicy(t *testing.T) *peers.OpenLDAP {
	s := startServer(t, peers.LDAPUser("bob"))
	s.Restart(policyOverlay)
	s.Modify("dn: cn=policy" + base + "\nobjectClass: device\nobjectClass: pwdPolicy\npwdAttribute: userPassword\n" +
		"pwdLockout: TRUE\npwdMaxFailure: 3\npwdLockoutDuration: 3600\n\n" + replace("uid=bob", "userPassword", "bob-secret"))
	return s
}

func (d *testDirectory) identify(name, realm string) (*auth.Identity, error) {
	return d.Identify(d.t.Context(), &d.peer, name, realm)
}

func lockedSince(rdn string, age time.Duration) string {
	return replace(rdn, lockedTime, time.Now().Add(-age).UTC().Format("20060102150405Z"))
}

func TestSearchEndsSessionsWithoutABind(t *testing.T) {
	s := startWithPolicy(t)
	d := open(t, s)
	for i, tt := range []struct {
		attribute, value string
		endsTickets      bool
	}{
		{"userPassword", "new", false},
		{"pwdReset", "TRUE", false},
		{"shadowExpire", "1", true},
		{"pwdEndTime", "20200101000000Z", true},
		{lockedTime, "000001010000Z", true},
	} {
		user := fmt.Sprint("user", i)
		s.Modify(strings.Replace(peers.LDAPUser(user), "\ncn:", "\nobjectClass: shadowAccount\nshadowExpire: -1\ncn:", 1))
		byPassword := d.accepts(user, user+"-secret")
		byTicket, err := d.identify(user, "EXAMPLE.COM")
		if err != nil {
			t.Fatal(err)
		}
		s.Modify(replace("uid="+user, tt.attribute, tt.value))
		d.advance(testAge / 2)
		if byPassword.Validity() == nil || (byTicket.Validity() != nil) != tt.endsTickets || s.Binds("uid="+user) != 1 {
			t.Errorf("%s: the password gives %v, and the ticket %v, after %d binds", tt.attribute, byPassword.Validity(), byTicket.Validity(), s.Binds("uid="+user))
		}
		d.fails(user, user+"-secret", "")
	}
}

// The audit log has to name a failed login as it names a successful one, or a search for the account would miss it.
func TestFailedLoginNamesItsAccount(t *testing.T) {
	s := startWithPolicy(t)
	s.Modify(lockedSince("uid=bob", time.Minute))
	d := open(t, s)
	for user, want := range map[string]string{"ALICE": "Account:alice@EXAMPLE.COM", "bob": "Account:bob@EXAMPLE.COM", "nobody": "User:nobody"} {
		for range 2 { // the second rejection comes from the cache
			_, err := d.LogIn(t.Context(), &d.peer, user, "guess", false)
			got, exists := auth.TriedUser(&auth.Failure{Reason: errors.Join(errors.New("no SCRAM user"), err), Tried: user})
			if got != want || exists != (user != "nobody") || strings.Contains(err.Error(), user) != exists {
				t.Errorf("the login of %s is recorded for %s: %v", user, got, err)
			}
		}
	}
}

func TestSessionOutlastsGuessesButNotItsPassword(t *testing.T) {
	s := startWithPolicy(t)
	d := open(t, s)
	var who *auth.Identity
	for _, user := range []string{"alice", "bob"} {
		who = d.accepts(user, user+"-secret")
		_, err := d.LogIn(t.Context(), &d.peer, user, "guess", false)
		if failure, ok := errors.AsType[*auth.Failure](err); !ok || failure.User != who.Principal.WithoutGroups() {
			t.Errorf("the failure does not name the account: %#v", err)
		}
		d.advance(testAge / 2)
		d.advance(testAge / 2)
		if err := who.Validity(); err != nil || !who.ExpiresAt.IsZero() {
			t.Errorf("%s: %v, until %v", user, err, who.ExpiresAt)
		}
	}
	s.Modify(replace("cn=policy", "pwdMaxAge", "60"))
	d.advance(testAge / 2)
	if who.Validity() == nil {
		t.Error("a session outlasts pwdMaxAge")
	}
}

func TestClientLogsInAgainIfASearchCannotTell(t *testing.T) {
	s := startWithPolicy(t)
	s.Restart("access to attrs=entryCSN,modifyTimestamp,"+lockedTime+" by * none", policyOverlay)
	d := open(t, s)
	for _, user := range []string{"alice", "bob"} {
		who := d.accepts(user, user+"-secret")
		if !who.ExpiresAt.Equal(d.clock.Add(testAge)) {
			t.Errorf("the session of %s lasts until %v", user, who.ExpiresAt)
		}
		d.advance(testAge / 2)
		d.accepts(user, user+"-secret")
		d.advance(testAge / 2)
		if err := who.Validity(); err != nil {
			t.Errorf("the second login of %s has not confirmed the first: %v", user, err)
		}
		d.advance(testAge / 2)
		if binds := s.Binds("uid=" + user); who.Validity() == nil || binds != 2 {
			t.Errorf("%s: %v after %d binds", user, who.Validity(), binds)
		}
	}
}

func TestOnlyTheRightPasswordIsSentAfterALock(t *testing.T) {
	s := startWithPolicy(t)
	d := open(t, s)
	guess := func() {
		for i := range 3 {
			d.fails("alice", fmt.Sprint("guess-", i), "")
		}
	}
	guess()
	for range 5 {
		d.fails("alice", "alice-secret", "Invalid Credentials")
		d.advance(uncheckedAge)
	}
	if _, err := d.identify("alice", ""); !strings.Contains(fmt.Sprint(err), "locked") {
		t.Errorf("a certificate during the lock: %v", err)
	}
	s.Modify(lockedSince("uid=alice", 2*time.Hour))
	d.advance(uncheckedAge)
	if _, err := d.identify("alice", ""); err != nil {
		t.Errorf("a certificate after the lock: %v", err)
	}
	guess()
	d.accepts("alice", "alice-secret")
	if binds := s.Binds("uid=alice"); binds != 3+5+1 {
		t.Errorf("%d binds", binds)
	}

	s.Modify(lockedSince("uid=bob", 2*time.Hour))
	for range 5 {
		d.fails("bob", "outdated", "")
		d.advance(uncheckedAge)
	}
	if binds := s.Binds("uid=bob"); binds != 1 {
		t.Errorf("%d binds with a wrong password after a lock", binds)
	}
}

func TestRejectedPasswordWorksOnceItIsSet(t *testing.T) {
	s := startServer(t)
	d := open(t, s)
	d.fails("alice", "next", "Invalid Credentials")
	s.Modify(replace("uid=alice", "userPassword", "next"))
	d.advance(rejectionAge)
	d.accepts("alice", "next")
}

func TestFaultOfTheDirectoryIsNoWrongPassword(t *testing.T) {
	s := startServer(t)
	d := open(t, s)
	who := d.accepts("alice", "alice-secret")
	s.Modify("dn: ou=far" + base + "\nobjectClass: referral\nobjectClass: extensibleObject\nref: ldap://far.invalid/ou=far" + base + "\n")
	d.advance(testAge / 2)
	if err := who.Validity(); err != nil || !strings.Contains(fmt.Sprint(d.Problem()), "referral") {
		t.Errorf("the session gives %v, and the directory %v", err, d.Problem())
	}
	d.advance(testAge / 2)
	d.fails("far-user", "secret", "referral retry")
	d.fails("alice", "alice-secret", "referral retry")

	s.Restart("access to attrs=uid by * none", "access to filter=(objectClass=referral) by * none")
	d.advance(rejectionAge)
	d.fails("alice", "alice-secret", "sees no entry retry")
	s.Restart("access to filter=(objectClass=referral) by * none")
	d.advance(rejectionAge)
	d.accepts("alice", "alice-secret")
	if err := d.Problem(); err != nil {
		t.Error(err)
	}
}

func TestEachLoginHasTheSameGroups(t *testing.T) {
	const posix = "\nobjectClass: posixAccount\nuidNumber: 1\ngidNumber: 500\nhomeDirectory: /\ncn:"
	s := startServer(t, strings.Replace(peers.LDAPUser("bob"), "\ncn:", posix, 1), "dn: cn=primary"+base+"\nobjectClass: posixGroup\ngidNumber: 500\n\n",
		peers.LDAPGroup("outer", "cn=primary"))
	d := open(t, s, func(o *Options) { o.UserFilter = "(&(objectClass=posixAccount)(uid={0}))" })
	if groups := d.accepts("bob", "bob-secret").Principal.Groups; groups != "" {
		t.Errorf("without the opt-in, bob has %q", groups)
	}
	d.isTied = true
	want := d.accepts("bob", "bob-secret").Principal
	if !slices.Equal(want.GroupNames(), []string{"cn=outer" + base, "cn=primary" + base}) {
		t.Errorf("bob has %q", want.Groups)
	}
	d.accepts("bob@EXAMPLE.COM", "bob-secret")
	for name, realm := range map[string]string{"bob": "KRB.EXAMPLE.COM", "Bob": "", "bob@example.com": "", "CN=bob,O=Other": "", "UID=bob,CN=alice": "",
		"UID=bob,DC=example,DC=com": ""} {
		if who, err := d.identify(name, realm); err != nil || who.Principal != want {
			t.Errorf("%s is %v: %v", name, who, err)
		}
	}
	for name, realm := range map[string]string{"alice": "EXAMPLE.COM", "CN=bob": "EXAMPLE.COM", "b*": "", "bob@other.com": "", "CN=bob,CN=alice": "",
		"uid=alice" + base: "", "uid=gone" + base: "", "": ""} {
		if who, err := d.identify(name, realm); err == nil || auth.IsRetriable(err) {
			t.Errorf("%s is %v: %v", name, who, err)
		}
	}
	d.fails("Bob", "", "empty") // the cache has a login of this name without a password
}

func TestLockForInactivityEndsSessions(t *testing.T) {
	s := startWithPolicy(t)
	s.Restart("lastbind on", policyOverlay)
	s.Modify(replace("cn=policy", "pwdMaxIdle", "200"))
	d := open(t, s)
	byPassword := d.accepts("bob", "bob-secret")
	byTicket, err := d.identify("bob", "EXAMPLE.COM")
	if err != nil {
		t.Fatal(err)
	}
	for _, isIdle := range []bool{false, true} {
		d.advance(testAge / 2)
		if (byPassword.Validity() != nil) != isIdle || (byTicket.Validity() != nil) != isIdle {
			t.Errorf("idle %v: the password gives %v, and the ticket %v", isIdle, byPassword.Validity(), byTicket.Validity())
		}
	}
}
