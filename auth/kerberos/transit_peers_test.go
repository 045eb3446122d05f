//go:build peers

package kerberos

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/kerberostest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// Like Active Directory, the last KDC lists the realm in the middle, and leaves the check of the path to the service.
func TestTicketWhosePathNoKDCHasChecked(t *testing.T) {
	const first, last = kerberostest.Realm, "US.BARNABAS"
	for middle, isParent := range map[string]bool{"BARNABAS": true, "HUB.TEST": false} {
		t.Run(middle, func(t *testing.T) {
			s, dir := newSite(t, ""), t.TempDir()
			realms := []string{first, middle, last}
			for i, realm := range realms[1:] {
				s.editConf("[domain_realm]", fmt.Sprintf(" %s = {\n kdc = %s\n kdc_listen = %[2]s\n kdc_tcp_listen = %[2]s\n database_name = %s/%[1]s\n"+
					" key_stash_file = %[3]s/%[1]s.stash\n reject_bad_transit = false\n }\n[domain_realm]", realm, peers.HoldAddress(t), dir))
				s.kdc.Run("kdb5_util", "create", "-s", "-r", realm, "-P", "master")
				for _, side := range realms[i : i+2] {
					s.kdc.Run("kadmin.local", "-r", side, "addprinc", "-pw", "shared", "krbtgt/"+realm+"@"+realms[i])
				}
			}
			const service = "kafka/host.us.barnabas@" + last
			s.kdc.Run("kadmin.local", "-r", last, "addprinc", "-randkey", service)
			s.kdc.Run("kadmin.local", "-r", last, "ktadd", "-k", dir+"/keytab", service)
			capaths := func(between string) string {
				return fmt.Sprintf("[capaths]\n%s = {\n%s = %s\n}\n", first, last, between)
			}
			conf, err := os.ReadFile(s.kdc.Conf())
			s.must(err)
			s.must(os.WriteFile(filepath.Join(dir, "kdc-krb5.conf"), append(conf, capaths(".")...), 0o600))
			s.editConf("[domain_realm]", capaths(middle)+"[domain_realm]")
			for _, realm := range realms[1:] {
				kdc := exec.CommandContext(t.Context(), "krb5kdc", "-n", "-r", realm)
				kdc.Env = append(s.kdc.Env(), "KRB5_CONFIG="+filepath.Join(dir, "kdc-krb5.conf"))
				s.must(kdc.Start())
				t.Cleanup(func() { kdc.Wait() })
			}
			var token []byte
			testkit.Eventually(t, "a ticket", func() (err error) {
				_, token, err = s.client.Authenticate(t.Context(), "host.us.barnabas")
				return err
			})

			keytab, err := os.ReadFile(dir + "/keytab")
			s.must(err)
			for conf, want := range map[*Conf]bool{nil: isParent, mustLoadConf(t, s.kdc.Conf()): true} {
				m, err := New(Options{Principal: service, Keytab: keytab, Rules: s.service.rules, Conf: conf})
				s.must(err)
				if _, err := m.acceptInitialToken(token, auth.Peer{}); (err == nil) != want || (!want && !strings.Contains(err.Error(), middle)) {
					t.Errorf("with [capaths] %v: %v", conf != nil, err)
				}
			}
		})
	}
}

func TestTicketForANetBIOSName(t *testing.T) {
	s := newSite(t, "")
	s.must(s.logIn())
	a := s.client.account
	request, err := messages.NewASReq(a.realm, a.settings, a.name, types.NewPrincipalName(1, "kafka/localhost"))
	s.must(err)
	request.ReqBody.Addresses = []types.HostAddress{{AddrType: 20, Address: []byte("WORKSTATION1    ")}}
	response, err := client.NewWithKeytab("robot", a.realm, a.keys, a.settings, client.DisablePAFXFAST(true)).ASExchange(a.realm, request, 0)
	s.must(err)
	if len(response.DecryptedEncPart.CAddr) != 1 {
		t.Fatalf("the ticket has the addresses %v", response.DecryptedEncPart.CAddr)
	}
	token, err := newTicket(&response.KDCRepFields).initialToken()
	s.must(err)
	_, err = s.service.acceptInitialToken(token, auth.Peer{})
	s.must(err)
}

func TestSelfTestPassesIfTicketsHaveAddresses(t *testing.T) {
	s := newSite(t, "", "noaddresses = false", "extra_addresses = 127.0.0.1")
	keytab, err := os.ReadFile(s.kdc.KeytabPath("kafka/localhost"))
	s.must(err)
	s.must(s.service.SelfTest(s.kdc.Conf(), keytab))
}
