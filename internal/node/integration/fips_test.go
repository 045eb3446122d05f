package integration

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/kerberos"
	"github.com/barnabas-broker/barnabas/auth/scramclient"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/brokertest"
	_ "github.com/barnabas-broker/barnabas/brokertest/full"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/fipstest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const stores = "../../../auth/tlsconf/testdata/"

func errorOf[T any](_ T, err error) error { return err }

func wantRejection(t *testing.T, name string, err error) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), name) || !strings.Contains(err.Error(), "not allowed in FIPS 140-3 mode") {
		t.Errorf("want a rejection of %s, got %v", name, err)
	}
}

func TestOldStoresAreRejectedByName(t *testing.T) {
	if err := testkit.DependOn(orPanic(filepath.Glob(stores + "*"))...); err != nil {
		t.Fatal(err)
	}
	fipstest.Run(t, func() {
		parse := func(file, password string) error {
			return errorOf(tlsconf.ParseKeyStore(orPanic(os.ReadFile(stores+file)), tlsconf.Passwords{Store: auth.NewSecret(password), Key: auth.NewSecret(password)}))
		}
		for file, name := range map[string]string{
			"true.jks": "JKS", "trust.jks": "JKS", "legacy.p12": "SHA-1", "legacy2.p12": "SHA-1", "oldjava.p12": "SHA-1",
			"openssl.p12": "salt", "joined.pem": "salt", "des3.key.pem": "SHA-1", "v1.key.pem": "Triple DES",
		} {
			wantRejection(t, name, parse(file, "password"))
		}
		wantRejection(t, "RC2", parse("legacy.p12", "")) // without a password the MAC is not checked
		for _, file := range []string{"default.jks", "trust.p12", "bare.p12", "chain.pem"} {
			if err := parse(file, "password"); err != nil {
				t.Errorf("%s: %v", file, err)
			}
		}
	})
}

func TestWeakTLSIsRejectedByName(t *testing.T) {
	fipstest.Run(t, func() {
		for _, suite := range []string{"TLS_CHACHA20_POLY1305_SHA256", "TLS_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA"} {
			wantRejection(t, suite, errorOf(tlsconf.NewClient(tlsconf.Options{CipherSuites: []string{"TLS_AES_128_GCM_SHA256", suite}}, true)))
		}
		wantRejection(t, "TLSv1.1", errorOf(tlsconf.NewClient(tlsconf.Options{EnabledProtocols: []string{"TLSv1.1", "TLSv1.2"}}, true)))
		encode := func(kind string, der []byte) auth.Secret {
			return auth.NewSecret(string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})))
		}
		key, c := orPanic(ecdsa.GenerateKey(elliptic.P224(), rand.Reader)), new(x509.Certificate)
		wantRejection(t, "P-224", errorOf(tlsconf.NewClient(tlsconf.Options{KeystoreType: "PEM",
			KeystoreKey:              encode("PRIVATE KEY", orPanic(x509.MarshalPKCS8PrivateKey(key))),
			KeystoreCertificateChain: encode("CERTIFICATE", orPanic(x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)))}, true)))
	})
}

