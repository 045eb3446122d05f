//go:build peers

// Package kerberostest runs MIT Kerberos for a test.
package kerberostest

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// Realm is the realm of every KDC.
const Realm = "TEST.BARNABAS"

// KDC is MIT Kerberos' key distribution center on a port of the loopback.
type KDC struct {
	t   testing.TB
	Dir string
	env []string

	address string
	process *exec.Cmd
}

// StartKDC starts one for the test, which is skipped where the KDC is not installed. The arguments are more lines for
// [libdefaults].
func StartKDC(t testing.TB, libDefaults ...string) *KDC {
	t.Helper()
	tools.Need(t, "krb5kdc", "kdb5_util", "kadmin.local", "kinit")
	address := peers.HoldAddress(t)
	k := &KDC{t: t, Dir: t.TempDir(), address: address}
	k.env = append(os.Environ(), "KRB5_CONFIG="+k.path("krb5.conf"), "KRB5_KDC_PROFILE="+k.path("kdc.conf"), "KRB5CCNAME=FILE:"+k.path("cc"))
	// No DNS has the realm or its hosts. All else is as MIT Kerberos has it by default.
	k.write("krb5.conf", fmt.Sprintf(`[libdefaults]
%[3]s
 default_realm = %[1]s
 dns_lookup_kdc = false
 dns_lookup_realm = false
 rdns = false
 dns_canonicalize_hostname = false
[realms]
 %[1]s = {
  kdc = %[2]s
 }
[domain_realm]
 localhost = %[1]s
`, Realm, address, strings.Join(libDefaults, "\n")))
	k.writeKDCConf()
	k.Run("kdb5_util", "create", "-s", "-r", Realm, "-P", "master")
	k.Start()
	return k
}

// writeKDCConf gives the KDC its address, its files, the renewable life of Debian's kdc.conf, and the lines of a test.
func (k *KDC) writeKDCConf(realmLines ...string) {
	k.write("kdc.conf", fmt.Sprintf(`[kdcdefaults]
 kdc_listen = %[2]s
 kdc_tcp_listen = %[2]s
[realms]
 %[1]s = {
%[4]s
  database_name = %[3]s/principal
  key_stash_file = %[3]s/stash
  max_renewable_life = 7d
 }
[logging]
 kdc = FILE:%[3]s/kdc.log
`, Realm, k.address, k.Dir, strings.Join(realmLines, "\n")))
}

// Restart starts the KDC again, with these lines for its realm in kdc.conf.
func (k *KDC) Restart(realmLines ...string) {
	k.Stop()
	k.writeKDCConf(realmLines...)
	k.Start()
}

// Stop kills the KDC.
func (k *KDC) Stop() {
	k.process.Process.Kill()
	k.process.Wait()
}

// Signal sends a signal to the KDC, such as SIGSTOP.
func (k *KDC) Signal(s os.Signal) error { return k.process.Process.Signal(s) }

// Count returns how often the KDC has logged a text, such as AS_REQ.
func (k *KDC) Count(text string) int {
	log, _ := os.ReadFile(k.path("kdc.log"))
	return bytes.Count(log, []byte(text))
}

// Start starts the KDC again after Stop.
func (k *KDC) Start() {
	t := k.t
	var log bytes.Buffer
	cmd := exec.Command("krb5kdc", "-n", "-r", Realm)
	cmd.Env, cmd.Stdout, cmd.Stderr = k.env, &log, &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	k.process = cmd
	t.Cleanup(k.Stop)
	listens := func() error {
		conn, err := net.Dial("tcp", k.address)
		if err != nil {
			return err
		}
		return conn.Close()
	}
	if err := testkit.Poll(t.Context(), "krb5kdc to listen", listens); err != nil {
		t.Fatalf("%v\n%s", err, log.String())
	}
}

func (k *KDC) path(name string) string { return filepath.Join(k.Dir, name) }

func (k *KDC) write(name, text string) {
	if err := os.WriteFile(k.path(name), []byte(text), 0o600); err != nil {
		k.t.Fatal(err)
	}
}

// Conf is the path of krb5.conf.
func (k *KDC) Conf() string { return k.path("krb5.conf") }

// Env is the environment in which clients find the KDC and a ticket cache.
func (k *KDC) Env() []string { return k.env }

// Run runs a program to its end, with the input lines on its standard input.
func (k *KDC) Run(program string, args ...string) string {
	k.t.Helper()
	return k.RunInput("", program, args...)
}

// RunInput is Run with a standard input.
func (k *KDC) RunInput(input, program string, args ...string) string {
	k.t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.Stdin = k.env, strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if err != nil {
		k.t.Fatalf("%s %v: %v\n%s", program, args, err, out)
	}
	return string(out)
}

// AddUser adds a principal with a password; options are those of addprinc.
func (k *KDC) AddUser(principal, password string, options ...string) {
	k.t.Helper()
	k.Run("kadmin.local", "-r", Realm, "-q", fmt.Sprintf("addprinc %s -pw %s %s", strings.Join(options, " "), password, principal))
}

// AddService adds a principal with a random key and returns its key table.
func (k *KDC) AddService(principal string, options ...string) []byte {
	k.t.Helper()
	k.Run("kadmin.local", "-r", Realm, "-q", fmt.Sprintf("addprinc -randkey %s %s", strings.Join(options, " "), principal))
	return k.Keytab(principal)
}

// LoginModule adds a principal that needs preauthentication, and returns the JAAS entry that logs in with its key table. The
// entry lacks the final semicolon, so that options can follow.
func (k *KDC) LoginModule(principal string) string {
	k.t.Helper()
	k.AddService(principal, "+requires_preauth")
	return fmt.Sprintf("com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true keyTab=%q principal=%q",
		k.KeytabPath(principal), principal+"@"+Realm)
}

// KeytabPath returns the file that AddService and Keytab write.
func (k *KDC) KeytabPath(principal string) string {
	return k.path(strings.NewReplacer("/", "_", "@", "_").Replace(principal) + ".keytab")
}

// Keytab makes new keys for a principal and returns a key table of all that it has had.
func (k *KDC) Keytab(principal string) []byte {
	k.t.Helper()
	path := k.KeytabPath(principal)
	k.Run("kadmin.local", "-r", Realm, "-q", fmt.Sprintf("ktadd -k %s %s", path, principal))
	data, err := os.ReadFile(path)
	if err != nil {
		k.t.Fatal(err)
	}
	return data
}

// ReplaceKeys makes new keys for principals, and leaves only these in their key tables.
func (k *KDC) ReplaceKeys(principals ...string) {
	k.t.Helper()
	for _, principal := range principals {
		k.Run("kadmin.local", "ktadd", "-k", k.path("next"), principal)
		if err := os.Rename(k.path("next"), k.KeytabPath(principal)); err != nil {
			k.t.Fatal(err)
		}
	}
}

// Kinit puts a ticket of the user into the cache of Env.
func (k *KDC) Kinit(principal, password string) {
	k.t.Helper()
	k.RunInput(password+"\n", "kinit", principal)
}
