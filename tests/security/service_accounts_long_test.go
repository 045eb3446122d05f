//go:build long

package security

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// A new service account of Active Directory is set up step by step. Each error names the next step. The keytab comes from ktutil,
// with another version number than the directory has, and the user's name has a space.
func TestServiceAccountOfActiveDirectory(t *testing.T) {
	tools.Need(t, "kcat", tools.GSSAPIModule)
	samba := cluster.StartSamba(t)
	if samba == nil {
		return
	}
	const service, password = "kafka/localhost@" + peers.SambaRealm, "Secret-password-1"
	keytab := filepath.Join(t.TempDir(), "keytab")
	addKey := func(salt string) {
		samba.Run(fmt.Sprintf("addent -password -p %s -k 40 -e aes256-cts -s %s\n%s\nwkt %s\n", service, peers.SambaRealm+salt, password, keytab), "ktutil")
	}
	set := func(attribute, value string) {
		samba.Modify(fmt.Sprintf("dn: CN=svc,CN=Users,DC=example,DC=com\nchangetype: modify\nreplace: %s\n%[1]s: %s\n", attribute, value))
	}
	samba.Run("", "samba-tool", "user", "create", "svc", password)
	samba.Run("", "samba-tool", "user", "create", "Ann Lee", password)
	set("servicePrincipalName", "kafka/localhost")
	addKey("svc")

	const jaasKey = "listener.name.plaintext.gssapi.sasl.jaas.config"
	module := fmt.Sprintf("com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true keyTab=%q principal=%q", keytab, service)
	t.Setenv("KRB5_CONFIG", samba.Conf)
	c := cluster.NewForTest(t, cluster.Options{Brokers: 1, Standalone: true,
		Config: map[string]string{"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT", "inter.broker.listener.name": "PLAINTEXT",
			"sasl.kerberos.service.name": "kafka", jaasKey: module + " isInitiator=false;",
			"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:Ann Lee;User:kafka"},
		Configure: func(n *cluster.Node, o *peers.BrokerOptions) error {
			o.Config["advertised.listeners"] = fmt.Sprint("PLAINTEXT://localhost:", n.Port)
			return nil
		}})
	if err := c.StartAll(); err != nil {
		t.Fatal(err)
	}
	broker := c.Nodes()[0]
	expect := func(want string, command ...string) {
		t.Helper()
		cmd := exec.Command(command[0], command[1:]...)
		cmd.Env = append(os.Environ(), samba.Env...)
		if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
			t.Errorf("%q does not print %q:\n%s", command, want, out)
		}
	}
	client := []string{"-b", fmt.Sprint("localhost:", broker.Port), "-X", "security.protocol=SASL_PLAINTEXT", "-X", "sasl.kerberos.service.name=kafka"}
	kcat := append([]string{"kcat", "-L", "-X", "sasl.kerberos.min.time.before.relogin=0"}, client...)
	create := func(topic, module string) []string {
		return append([]string{c.Program, "topic", "create", topic, "-X", "sasl.jaas.config=" + module + ";"}, client...)
	}
	doctor := []string{c.Program, "doctor", filepath.Join(broker.Dir, "server.properties"), "--override", jaasKey + "=" + module + ";"}

	samba.Run(password+"\n", "kinit", "Ann Lee")
	expect("Authentication failed", kcat...)
	expect("msDS-SupportedEncryptionTypes", "cat", broker.LogPath)
	set("msDS-SupportedEncryptionTypes", "24")
	samba.Run(password+"\n", "kinit", "Ann Lee")
	expect("created", create("by-ann", "com.sun.security.auth.module.Krb5LoginModule required useTicketCache=true")...)
	expect("by-ann", kcat...)

	// The service itself logs in too.
	expect("userPrincipalName", doctor...)
	set("userPrincipalName", service)
	addKey("kafkalocalhost") // the directory has this key after the next change of the password
	expect("created", create("by-old-key", module)...)
	samba.Run("", "samba-tool", "user", "setpassword", "svc", "--newpassword", password)
	expect("created", create("by-new-key", module)...)
	set("msDS-SupportedEncryptionTypes", "4")
	expect("msDS-SupportedEncryptionTypes", doctor...)
}