func TestWeakLoginsAreRejectedByName(t *testing.T) {
	fipstest.Run(t, func() {
		const short, long = "MTIzNDU2Nzg=", "MTIzNDU2NzgxMjM0NTY3OA==" // 8 and 16 bytes
		wantRejection(t, "Kerberos", errorOf(kerberos.New(kerberos.Options{})))
		wantRejection(t, "Kerberos", errorOf(kerberos.NewClient(kerberos.ClientOptions{})))
		wantRejection(t, "a salt ", errorOf(auth.ParseScramUsers("SCRAM-SHA-256=[name=a,password=a-long-password,salt="+short+"]")))
		wantRejection(t, "salted password", errorOf(auth.ParseScramUsers("SCRAM-SHA-256=[name=a,saltedpassword="+short+",salt="+long+"]")))
		wantRejection(t, "a salt ", errorOf(auth.ParsePlainUsers(map[string]string{"user_a": "{pbkdf2-sha256}10000$" + short + "$" + long}, nil)))
		session, _, _ := scramclient.New(auth.MechanismScramSHA256, scramclient.Login{User: "a", Password: "b"}).Authenticate(t.Context(), "")
		_, _, err := session.Challenge([]byte("r=n,s=" + short + ",i=4096"))
		wantRejection(t, "a salt ", err)
		for key, value := range map[string]string{"delegation.token.secret.key": "short", "password.encoder.keyfactory.algorithm": "PBKDF2WithHmacSHA1"} {
			wantRejection(t, key, errorOf(brokertest.Open(key+"="+value)))
		}
		jaas := filepath.Join(t.TempDir(), "jaas.conf")
		orPanic(0, os.WriteFile(jaas, []byte(`Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="a" password="b"; };`), 0o600))
		c := orPanic(config.Load(config.Options{Overrides: []string{"zookeeper.connect=127.0.0.1:1", "log.dirs=" + t.TempDir()},
			Environ: []string{"KAFKA_OPTS=-Djava.security.auth.login.config=" + jaas}}))
		wantRejection(t, "DIGEST-MD5", errorOf(node.Open(t.Context(), node.Options{Config: c})))
	})
}

func TestSecureBrokerServes(t *testing.T) {
	fipstest.Run(t, func() {
		ca := orPanic(tlsconf.NewDevCA("test", nil))
		pair := orPanic(ca.Issue(tlsconf.DevCertificate{CommonName: "broker", Hosts: []string{"127.0.0.1"}, Server: true}))
		store := filepath.Join(t.TempDir(), "broker.p12")
		orPanic(0, os.WriteFile(store, orPanic(pair.PKCS12("broker", "secret")), 0o600))
		b := brokertest.Start(t, "enable.fips=true", "listeners=PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0",
			"ssl.keystore.location="+store, "ssl.keystore.password=secret", "sasl.enabled.mechanisms=SCRAM-SHA-512",
			"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
			"barnabas.scram.users=SCRAM-SHA-512=[name=alice,password=alice-secret]", "delegation.token.secret.key=fourteen bytes",
			"barnabas.http.listeners=HTTP://127.0.0.1:0")
		trust := orPanic(tlsconf.NewClient(tlsconf.Options{TruststoreType: "PEM", TruststoreCertificates: auth.NewSecret(string(ca.Certificate()))}, true))
		client := orPanic(kgo.NewClient(kgo.SeedBrokers(b.Address("SASL_SSL")), kgo.DialTLSConfig(trust.Config()),
			kgo.SASL(scramclient.New(auth.MechanismScramSHA512, scramclient.Login{User: "alice", Password: "alice-secret"}))))
		defer client.Close()
		orPanic(kadm.NewClient(client).CreateDelegationToken(t.Context(), kadm.CreateDelegationToken{}))

		alter := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		alter.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{Name: "bob", Mechanism: 1,
			Iterations: 4096, Salt: auth.NewScramSalt(), SaltedPassword: []byte("short")}}
		if r := orPanic(alter.RequestWith(t.Context(), client)).Results[0]; r.ErrorCode != kerr.UnacceptableCredential.Code ||
			!strings.Contains(*r.ErrorMessage, "FIPS") {
			t.Errorf("a short salted password: %+v", r)
		}

		// The registry computes an MD5 digest of each schema.
		resp := orPanic(http.Post("http://alice:alice-secret@"+b.Address("HTTP")+"/subjects/s/versions", "application/json",
			strings.NewReader(`{"schema":"\"int\""}`)))
		defer resp.Body.Close()
		if body := orPanic(io.ReadAll(resp.Body)); !bytes.Contains(body, []byte(`"id":1`)) {
			t.Errorf("register a schema: %s", body)
		}
	})
}
