//go:build peers

package ldap

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/failover"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

const (
	base    = "," + peers.OpenLDAPBase
	testAge = 5 * time.Minute
)

// testDirectory is a Directory with a clock that the test moves.
type testDirectory struct {
	*Directory
	t      *testing.T
	clock  time.Time
	peer   auth.Peer
	isTied bool
}

func startServer(t *testing.T, more ...string) *peers.OpenLDAP {
	t.Parallel()
	return peers.StartOpenLDAP(t, append(more, peers.LDAPUser("alice"), peers.LDAPGroup("ops", "uid=alice"))...)
}

func optionsFor(s *peers.OpenLDAP, changes ...func(*Options)) Options {
	o := Options{URLs: s.URL, Truststore: s.CAFile, BindDN: peers.OpenLDAPService, PasswordFile: s.PasswordFile, BaseDN: peers.OpenLDAPBase,
		UserFilter: "(|(uid={0})(mail={0}))", NameAttribute: "uid", GroupFilter: "(member={0})", MaxAge: testAge, MaxFailedBinds: 3}
	for _, change := range changes {
		change(&o)
	}
	return o
}

func open(t *testing.T, s *peers.OpenLDAP, changes ...func(*Options)) *testDirectory {
	t.Helper()
	inner, err := New(optionsFor(s, changes...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(inner.closeIdleLinks)
	d := &testDirectory{Directory: inner, t: t, clock: time.Now()}
	d.now = func() time.Time { return d.clock }
	return d
}

func (d *testDirectory) advance(by time.Duration) {
	d.clock = d.clock.Add(by)
	d.refresh(d.t.Context())
}

func (d *testDirectory) accepts(user, password string) *auth.Identity {
	d.t.Helper()
	who, err := d.LogIn(d.t.Context(), &d.peer, user, password, d.isTied)
	if err != nil {
		d.t.Fatal(err)
	}
	return who
}

// fails expects a failure whose reason has a text. The reason of a retriable one ends with "retry".
func (d *testDirectory) fails(user, password, want string) {
	d.t.Helper()
	_, err := d.LogIn(d.t.Context(), &d.peer, user, password, d.isTied)
	failure, _ := err.(*auth.Failure)
	text, wantsRetry := strings.CutSuffix(want, "retry")
	if failure == nil || failure.Retriable != wantsRetry || !strings.Contains(err.Error(), strings.TrimSpace(text)) {
		d.t.Errorf("the login of %q gives %v, want %q", user, err, want)
	}
}

func replace(rdn, attribute, value string) string {
	return fmt.Sprintf("dn: %s%s\nchangetype: modify\nreplace: %[3]s\n%[3]s: %s\n\n", rdn, base, attribute, value)
}

func secretFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestPrincipalIsTheSpellingOfTheDirectory(t *testing.T) {
	s := startServer(t, peers.LDAPUser("bob (sales)"), peers.LDAPGroup("sales", "uid=bob (sales)"), peers.LDAPUser("carl"), peers.LDAPUser("dora"),
		replace("uid=dora", "uid", "dora\nuid: carl"))
	d := open(t, s, func(o *Options) { o.URLs = s.StartTLSURL })
	want := auth.Principal{Type: "Account", Name: "alice@EXAMPLE.COM", Groups: "cn=ops" + base}
	for _, name := range []string{"alice", "Alice", "alice@example.com"} {
		if who := d.accepts(name, "alice-secret").Principal; who != want {
			t.Errorf("%s is %#v", name, who)
		}
	}
	if who := d.accepts("bob (sales)", "bob (sales)-secret").Principal; who.Groups != "cn=sales"+base {
		t.Errorf("bob is %#v", who)
	}
	d.fails("alice", "", "empty")
	d.fails("alice", "wrong", "Invalid Credentials")
	d.fails("al*", "alice-secret", "finds 0 entries")
	d.fails("carl", "carl-secret", "finds 2 entries")
	d.fails("carl@example.com", "carl-secret", "have the same uid")
	d.fails("dora", "dora-secret", "2 values of uid")
}

func TestLoginHasAllGroupsOrIsRejected(t *testing.T) {
	s := startServer(t, peers.LDAPGroups(600, "cn=ops"), peers.LDAPGroup("a", "cn=team-599", "cn=b"), peers.LDAPGroup("b", "cn=a"), peers.LDAPUser("bob"))
	open(t, s).fails("alice", "alice-secret", "Size Limit retry")
	s.Restart(peers.OpenLDAPNoSizeLimit)
	d := open(t, s)
	if groups := d.accepts("alice", "alice-secret").Principal.GroupNames(); len(groups) != 603 {
		t.Errorf("alice has %d groups", len(groups))
	}
	d.accepts("bob", "bob-secret")
	for want, change := range map[string]func(*Options){
		"Size Limit":    func(o *Options) { o.BindDN, o.PasswordFile = "uid=bob"+base, secretFile(t, "bob-secret") },
		"tokenGroups":   func(o *Options) { o.GroupFilter = "" },
		"sees no entry": func(o *Options) { o.BaseDN = "uid=alice" + base },
	} {
		open(t, s, change).fails("alice", "alice-secret", want+" retry")
	}
	s.Modify("dn: ou=far" + base + "\nobjectClass: referral\nobjectClass: extensibleObject\nref: ldap://far.invalid/ou=far" + base + "\n")
	open(t, s).fails("alice", "alice-secret", "further groups retry")
}

func TestLoginEndsUnlessConfirmed(t *testing.T) {
	s := startServer(t)
	d := open(t, s)
	password := "alice-secret"
	for _, change := range []string{peers.LDAPGroup("guests", "cn=ops"), replace("cn=ops", "member", "uid=bob"+base),
		replace("uid=alice", "userPassword", "new")} {
		who := d.accepts("alice", password)
		for range 12 { // as long as a session of the console can be idle
			d.advance(testAge / 2)
		}
		if err := who.Validity(); err != nil {
			t.Fatal(err)
		}
		s.Modify(change)
		d.advance(testAge / 2)
		if who.Validity() == nil {
			t.Errorf("the login outlives %s", change)
		}
	}
	if binds := s.Binds("uid=alice"); binds != 3 {
		t.Errorf("three logins have caused %d binds", binds)
	}
	d.fails("alice", password, "Invalid Credentials")

	who := d.accepts("alice", "new")
	s.Kill()
	d.advance(testAge / 2)
	if d.Outage() == nil || d.accepts("alice", "new").Principal != who.Principal {
		t.Error("the outage is not noticed, or has changed a login")
	}
	d.fails("alice", "other", "retry")
	d.clock = d.clock.Add(testAge / 2) // the end of a login does not depend on a refresh
	d.fails("alice", "new", "retry")
	s.Start()
	d.advance(time.Second)
	d.accepts("alice", "new")
	if who.Validity() == nil {
		t.Error("an expired login is valid again")
	}
}

func TestFailedBindsAreLimited(t *testing.T) {
	s := startServer(t, peers.LDAPUser("bob"))
	d := open(t, s)
	who := d.accepts("alice", "alice-secret")
	d.peer.Address = netip.MustParseAddr("10.0.0.1")
	var guesses sync.WaitGroup
	for i := range 20 {
		guesses.Go(func() { d.fails([]string{"alice", "alice@example.com"}[i%2], fmt.Sprint(i), "") })
	}
	guesses.Wait()
	d.fails("alice", "alice-secret", "max.failed.binds")
	if binds := s.Binds("uid=alice"); binds != 1+3 {
		t.Errorf("%d binds", binds)
	}
	d.peer.Address = netip.Addr{}
	d.accepts("alice", "alice-secret")
	d.advance(testAge / 2)
	d.advance(testAge / 2)
	if err := who.Validity(); err != nil {
		t.Errorf("guesses have ended a session: %v", err)
	}

	for range 25 {
		d.fails("bob", "outdated", "")
		d.advance(time.Minute)
	}
	d.accepts("bob", "bob-secret")
	if binds := s.Binds("uid=bob"); binds != 2+1 {
		t.Errorf("%d binds with an outdated password and the right one", binds)
	}
}

func TestServicePasswordChangesWithoutRestartOrLockout(t *testing.T) {
	s := startServer(t, replace("cn=kafka", "userPassword", "new"))
	d := open(t, s)
	for range 10 {
		d.fails("alice", "alice-secret", "barnabas.ldap.bind.dn retry")
		d.advance(time.Second)
	}
	if binds := s.Binds("cn=kafka"); binds != 1 {
		t.Errorf("%d binds", binds)
	}
	os.Rename(secretFile(t, "new"), s.PasswordFile)
	d.advance(time.Second)
	d.accepts("alice", "alice-secret")
}

func TestOnlyAVerifiedServerGetsPasswords(t *testing.T) {
	s, other := startServer(t), peers.StartOpenLDAP(t)
	for _, isStrict := range []bool{false, true} {
		d := open(t, s, func(o *Options) {
			o.URLs, o.IsStrict = other.URL+","+other.StartTLSURL+","+s.URL+","+s.StartTLSURL, isStrict
		})
		d.servers[2].host = "another.example.com"
		d.accepts("alice", "alice-secret")
		if err := d.Check(t.Context()); strings.Count(fmt.Sprint(err), "failed to verify certificate") != 3 || other.Binds("cn=kafka") > 0 {
			t.Errorf("the check gives %v", err)
		}
	}
	syscall.Kill(other.Pid, syscall.SIGSTOP)
	open(t, s, func(o *Options) { o.URLs = other.StartTLSURL + "," + s.URL }).accepts("alice", "alice-secret")
}

// front is another address of a server. It passes connections on, and drops their requests while isSilent is set.
type front struct {
	isSilent atomic.Bool
	accepted atomic.Int32
}

// openUnderOneName returns a directory with one URL, whose name has an address for each of the fronts.
func openUnderOneName(t *testing.T, s *peers.OpenLDAP, fronts []front) *testDirectory {
	target := strings.TrimPrefix(s.URL, "ldaps://")
	_, port, _ := net.SplitHostPort(target)
	var ips []string
	for i := range fronts {
		ips = append(ips, fmt.Sprint("127.0.0.", i+2))
		listener, err := net.Listen("tcp", ips[i]+":"+port)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { listener.Close() })
		go func() {
			for in, err := listener.Accept(); err == nil; in, err = listener.Accept() {
				fronts[i].accepted.Add(1)
				go fronts[i].serve(in, target)
			}
		}()
	}
	d := open(t, s, func(o *Options) { o.URLs = "ldaps://localhost:" + port }) // the certificate has this name, and none of the addresses
	d.rotation = failover.NewRotation(testkit.Hosts{"localhost": ips})
	return d
}

func (f *front) serve(in net.Conn, target string) {
	defer in.Close()
	out, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer out.Close()
	go io.Copy(in, out)
	for buffer := make([]byte, 4096); ; {
		n, err := in.Read(buffer)
		if err != nil {
			return
		}
		if !f.isSilent.Load() {
			out.Write(buffer[:n])
		}
	}
}

func TestLoginPassesSilentAddressesOfOneName(t *testing.T) {
	fronts := make([]front, 3)
	d := openUnderOneName(t, startServer(t, peers.LDAPUser("bob")), fronts)
	fronts[0].isSilent.Store(true)
	d.accepts("alice", "alice-secret")

	// The server that has the idle link hangs too. The next attempt begins after it.
	fronts[1].isSilent.Store(true)
	d.accepts("bob", "bob-secret")
	if n := fronts[0].accepted.Load(); n != 1 {
		t.Errorf("%d connections to the first address", n)
	}
}

func TestWrongServicePasswordGoesToOneAddress(t *testing.T) {
	s := startServer(t, replace("cn=kafka", "userPassword", "new"))
	openUnderOneName(t, s, make([]front, 3)).fails("alice", "alice-secret", "barnabas.ldap.bind.dn retry")
	if binds := s.Binds("cn=kafka"); binds != 1 {
		t.Errorf("%d binds", binds)
	}
}

func TestWrongSettingsAreNamed(t *testing.T) {
	s := startServer(t)
	for i, tt := range []struct {
		key    string
		change func(*Options)
	}{
		{"urls", func(o *Options) { o.URLs = "dc.example.com" }},
		{"urls", func(o *Options) { o.URLs += "/dc=com" }},
		{"truststore.location", func(o *Options) { o.Truststore = o.PasswordFile }},
		{"bind.dn", func(o *Options) { o.BindDN = "cn=other" + base }},
		{"bind.password.file", func(o *Options) { o.PasswordFile = secretFile(t, "\n") }},
		{"base.dn", func(o *Options) { o.BaseDN = "dc=org" }},
		{"user.filter", func(o *Options) { o.UserFilter = "(uid=alice)" }},
		{"user.filter", func(o *Options) { o.UserFilter = "(title={0})" }},
		{"name.attribute", func(o *Options) { o.NameAttribute = "title" }},
		{"group.filter", func(o *Options) { o.GroupFilter = "member={0}" }},
		{"group.filter", func(o *Options) { o.GroupFilter = "(uniqueMember={0})" }},
	} {
		d, err := New(optionsFor(s, tt.change))
		if err == nil {
			err = d.Check(t.Context())
		}
		if !strings.Contains(fmt.Sprint(err), "barnabas.ldap."+tt.key) {
			t.Errorf("case %d, %s: %v", i, tt.key, err)
		}
	}
}
