package peers

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// The entries that [StartOpenLDAP] creates.
const (
	OpenLDAPBase    = "dc=example,dc=com"
	OpenLDAPService = "cn=kafka," + OpenLDAPBase // may read everything but passwords
)

// OpenLDAPNoSizeLimit is a line for [OpenLDAP.Restart]. With it, the service account can read more than 500 entries.
const OpenLDAPNoSizeLimit = `limits dn.exact="` + OpenLDAPService + `" size=unlimited`

// OpenLDAP is a server on free ports of the loopback interface.
type OpenLDAP struct {
	*Process
	URL, StartTLSURL string
	CAFile           string
	PasswordFile     string // of OpenLDAPService

	t   testing.TB
	dir string
}

// slapdConf has the schemas, the indexes and the access rules with which Debian sets a server up. The module ppolicy does nothing
// until a test adds its overlay. The rest names the server's files and its administrator.
const slapdConf = `include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
include /etc/ldap/schema/nis.schema
modulepath /usr/lib/ldap
moduleload back_mdb
moduleload ppolicy
TLSCertificateFile cert.pem
TLSCertificateKeyFile key.pem
database mdb
directory .
suffix ` + OpenLDAPBase + `
rootdn cn=root,` + OpenLDAPBase + `
rootpw root-secret
index objectClass,cn,uid,uidNumber,gidNumber,member,memberUid eq
access to attrs=userPassword by self write by anonymous auth by * none
access to attrs=shadowLastChange by self write by * read
access to * by * read
`

// StartOpenLDAP starts a server that also has the given entries, which are in LDIF.
func StartOpenLDAP(t testing.TB, entries ...string) *OpenLDAP {
	t.Helper()
	failOn(t, CacheFor(t).need("slapd", "ldapmodify", "openssl"))
	dir := t.TempDir()
	s := &OpenLDAP{t: t, dir: dir, URL: "ldaps://" + HoldAddress(t), StartTLSURL: "ldap://" + HoldAddress(t),
		CAFile: dir + "/ca.pem", PasswordFile: dir + "/password"}
	writeLocalCertificate(t, dir)
	failOn(t, os.WriteFile(dir+"/slapd.conf", []byte(slapdConf), 0o600))
	failOn(t, os.WriteFile(s.PasswordFile, []byte("service-secret\n"), 0o600))
	failOn(t, run(dir, "cp", "/usr/sbin/slapd", dir)) // AppArmor may confine the original to the system's folders
	s.Start()
	s.Modify("dn: " + OpenLDAPBase + "\nobjectClass: domain\n\ndn: " + OpenLDAPService + "\nobjectClass: person\nsn: kafka\nuserPassword: service-secret\n\n" +
		strings.Join(entries, ""))
	return s
}

// Start starts the server again after Kill.
func (s *OpenLDAP) Start() {
	s.t.Helper()
	var err error
	s.Process, err = startProcess(s.dir+"/slapd.log", s.dir, nil, s.dir+"/slapd", "-f", "slapd.conf", "-d", "stats", "-h", s.URL+" "+s.StartTLSURL)
	failOn(s.t, err)
	s.t.Cleanup(s.Kill)
	failOn(s.t, s.waitForPort(strings.TrimPrefix(s.StartTLSURL, "ldap://"), time.Minute))
}

// Restart starts the server again, with these lines before the access rules of its database.
func (s *OpenLDAP) Restart(lines ...string) {
	s.t.Helper()
	s.Kill()
	conf := strings.Replace(slapdConf, "access to", strings.Join(lines, "\n")+"\naccess to", 1)
	failOn(s.t, os.WriteFile(s.dir+"/slapd.conf", []byte(conf), 0o600))
	s.Start()
}

// Modify applies changes in LDIF as the administrator. An entry without a changetype is added.
func (s *OpenLDAP) Modify(ldif string) {
	s.t.Helper()
	runWithInput(s.t, nil, ldif, "ldapmodify", "-a", "-x", "-H", s.StartTLSURL, "-D", "cn=root,"+OpenLDAPBase, "-w", "root-secret")
}

// Binds counts the binds in the server's log whose DN has a prefix, whether they have succeeded or not.
func (s *OpenLDAP) Binds(prefix string) (count int) {
	s.t.Helper()
	log, err := os.ReadFile(s.LogPath)
	failOn(s.t, err)
	for line := range bytes.Lines(log) {
		if bytes.Contains(line, []byte(`BIND dn="`+prefix)) && bytes.Contains(line, []byte("method=")) {
			count++
		}
	}
	return count
}

// Settings returns what a broker needs to use the server.
func (s *OpenLDAP) Settings() []string {
	return []string{"barnabas.ldap.urls=" + s.URL, "barnabas.ldap.truststore.location=" + s.CAFile, "barnabas.ldap.base.dn=" + OpenLDAPBase,
		"barnabas.ldap.bind.dn=" + OpenLDAPService, "barnabas.ldap.bind.password.file=" + s.PasswordFile,
		"barnabas.ldap.user.filter=(|(uid={0})(mail={0}))", "barnabas.ldap.name.attribute=uid", "barnabas.ldap.group.filter=(member={0})"}
}

// LDAPUser returns the entry uid=NAME, with the password NAME-secret and the address NAME@example.com.
func LDAPUser(name string) string {
	return fmt.Sprintf("dn: uid=%[1]s,%[2]s\nobjectClass: inetOrgPerson\ncn: %[1]s\nsn: %[1]s\nmail: %[1]s@example.com\nuserPassword: %[1]s-secret\n\n",
		name, OpenLDAPBase)
}

// LDAPGroup returns the entry cn=NAME. Its members are given as uid=alice or cn=ops.
func LDAPGroup(name string, members ...string) string {
	entry := "dn: cn=" + name + "," + OpenLDAPBase + "\nobjectClass: groupOfNames\n"
	for _, member := range members {
		entry += "member: " + member + "," + OpenLDAPBase + "\n"
	}
	return entry + "\n"
}

// LDAPGroups returns the groups team-0, team-1 and so on, each with the same member.
func LDAPGroups(count int, member string) string {
	var entries strings.Builder
	for i := range count {
		entries.WriteString(LDAPGroup(fmt.Sprint("team-", i), member))
	}
	return entries.String()
}
