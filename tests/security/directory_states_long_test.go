//go:build long

package security

import (
	"fmt"
	"os"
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
	reasons := map[string]string{"disabled": "is disabled", "expired": "has expired", "locked": "is locked", "reset": "has to be changed", "changed": "log in again"}
	for _, user := range []string{"svc", "jdoe", "disabled", "expired", "locked", "reset", "changed"} {
		samba.Run("", "samba-tool", "user", "create", user, password)
	}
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
		if _, err := logIn(user, password); err == nil {
			t.Errorf("%s logs in", user)
		}
	}
	set("", "lockoutDuration", "-10000000") // one second
	testkit.Eventually(t, "a login after the lock", func() bool {
		_, err := logIn("locked", password)
		return err == nil
	})
}
