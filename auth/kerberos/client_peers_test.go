//go:build peers

package kerberos

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/keytab"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/kerberostest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func TestClientLogsInWithKeyTableOrTicketCache(t *testing.T) {
	kdc := kerberostest.StartKDC(t)
	const service = "kafka/localhost@" + kerberostest.Realm
	table := kdc.AddService(service)
	rules, err := ParseRules(kerberostest.Realm, nil)
	if err != nil {
		t.Fatal(err)
	}
	m, err := New(Options{Principal: service, Keytab: table, Rules: rules})
	if err != nil {
		t.Fatal(err)
	}
	kdc.AddUser("alice", "sesame")
	kdc.Kinit("alice", "sesame")
	robot := filepath.Join(t.TempDir(), "robot.keytab")
	if err := os.WriteFile(robot, kdc.AddService("robot"), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, o := range map[string]ClientOptions{
		"alice": {TicketCache: "FILE:" + filepath.Join(kdc.Dir, "cc")},
		"robot": {Keytab: robot, Principal: "robot"},
	} {
		o.Krb5Conf, o.ServiceName = kdc.Conf(), "kafka"
		c, err := NewClient(o)
		if err != nil {
			t.Fatal(err)
		}
		s, token, err := c.Authenticate(t.Context(), "localhost")
		if err != nil {
			t.Fatal(err)
		}
		x := m.Start(auth.Peer{})
		for range 5 {
			step, err := x.Step(token)
			if err != nil {
				t.Fatalf("%s: %v", want, err)
			}
			if step.Done != nil {
				if step.Done.Principal != auth.User(want) {
					t.Errorf("%v, want %s", step.Done.Principal, want)
				}
				break
			}
			if _, token, err = s.Challenge(step.Token); err != nil {
				t.Fatalf("%s: %v", want, err)
			}
		}
		if done, _, err := s.Challenge(nil); !done || err != nil {
			t.Errorf("%s: %v, %v at the end", want, done, err)
		}
	}
	if _, err := NewClient(ClientOptions{Krb5Conf: kdc.Conf(), ServiceName: "kafka", Keytab: robot, Principal: "bob"}); err == nil {
		t.Error("a principal without a key is taken")
	}
}

// site has a KDC, the client robot and the service kafka/localhost.
type site struct {
	*testing.T
	kdc     *kerberostest.KDC
	client  *Client
	service *Mechanism
}

func newSite(t *testing.T, robotOption string, libDefaults ...string) *site {
	t.Parallel()
	s := &site{T: t, kdc: kerberostest.StartKDC(t, libDefaults...)}
	s.kdc.AddService("robot", robotOption)
	rules, err := ParseRules(kerberostest.Realm, nil)
	s.must(err)
	s.service, err = New(Options{Principal: "kafka/localhost@" + kerberostest.Realm, Keytab: s.kdc.AddService("kafka/localhost"), Rules: rules})
	s.must(err)
	s.client, err = NewClient(ClientOptions{Krb5Conf: s.kdc.Conf(), ServiceName: "kafka", Keytab: s.kdc.KeytabPath("robot"), Principal: "robot"})
	s.must(err)
	return s
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) logIn() error {
	session, token, err := s.client.Authenticate(s.Context(), "localhost:9092")
	if err != nil {
		return err
	}
	step, err := s.service.Start(auth.Peer{}).Step(token)
	if err != nil {
		return err
	}
	_, _, err = session.Challenge(step.Token)
	return err
}

// replaceKeys returns a key table that has only new keys.
func (s *site) replaceKeys(principal string) []byte {
	path := filepath.Join(s.TempDir(), "keytab")
	s.kdc.Run("kadmin.local", "ktadd", "-k", path, principal)
	data, err := os.ReadFile(path)
	s.must(err)
	return data
}

// editConf replaces a text in krb5.conf.
func (s *site) editConf(old, replacement string) {
	conf, err := os.ReadFile(s.kdc.Conf())
	s.must(err)
	s.must(os.WriteFile(s.kdc.Conf(), []byte(strings.Replace(string(conf), old, replacement, 1)), 0o600))
}

