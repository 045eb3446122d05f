//go:build long

package integration

import (
	"crypto/tls"
	"flag"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

var minLoginRate = flag.Float64("min-login-rate", 0, "the lowest rate of LDAP logins, as a share of that of local users; it needs a quiet machine")

func TestAccountsOnZooKeeper(t *testing.T) {
	zk, err := peers.CacheFor(t).StartZooKeeper(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(zk.Close)
	testChangesOfAnAccount(t, "zookeeper.connect="+zk.Addr, "broker.id=1")
}

// 50 users log in 100 times each, over TLS. The cache is empty at first, and the directory is 20 ms away.
func TestStormOfLoginsCausesFewBinds(t *testing.T) {
	const users, rounds = 50, 100
	var entries, members []string
	local := strings.TrimSuffix(fixture.PlainLogin, ";")
	for i := range users {
		entries, members = append(entries, peers.LDAPUser(fmt.Sprint("ldap-", i))), append(members, fmt.Sprint("uid=ldap-", i))
		local += fmt.Sprintf(` user_local-%[1]d="local-%[1]d-secret"`, i)
	}
	server := peers.StartOpenLDAP(t, append(entries, peers.LDAPGroup("ops", members...))...)
	distant := startDelayingProxy(t, strings.TrimPrefix(server.URL, "ldaps://"), 20*time.Millisecond)
	files := fixture.NewTLSFiles(t)
	options := append(server.Settings(), "barnabas.ldap.urls=ldaps://"+distant, "listener.name.sasl_ssl.plain.sasl.jaas.config="+local+";")
	b := brokertest.Start(t, fixture.SASLOptions("SASL_SSL", append(options, files.Options()...)...)...)
	trust := files.Client(t, "")
	storm := func(prefix string, rounds int) time.Duration {
		began := time.Now()
		var clients sync.WaitGroup
		for i := range users {
			clients.Go(func() {
				for range rounds {
					conn, err := tls.Dial("tcp", b.Address(), trust)
					if err != nil {
						t.Error(err)
						return
					}
					user := fmt.Sprint(prefix, i)
					if resp := (&fixture.Wire{T: t, Conn: conn}).Authenticate(user, user+"-secret"); resp.ErrorCode != 0 {
						t.Errorf("%s is rejected", user)
					}
					conn.Close()
				}
			})
		}
		clients.Wait()
		return time.Since(began)
	}
	storm("local-", 2)
	localTime := storm("local-", rounds)
	ldapTime := storm("ldap-", rounds)
	binds, rate := server.Binds("uid=")+server.Binds(peers.OpenLDAPService), localTime.Seconds()/ldapTime.Seconds()
	t.Logf("%d logins: %d binds, %v; local users: %v; the share of their rate is %.2f", users*rounds, binds, ldapTime, localTime, rate)
	if binds < users || binds > 200 || rate < *minLoginRate {
		t.Fail()
	}
}

// startDelayingProxy returns an address that leads to the target with this round trip.
func startDelayingProxy(t *testing.T, target string, roundTrip time.Duration) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	forward := func(from, to net.Conn) {
		defer to.Close()
		time.Sleep(roundTrip) // the handshake of TCP
		buffer := make([]byte, 64<<10)
		for {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			time.Sleep(roundTrip / 2)
			to.Write(buffer[:n])
		}
	}
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", target)
			if err != nil {
				client.Close()
				continue
			}
			go forward(client, server)
			go forward(server, client)
		}
	}()
	return l.Addr().String()
}
