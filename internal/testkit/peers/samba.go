package peers

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The domain of [StartSamba].
const (
	SambaRealm         = "EXAMPLE.COM"
	SambaDomain        = "EXAMPLE" // the NetBIOS name
	SambaSID           = "S-1-5-21-1-2-3"
	SambaAdminPassword = "Admin-secret-1"
)

// Samba is a domain controller of Active Directory on localhost. It serves only Kerberos and LDAP.
type Samba struct {
	*Process
	Dir  string // holds ca.pem, the authority of the certificate for LDAP
	Conf string // the path of krb5.conf
	// Env lets samba-tool, and the clients of Kerberos and LDAP, find this domain.
	Env []string

	t testing.TB
}

// SambaDomainFiles installs Samba, and returns the folder of an empty domain. It needs root.
func (c *Cache) SambaDomainFiles() (string, error) {
	if err := c.need("Samba", "Samba's schema", "ldapmodify", "kinit", "openssl"); err != nil {
		return "", err
	}
	version, err := exec.Command("/usr/sbin/samba", "--version").Output()
	if err != nil {
		return "", err
	}
	return c.install("samba-domain", string(version)+sambaConf, func(dir string) error {
		conf := filepath.Join(dir, "smb.conf")
		if err := os.WriteFile(conf, []byte(strings.ReplaceAll(sambaConf, "DIR", dir)), 0o600); err != nil {
			return err
		}
		err := run(dir, "samba-tool", "domain", "provision", "-s", conf, "--realm", SambaRealm, "--domain", SambaDomain, "--domain-sid", SambaSID,
			"--host-name", "dc", "--host-ip", "127.0.0.1", "--dns-backend", "NONE", "--adminpass", SambaAdminPassword)
		if err != nil {
			return err
		}
		// The domain stays in the cache for longer than the 42 days that a password lasts.
		return run(dir, "samba-tool", "user", "setexpiry", "-s", conf, "Administrator", "--noexpiry")
	})
}

// sambaConf lets Samba run from one folder, on loopback, and on a file system without extended attributes. It leaves out the services
// that need the system's folders and DNS. The one shortened time is that for a previous password, from 60 minutes to 1.
const sambaConf = `[global]
netbios name = DC
realm = ` + SambaRealm + `
workgroup = ` + SambaDomain + `
server role = active directory domain controller
server services = ldap, kdc
interfaces = 127.0.0.1
bind interfaces only = yes
old password allowed period = 1
private dir = DIR/private
binddns dir = DIR/dns
state directory = DIR
cache directory = DIR
lock directory = DIR
pid directory = DIR
ncalrpc dir = DIR/rpc
log file = DIR/log
tls keyfile = DIR/key.pem
tls certfile = DIR/cert.pem
tls cafile = DIR/ca.pem
vfs objects = dfs_samba4 acl_xattr xattr_tdb
xattr_tdb:file = DIR/xattr.tdb
[sysvol]
path = DIR/sysvol
[netlogon]
path = DIR/sysvol/example.com/scripts
`

// sambaKerberosConf lets clients work without DNS.
const sambaKerberosConf = `[libdefaults]
 default_realm = ` + SambaRealm + `
 dns_lookup_kdc = false
 dns_lookup_realm = false
 dns_canonicalize_hostname = false
 qualify_shortname = ""
 rdns = false
[realms]
 ` + SambaRealm + ` = {
  kdc = 127.0.0.1:88
 }
[domain_realm]
 localhost = ` + SambaRealm + "\n"

