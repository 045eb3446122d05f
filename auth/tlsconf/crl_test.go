package tlsconf

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"log/slog"
	"math/big"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func orPanic[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// authorityBelow returns an authority that may have others below it. Without a parent it is a root.
func authorityBelow(t *testing.T, parent *DevCA, name string) *DevCA {
	ca := mustCA(t, name)
	parent = cmp.Or(parent, ca)
	ca.cert.MaxPathLen, ca.cert.MaxPathLenZero = -1, false
	ca.cert = orPanic(x509.ParseCertificate(orPanic(x509.CreateCertificate(rand.Reader, ca.cert, parent.cert, ca.key.Public(), parent.key))))
	return ca
}

func clientCertificate(t *testing.T, ca *DevCA) tls.Certificate {
	pair := mustIssue(t, ca, DevCertificate{CommonName: "client", Client: true})
	return orPanic(tls.X509KeyPair(pair.Chain, pair.Key))
}

// wantRevoked connects with a certificate, and checks that the server rejects it as revoked or accepts it.
func wantRevoked(t *testing.T, s *Server, c tls.Certificate, want bool) {
	t.Helper()
	address, who := listen(t, s, orPanic(ParseMapper("DEFAULT")))
	err := dial(address, &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{c}})
	if got := <-who; strings.Contains(got, ErrRevoked.Error()) != want || (err != nil) != want {
		t.Errorf("server: %s; client: %v; want revoked: %t", got, err, want)
	}
}

func TestRevocationWithIntermediates(t *testing.T) {
	root := authorityBelow(t, nil, "root")
	middle, renewed := authorityBelow(t, root, "middle"), authorityBelow(t, root, "middle")
	low := authorityBelow(t, middle, "low")
	client := clientCertificate(t, middle)
	leafOnly := func(c tls.Certificate) tls.Certificate {
		c.Certificate = c.Certificate[:1]
		return c
	}
	all, withoutMiddle := slices.Concat(middle.Certificate(), renewed.Certificate(), low.Certificate()), orPanic(root.Revoke(middle.cert))
	for name, tt := range map[string]struct {
		trusted, list []byte
		client        tls.Certificate
		revoked       bool
	}{
		"list of a trusted intermediate":   {all, orPanic(middle.Revoke(client.Leaf)), client, true},
		"intermediate beside its list":     {nil, append(orPanic(middle.Revoke(client.Leaf)), middle.Certificate()...), client, true},
		"same serial of another issuer":    {nil, orPanic(root.Revoke(client.Leaf)), client, false},
		"revoked intermediate is sent":     {nil, withoutMiddle, client, true},
		"revoked intermediate is trusted":  {all, withoutMiddle, leafOnly(client), true},
		"trusted below a revoked one":      {all, withoutMiddle, leafOnly(clientCertificate(t, low)), true},
		"new intermediate of the old name": {all, withoutMiddle, clientCertificate(t, renewed), false},
	} {
		t.Run(name, func(t *testing.T) {
			f, o := pemFiles(t, root)
			o.CRLFiles = []string{"crl"}
			f.set("trust", append(root.Certificate(), tt.trusted...))
			f.set("crl", tt.list)
			wantRevoked(t, mustServer(t, o), tt.client, tt.revoked)
		})
	}
}

func TestBadRevocationListStopsTheStartAndUndoesNothing(t *testing.T) {
	ca, impostor := mustCA(t, "authority"), mustCA(t, "authority")
	first, second, other := clientCertificate(t, ca), clientCertificate(t, ca), clientCertificate(t, ca)
	empty, good, forged := orPanic(ca.Revoke()), orPanic(ca.Revoke(first.Leaf)), orPanic(impostor.Revoke(other.Leaf))
	block, _ := pem.Decode(good)
	delta := &x509.RevocationList{Number: big.NewInt(2), ThisUpdate: time.Now(), NextUpdate: time.Now().Add(time.Hour),
		ExtraExtensions: []pkix.Extension{{Id: []int{2, 5, 29, 27}, Critical: true, Value: []byte{2, 1, 1}}}}
	for name, content := range map[string][]byte{
		"missing": nil, "no bytes": {}, "cut PEM": slices.Concat(empty, good[:100]), "cut DER": block.Bytes[:100], "only a certificate": ca.Certificate(),
		"forged": forged, "forged with its signer": slices.Concat(forged, impostor.Certificate()),
		"delta": orPanic(x509.CreateRevocationList(rand.Reader, delta, ca.cert, ca.key)),
	} {
		t.Run(name, func(t *testing.T) {
			f, o := pemFiles(t, ca)
			o.CRLFiles = []string{"a", "b"}
			f.set("a", good)
			f.set("b", empty)
			s := mustServer(t, o)
			f.set("a", content)
			if content == nil {
				delete(f.content, "a")
			}
			f.set("b", orPanic(ca.Revoke(second.Leaf)))
			_, atStart := NewServer(o)
			_, asClient := NewClient(o, true)
			_, atReload := s.revoked.reload(s.current.Load().trusted)
			for _, err := range []error{atStart, asClient, atReload} {
				if err == nil || !strings.Contains(err.Error(), "barnabas.tls.crl.files a: ") {
					t.Errorf("the error is %v", err)
				}
			}
			if err := s.Alter(o); err != nil {
				t.Fatal(err)
			}
			wantRevoked(t, s, first, true)
			wantRevoked(t, s, second, true)
			wantRevoked(t, s, other, false)
		})
	}
}

func TestStaleRevocationListTakesEffectInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := orPanic(NewDevCA("authority", func() time.Time { return time.Now().AddDate(0, -2, 0) }))
		f, o := pemFiles(t, ca)
		o.CRLFiles = []string{"crl"}
		f.set("crl", orPanic(ca.Revoke()))
		s, chain := mustServer(t, o), []*x509.Certificate{clientCertificate(t, ca).Leaf}
		var logged bytes.Buffer
		ctx, cancel := context.WithCancel(t.Context())
		go s.WatchRevocationLists(ctx, slog.New(slog.NewTextHandler(&logged, nil)))
		ended := make(chan error, 2)
		s.Validity(chain).Watch(ctx, func(err error) { ended <- err })
		orPanic(NewClient(o, true)).Validity(chain).Watch(ctx, func(err error) { ended <- err })
		time.Sleep(time.Minute + time.Millisecond)
		before := len(ended)
		f.set("key", nil) // a bad key store delays nothing
		f.set("crl", orPanic(ca.Revoke(chain...)))
		time.Sleep(4 * time.Second)
		cancel()
		synctest.Wait()
		if before != 0 || len(ended) != 2 || strings.Count(logged.String(), "out of date") != 1 {
			t.Errorf("%d connections ended before the revocation and %d after it; the log:\n%s", before, len(ended), &logged)
		}
	})
}

func TestClientRejectsRevokedServer(t *testing.T) {
	for _, verifyHost := range []bool{true, false} {
		ca := mustCA(t, "authority")
		f, o := pemFiles(t, ca)
		o.ClientAuth, o.CRLFiles = "none", []string{"crl"}
		f.set("crl", orPanic(ca.Revoke()))
		s, c := mustServer(t, o), orPanic(NewClient(o, verifyHost))
		address, _ := listen(t, s, orPanic(ParseMapper("DEFAULT")))
		if err := dial(address, c.Config()); err != nil {
			t.Fatal(err)
		}
		_, foreign := pemFiles(t, mustCA(t, "other"))
		foreign.ClientAuth = "none"
		if elsewhere, _ := listen(t, mustServer(t, foreign), orPanic(ParseMapper("DEFAULT"))); dial(elsewhere, c.Config()) == nil {
			t.Error("a server of another authority is accepted")
		}
		f.set("crl", orPanic(ca.Revoke(s.current.Load().keys[0].Chain[0])))
		rejected, own := dial(address, c.Config()), mustServer(t, o).CheckOwnCertificates()
		f.set("crl", nil)
		for i, err := range []error{rejected, own, dial(address, orPanic(c.Successor(o, verifyHost)).Config())} {
			if !errors.Is(err, ErrRevoked) {
				t.Errorf("verifyHost %t, check %d: %v", verifyHost, i, err)
			}
		}
	}
}

func TestPostQuantumOnlyClientRejectsClassicServer(t *testing.T) {
	_, o := pemFiles(t, mustCA(t, "authority"))
	o.ClientAuth = "none"
	s := mustServer(t, o)
	s.current.Load().config.CurvePreferences = []tls.CurveID{tls.X25519, tls.CurveP256}
	address, _ := listen(t, s, orPanic(ParseMapper("DEFAULT")))
	for _, o.PostQuantumOnly = range []bool{false, true} {
		if err := dial(address, orPanic(NewClient(o, true)).Config()); (err != nil) != o.PostQuantumOnly {
			t.Errorf("required: %t, error: %v", o.PostQuantumOnly, err)
		}
	}
	o.Protocol = "TLSv1.2"
	if _, err := NewServer(o); err == nil || !strings.Contains(err.Error(), "needs TLSv1.3") {
		t.Errorf("without TLS 1.3: %v", err)
	}
}
