//go:build long

package security

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/ldap"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

func TestNamesAndStatesOfActiveDirectory(t *testing.T) {
	samba := cluster.StartSamba(t)
	if samba == nil {
		return
	}
	const password, domain = "Secret-password-1", "DC=example,DC=com"
	set := func(dn, attribute, value string) {
		samba.Modify(fmt.Sprintf("dn: %s\nchangetype: modify\nreplace: %s\n%[2]s: %s\n", dn+domain, attribute, value))
	}
	reasons := map[string]string{"disabled": "is disabled", "expired": "has expired", "locked": "is locked",
		"reset": "has to be changed", "changed": "log in again"}
	users := []string{"svc", "jdoe", "disabled", "expired", "locked", "reset", "changed"}
	for _, user := range users {
		samba.Run("", "samba-tool", "user", "create", user, password)
	}
	samba.BackdatePasswords(users...)
	samba.Run("", "samba-tool", "group", "addmembers", "Windows Authorization Access Group", "svc")
	set("CN=jdoe,CN=Users,", "userPrincipalName", "john.doe@mail.example.org")
	set("", "lockoutThreshold", "3")
	file := filepath.Join(t.TempDir(), "password")
	os.WriteFile(file, []byte(password), 0o600)
	d, err := ldap.New(ldap.Options{URLs: "ldaps://localhost", Truststore: samba.Dir + "/ca.pem", BindDN: "svc@example.com", PasswordFile: file, BaseDN: domain,
		UserFilter: "(&(objectClass=user)(|(sAMAccountName={0})(userPrincipalName={0})))", NameAttribute: "sAMAccountName",
		MaxAge: 20 * time.Second, MaxFailedBinds: 3})
	if err != nil {
		t.Fatal(err)
	}
	go d.Run(t.Context())
	logIn := func(user, password string) (*auth.Identity, error) {
		return d.LogIn(t.Context(), &auth.Peer{}, user, password, true)
	}

	jdoe, err := d.Identify(t.Context(), &auth.Peer{}, "JDoe", peers.SambaRealm)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.Identify(t.Context(), &auth.Peer{}, "jdoe", "EU."+peers.SambaRealm); err == nil {
		t.Error("a ticket of another domain gets the account")
	}
	for name, isKnown := range map[string]bool{peers.SambaDomain + `\jdoe`: true, "jdoe@EXAMPLE.COM": true, "john.doe@mail.example.org": true,
		`OTHER\jdoe`: false, "jdoe@other.com": false, "unknown": false} {
		if who, err := logIn(name, password); (err == nil) != isKnown || auth.IsRetriable(err) || (isKnown && who.Principal != jdoe.Principal) {
			t.Errorf("%s is %v: %v", name, who, err)
		}
	}

	sessions := map[string]*auth.Identity{}
	for user := range reasons {
		if sessions[user], err = logIn(user, password); err != nil || !sessions[user].ExpiresAt.IsZero() {
			t.Fatalf("%s is %v: %v", user, sessions[user], err)
		}
	}
	set("CN=disabled,CN=Users,", "userAccountControl", "514")
	set("CN=expired,CN=Users,", "accountExpires", "130000000000000000")
	set("CN=reset,CN=Users,", "pwdLastSet", "0")
	samba.Run("", "samba-tool", "user", "setpassword", "changed", "--newpassword", "Another-password-2")
	for i := range 3 {
		logIn("locked", fmt.Sprint("guess-", i))
	}
	for user, want := range reasons {
		testkit.Eventually(t, "the end of the session of "+user, func() bool { return sessions[user].Validity() != nil })
		if err := sessions[user].Validity(); !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", user, err)
		}
		if _, err := logIn(user, password); err == nil && user != "changed" {
			t.Errorf("%s logs in", user)
		}
	}

	// The domain accepts the previous password for another minute. Its client logs in again, and then only keeps its connection.
	old, err := logIn("changed", password)
	if err != nil || old.ExpiresAt.IsZero() {
		t.Fatalf("the previous password gives %v, %v", old, err)
	}
	testkit.Eventually(t, "the end of the previous password", func() bool {
		search := exec.Command("ldapsearch", "-x", "-H", "ldaps://127.0.0.1", "-D", "changed@example.com", "-w", password, "-b", "", "-s", "base")
		search.Env = append(os.Environ(), samba.Env...)
		return search.Run() != nil
	}, testkit.Within(2*time.Minute), testkit.Every(2*time.Second))
	testkit.Eventually(t, "the end of its session", func() bool { return old.Validity() != nil })
	if _, err := logIn("changed", password); err == nil {
		t.Error("the previous password logs in after its period")
	}

	set("", "lockoutDuration", "-10000000") // one second
	testkit.Eventually(t, "a login after the lock", func() bool {
		_, err := logIn("locked", password)
		return err == nil
	})
}

