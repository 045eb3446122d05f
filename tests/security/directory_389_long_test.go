//go:build long

package security

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/ldap"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/internal/netns"
)

// start389 runs the server on its defaults, without systemd. Its setup writes to the system's folders, so it gets copies of them.
const start389 = `
printf '%s\n' [general] 'full_machine_name = localhost' 'selinux = False' 'systemd = False' 'strict_host_checking = False' \
	'start = False' [slapd] 'root_password = root-secret-1' 'user = root' 'group = root' \
	[backend-userroot] 'suffix = dc=example,dc=com' 'create_suffix_entry = True' > ds.inf
cp -a /etc/dirsrv etc
mount --bind etc /etc/dirsrv
sed 's/^with_systemd.*/with_systemd = 0/' /usr/share/dirsrv/inf/defaults.inf > defaults.inf
mount --bind defaults.inf /usr/share/dirsrv/inf/defaults.inf
for d in /var/lib/dirsrv /var/log/dirsrv /run /dev/shm /etc/tmpfiles.d; do [ ! -d $d ] || mount -t tmpfs none $d; done
mkdir -p /run/lock /run/dirsrv
dscreate from-file ds.inf > setup.log 2>&1 || { cat setup.log; exit 1; }
printf kafka-secret > password
ns-slapd -D /etc/dirsrv/slapd-localhost -d 0 > server.log 2>&1 &
until ldapwhoami -x -H ldap://127.0.0.1 > /dev/null 2>&1; do kill -0 $! || { cat server.log; exit 1; }; sleep 0.5; done
`

func TestLockWithoutAnEndAt389DirectoryServer(t *testing.T) {
	if !netns.IsInside() {
		if os.Geteuid() != 0 {
			t.Skip("SKIPPED, NOT TESTED: 389 Directory Server needs root")
		}
		if err := tools.Install(t.Output(), "dscreate", "ldapmodify"); err != nil {
			t.Fatal(err)
		}
		if err := netns.RerunTest(t, netns.Options{OwnMounts: true}); err != nil { // the server ends with the namespace
			t.Fatal(err)
		}
		return
	}
	if err := netns.BringUpLoopback(); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	shell := func(script, input string) {
		t.Helper()
		cmd := exec.Command("bash", "-ec", script)
		cmd.Dir, cmd.Stdin = dir, strings.NewReader(input)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	modify := func(ldif string) {
		t.Helper()
		shell("ldapmodify -a -x -H ldap://127.0.0.1 -D 'cn=Directory Manager' -w root-secret-1", ldif)
	}
	set := func(dn, attribute, value string) string {
		return fmt.Sprintf("dn: %s\nchangetype: modify\nreplace: %s\n%[2]s: %s\n\n", dn, attribute, value)
	}
	const base, alice = "dc=example,dc=com", "uid=alice,dc=example,dc=com"
	const person = "dn: uid=%[1]s," + base + "\nobjectClass: inetOrgPerson\ncn: %[1]s\nsn: %[1]s\nuserPassword: %[1]s-secret\n\n"
	shell(start389, "")
	modify(fmt.Sprintf(person, "kafka") + fmt.Sprintf(person, "alice") + "dn: cn=ops," + base + "\nobjectClass: groupOfNames\nmember: " + alice + "\n\n" +
		set(base, "aci", `(targetattr="objectClass||uid||member||accountUnlockTime||passwordRetryCount||modifyTimestamp")`+
			`(version 3.0; acl "brokers"; allow (read,search) userdn="ldap:///uid=kafka,`+base+`";)`) +
		set("cn=config", "passwordLockout", "on") + set("cn=config", "passwordUnlock", "off"))
	d, err := ldap.New(ldap.Options{URLs: "ldaps://localhost", Truststore: "/etc/dirsrv/ssca/ca.crt", BindDN: "uid=kafka," + base,
		PasswordFile: dir + "/password", BaseDN: base, UserFilter: "(uid={0})", NameAttribute: "uid", GroupFilter: "(member={0})",
		MaxAge: 10 * time.Second, MaxFailedBinds: 3})
	if err != nil {
		t.Fatal(err)
	}
	go d.Run(t.Context())
	byTicket := func() (*auth.Identity, error) { return d.Identify(t.Context(), &auth.Peer{}, "alice", "EXAMPLE.COM") }
	byPassword := func() (*auth.Identity, error) {
		return d.LogIn(t.Context(), &auth.Peer{}, "alice", "alice-secret", true)
	}

	for _, unlock := range []string{set(alice, "passwordRetryCount", "0"), set(alice, "userPassword", "alice-secret"), ""} {
		var sessions []*auth.Identity
		for _, logIn := range []func() (*auth.Identity, error){byTicket, byPassword} {
			testkit.Eventually(t, "a login", func() error {
				who, err := logIn()
				if err == nil {
					sessions = append(sessions, who)
				}
				return err
			})
		}
		if unlock == "" {
			break
		}
		shell("for i in 1 2 3; do ! ldapwhoami -x -H ldap://127.0.0.1 -D "+alice+" -w wrong; done; true", "")
		testkit.Eventually(t, "the end of both sessions", func() bool { return sessions[0].Validity() != nil && sessions[1].Validity() != nil })
		if _, err := byTicket(); !strings.Contains(fmt.Sprint(err), "is locked") {
			t.Errorf("a ticket of the locked account: %v", err)
		}
		modify(unlock)
	}
}