func TestTicketThatExpiredDuringAnOutageIsReplaced(t *testing.T) {
	s := newSite(t, "+requires_preauth", "ticket_lifetime = 4s", "renew_lifetime = 7d", "clockskew = 3")
	testkit.Eventually(t, "a login", s.logIn)
	s.kdc.Stop()
	time.Sleep(8 * time.Second)
	if err := s.logIn(); !errors.Is(err, ErrNoKDC) {
		t.Fatalf("without a KDC: %v", err)
	}
	s.kdc.Start()
	testkit.Eventually(t, "a login", s.logIn)
}

func TestValidTicketOutlastsAFailedLoginDuringAnOutage(t *testing.T) {
	s := newSite(t, "")
	_, _, err := s.client.Authenticate(t.Context(), "localhost") // the server does not respond
	s.must(err)
	s.kdc.Stop()
	time.Sleep(acceptanceTime)
	s.must(s.logIn())
}

func TestLoginSurvivesChangesOfAllKeys(t *testing.T) {
	s := newSite(t, "+requires_preauth")
	s.must(s.logIn())
	s.must(s.service.SetKeytab(s.replaceKeys("kafka/localhost")))
	testkit.Eventually(t, "a login with a new key of the service", s.logIn)

	own := s.replaceKeys("robot")
	s.must(s.service.SetKeytab(s.replaceKeys("kafka/localhost")))
	testkit.Eventually(t, "a login before the client has its new keytab", s.logIn)

	s.must(os.WriteFile(s.client.options.Keytab, own, 0o600))
	s.replaceKeys("krbtgt/" + kerberostest.Realm)
	s.kdc.AddService("kafka/other")
	_, _, err := s.client.Authenticate(t.Context(), "other")
	s.must(err)
}

func TestLoginsShareTheirRequestsAndBackOff(t *testing.T) {
	s := newSite(t, "+requires_preauth")
	own, began := s.replaceKeys("robot"), time.Now()
	var wg sync.WaitGroup
	for i := range 200 {
		wg.Go(func() {
			if _, _, err := s.client.Authenticate(t.Context(), fmt.Sprint("host-", i%20)); !errors.Is(err, ErrKeyRejected) {
				t.Errorf("with an old keytab: %v", err)
			}
		})
	}
	wg.Wait()
	if n := s.kdc.Count("PREAUTH_FAILED"); n < 1 || n > 1+int(time.Since(began)/rejectedKeyBackoff.First) {
		t.Errorf("the KDC has seen %d wrong keys", n)
	}
	s.must(os.WriteFile(s.client.options.Keytab, own, 0o600))
	for range 20 {
		s.must(s.logIn())
	}
	if n := s.kdc.Count("TGS_REQ"); n != 1 {
		t.Errorf("%d tickets were requested", n)
	}
}

// The keytab has the right keys under a wrong version, and a key that the KDC does not have yet.
func TestLoginIgnoresKeyVersions(t *testing.T) {
	for _, option := range []string{"+requires_preauth", "-requires_preauth"} {
		t.Run(option, func(t *testing.T) {
			s := newSite(t, option)
			table, err := keytab.Load(s.client.options.Keytab)
			s.must(err)
			for i := range table.Entries {
				table.Entries[i].KVNO, table.Entries[i].KVNO8 = 7, 7
			}
			s.must(table.AddEntry("robot", kerberostest.Realm, "the next password", time.Now(), 8, 18))
			data, _ := table.Marshal()
			s.must(os.WriteFile(s.client.options.Keytab, data, 0o600))
			s.must(s.logIn())
		})
	}
}

func TestLoginPassesASilentKDCAndAClosedUDPPort(t *testing.T) {
	s := newSite(t, "", "udp_preference_limit = 4000")
	s.kdc.Restart(`kdc_listen = ""`)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	s.must(err)
	defer silent.Close()
	s.editConf("  kdc = ", fmt.Sprintf("  kdc = %s\n  kdc = ", silent.Addr()))
	s.must(s.logIn())
}