// StartSamba starts a domain controller with an empty domain. Its ports are the standard ones, so the test must run in a network
// namespace of its own. That reaches no registry: the test calls [Cache.SambaDomainFiles] before it enters the namespace.
func StartSamba(t testing.TB) *Samba {
	t.Helper()
	files, err := CacheFor(t).SambaDomainFiles()
	failOn(t, err)
	dir, err := os.MkdirTemp("", "samba") // a test's own folder is too long for the names of sockets
	failOn(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := &Samba{t: t, Dir: dir, Conf: filepath.Join(dir, "krb5.conf")}
	s.Env = []string{"SMB_CONF_PATH=" + dir + "/smb.conf", "KRB5_CONFIG=" + s.Conf, "KRB5CCNAME=FILE:" + dir + "/cc", "LDAPTLS_CACERT=" + dir + "/ca.pem"}
	failOn(t, run(dir, "cp", "-a", files+"/.", dir))
	failOn(t, os.WriteFile(dir+"/smb.conf", []byte(strings.ReplaceAll(sambaConf, "DIR", dir)), 0o600))
	failOn(t, os.WriteFile(s.Conf, []byte(sambaKerberosConf), 0o600))
	writeLocalCertificate(t, dir)
	s.Start()
	return s
}

// Start starts the server again after Kill.
func (s *Samba) Start() {
	s.t.Helper()
	var err error
	// The model "single" has one process, which Kill can end.
	s.Process, err = startProcess(s.Dir+"/samba.log", s.Dir, s.Env, "/usr/sbin/samba", "--foreground", "--no-process-group", "--debug-stdout",
		"--model", "single", "-s", s.Dir+"/smb.conf")
	failOn(s.t, err)
	s.t.Cleanup(s.Kill)
	for _, port := range []int{88, 636} {
		failOn(s.t, s.waitForPort(fmt.Sprint("127.0.0.1:", port), time.Minute))
	}
}

// Run runs a program, such as samba-tool or kinit, with Env and this input. It returns the output.
func (s *Samba) Run(input, program string, args ...string) string {
	s.t.Helper()
	return runWithInput(s.t, s.Env, input, program, args...)
}

// Modify applies changes in LDIF as the administrator. An entry without a changetype is added.
func (s *Samba) Modify(ldif string) {
	s.t.Helper()
	s.Run(ldif, "ldapmodify", "-a", "-x", "-H", "ldaps://127.0.0.1", "-D", "Administrator@"+SambaRealm, "-w", SambaAdminPassword)
}

// backdateScript writes to the database, because no request over LDAP may choose pwdLastSet. The control bypasses that rule.
const backdateScript = `import sys, time, samba.auth, samba.param, samba.samdb
settings = samba.param.LoadParm()
settings.load_default()
db = samba.samdb.SamDB(session_info=samba.auth.system_session(), lp=settings)
for user in sys.argv[1:]:
    db.modify_ldif("dn: CN=%s,CN=Users,DC=example,DC=com\nchangetype: modify\nreplace: pwdLastSet\npwdLastSet: %d\n"
        % (user, samba.unix2nttime(int(time.time()) - 86400)), controls=["local_oid:1.3.6.1.4.1.7165.4.3.12:0"])
`

// BackdatePasswords makes the passwords of users a day old. A broker does not trust its searches for a password that is new.
func (s *Samba) BackdatePasswords(users ...string) {
	s.t.Helper()
	s.Run(backdateScript, "/usr/bin/python3", append([]string{"-"}, users...)...) // only the system's Python has Samba's modules
}

// writeLocalCertificate writes ca.pem, and key.pem and cert.pem for a server on this machine.
func writeLocalCertificate(t testing.TB, dir string) {
	t.Helper()
	const create = "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 "
	failOn(t, run(dir, "openssl", strings.Fields(create+"-subj /CN=directory -keyout ca-key.pem -out ca.pem")...))
	failOn(t, run(dir, "openssl", strings.Fields(create+"-subj /CN=localhost -keyout key.pem -out cert.pem -CA ca.pem -CAkey ca-key.pem "+
		"-addext subjectAltName=DNS:localhost,IP:127.0.0.1 -addext basicConstraints=CA:false")...))
}

func runWithInput(t testing.TB, env []string, input, program string, args ...string) string {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.Stdin = append(os.Environ(), env...), strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", program, args, err, tail(out, 4000))
	}
	return string(out)
}

func failOn(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