func TestTicketWithPACPassesTheUserFilterUnlessTheDirectoryIsDown(t *testing.T) {
	samba := cluster.StartSamba(t)
	if samba == nil {
		return
	}
	const password = "Secret-password-1"
	for _, user := range []string{"svc", "ann", "guest1"} {
		samba.Run("", "samba-tool", "user", "create", user, password)
	}
	samba.Modify("dn: CN=svc,CN=Users,DC=example,DC=com\nchangetype: modify\nreplace: servicePrincipalName\nservicePrincipalName: kafka/localhost\n-\n" +
		"replace: msDS-SupportedEncryptionTypes\nmsDS-SupportedEncryptionTypes: 24\n")
	samba.Run("", "samba-tool", "group", "addmembers", "Windows Authorization Access Group", "svc")
	samba.Run("", "samba-tool", "domain", "exportkeytab", samba.Dir+"/keytab", "--principal", "kafka/localhost")
	os.WriteFile(samba.Dir+"/password", []byte(password), 0o600)
	t.Setenv("KRB5_CONFIG", samba.Conf)
	const module = "com.sun.security.auth.module.Krb5LoginModule required "
	for url, admitsAll := range map[string]bool{"ldaps://localhost": false, "ldaps://localhost:1": true} {
		c := cluster.NewForTest(t, cluster.Options{Brokers: 1, Standalone: true,
			Config: map[string]string{"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT", "inter.broker.listener.name": "PLAINTEXT",
				"listener.name.plaintext.gssapi.sasl.jaas.config": module + `isInitiator=false principal="kafka/localhost" keyTab="` + samba.Dir + `/keytab";`,
				"sasl.kerberos.service.name":                      "kafka", "barnabas.kerberos.pac.enable": "true", "barnabas.ldap.lookup.enable": "true",
				"barnabas.ldap.kerberos.realms": peers.SambaRealm, "barnabas.ldap.urls": url, "barnabas.ldap.truststore.location": samba.Dir + "/ca.pem",
				"barnabas.ldap.bind.dn": "svc@example.com", "barnabas.ldap.bind.password.file": samba.Dir + "/password",
				"barnabas.ldap.base.dn": "dc=example,dc=com", "barnabas.ldap.user.filter": "(&(sAMAccountName={0})(!(cn=guest*)))"},
			Configure: func(n *cluster.Node, o *peers.BrokerOptions) error {
				o.Config["advertised.listeners"] = fmt.Sprint("PLAINTEXT://localhost:", n.Port)
				return nil
			}})
		if err := c.StartAll(); err != nil {
			t.Fatal(err)
		}
		for user, want := range map[string]bool{"ann": true, "guest1": admitsAll} {
			samba.Run(password+"\n", "kinit", user)
			list := exec.Command(c.Program, "topic", "list", "-b", fmt.Sprint("localhost:", c.Nodes()[0].Port), "-X", "security.protocol=SASL_PLAINTEXT",
				"-X", "sasl.kerberos.service.name=kafka", "-X", "sasl.jaas.config="+module+"useTicketCache=true;")
			list.Env = append(os.Environ(), samba.Env...)
			if out, err := list.CombinedOutput(); (err == nil) != want {
				t.Errorf("%s with %s: %v\n%s", user, url, err, out)
			}
		}
	}
}