func TestLoginPassesASilentAddressOfTheKDC(t *testing.T) {
	s := newSite(t, "", "udp_preference_limit = 1")
	_, port, _ := net.SplitHostPort(s.client.account.settings.Realms[0].KDC[0])
	silent, err := net.Listen("tcp", "127.0.0.2:"+port)
	s.must(err)
	defer silent.Close()
	s.editConf("kdc = 127.0.0.1", "kdc = kdc.test")
	s.client.rotations = newKDCRotations(testkit.Hosts{"kdc.test": {"127.0.0.2", "127.0.0.1"}})
	s.must(s.logIn())

	// The login has made two requests, and only the first has gone to the silent address.
	silent.(*net.TCPListener).SetDeadline(time.Now().Add(time.Second))
	connections := 0
	for c, err := silent.Accept(); err == nil; c, err = silent.Accept() {
		c.Close()
		connections++
	}
	if connections != 1 {
		t.Errorf("%d connections to the silent address", connections)
	}
}

func TestTicketForAServiceOfATrustingRealm(t *testing.T) {
	s := newSite(t, "")
	const trust = "krbtgt/OTHER@" + kerberostest.Realm
	s.editConf("[domain_realm]", fmt.Sprintf(" OTHER = {\n kdc = %s\n kdc_listen = %[1]s\n kdc_tcp_listen = %[1]s\n database_name = %s/db\n"+
		" key_stash_file = %[2]s/stash\n }\n[domain_realm]\n far = OTHER", peers.HoldAddress(t), t.TempDir()))
	s.kdc.AddUser(trust, "shared")
	s.kdc.Run("kdb5_util", "create", "-s", "-r", "OTHER", "-P", "master")
	s.kdc.Run("kadmin.local", "-r", "OTHER", "addprinc", "-pw", "shared", trust)
	s.kdc.Run("kadmin.local", "-r", "OTHER", "addprinc", "-randkey", "kafka/far@OTHER")
	other := exec.CommandContext(t.Context(), "krb5kdc", "-n", "-r", "OTHER")
	other.Env = s.kdc.Env()
	s.must(other.Start())
	t.Cleanup(func() { other.Wait() })
	testkit.Eventually(t, "a ticket", func() error {
		_, _, err := s.client.Authenticate(t.Context(), "far")
		return err
	})
}

func TestTicketOverSeveralTrusts(t *testing.T) {
	s := newSite(t, "")
	// Each realm trusts the one before it. The last one is outside the hierarchy, and [domain_realm] has none of the hosts.
	realms := []string{kerberostest.Realm, "A." + kerberostest.Realm, "B.A." + kerberostest.Realm, "FAR.TEST"}
	for i, realm := range realms[1:] {
		s.editConf("[domain_realm]", fmt.Sprintf(" %s = {\n kdc = %s\n kdc_listen = %[2]s\n kdc_tcp_listen = %[2]s\n database_name = %s/db\n"+
			" key_stash_file = %[3]s/stash\n }\n[domain_realm]", realm, peers.HoldAddress(t), t.TempDir()))
		s.kdc.Run("kdb5_util", "create", "-s", "-r", realm, "-P", "master")
		for _, side := range []string{realms[i], realm} {
			s.kdc.Run("kadmin.local", "-r", side, "addprinc", "-pw", "shared", "krbtgt/"+realm+"@"+realms[i])
		}
		s.kdc.Run("kadmin.local", "-r", realm, "addprinc", "-randkey", "kafka/host."+strings.ToLower(realm)+"@"+realm)
	}
	s.editConf("[domain_realm]", fmt.Sprintf("[capaths]\n %s = {\n FAR.TEST = %s\n FAR.TEST = %s\n }\n[domain_realm]", realms[0], realms[1], realms[2]))
	for _, realm := range realms[1:] { // after the last edit, so that no KDC reads a half-written file
		kdc := exec.CommandContext(t.Context(), "krb5kdc", "-n", "-r", realm)
		kdc.Env = s.kdc.Env()
		s.must(kdc.Start())
		t.Cleanup(func() { kdc.Wait() })
		testkit.Eventually(t, "a ticket in "+realm, func() error {
			_, _, err := s.client.Authenticate(t.Context(), "host."+strings.ToLower(realm))
			return err
		})
	}
}
