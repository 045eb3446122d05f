package tlsconf

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/tls"
	"encoding/asn1"
	"encoding/binary"
	"encoding/pem"
	"net"
	"slices"
	"strings"
	"testing"
)

// edited returns the certificate with other bytes in its signed part, signed anew by the
// authority.
func edited(t *testing.T, ca *DevCA, certificate []byte, edit func(signed []byte)) []byte {
	t.Helper()
	var c struct {
		Signed    asn1.RawValue
		Algorithm asn1.RawValue
		Signature asn1.BitString
	}
	if _, err := asn1.Unmarshal(certificate, &c); err != nil {
		t.Fatal(err)
	}
	signed := bytes.Clone(c.Signed.FullBytes)
	edit(signed)
	digest := sha256.Sum256(signed)
	signature, err := ecdsa.SignASN1(rand.Reader, ca.key, digest[:])
	if err != nil {
		t.Fatal(err)
	}
	return marshalDER([]asn1.RawValue{{FullBytes: signed}, c.Algorithm, {Tag: asn1.TagBitString, Bytes: append([]byte{0}, signature...)}})
}

// withNegativeSerial makes the serial number negative, as some old tools do.
func withNegativeSerial(t *testing.T, ca *DevCA, der []byte) []byte {
	return edited(t, ca, der, func(signed []byte) {
		i := bytes.Index(signed, []byte{0xa0, 3, 2, 1, 2, 2}) // the version, then an INTEGER
		if i < 0 {
			t.Fatal("no serial number")
		}
		signed[i+7] = 0xc1
	})
}

// withUnderscore writes a name with an underscore as a PrintableString, which may not have
// one. Java reads it, Go does not.
func withUnderscore(t *testing.T, ca *DevCA, der []byte) []byte {
	return edited(t, ca, der, func(signed []byte) {
		copy(signed[bytes.LastIndex(signed, []byte("old-ca")):], "old_ca")
	})
}

func derOf(t *testing.T, text []byte) []byte {
	t.Helper()
	block, _ := pem.Decode(text)
	if block == nil {
		t.Fatal("no certificate")
	}
	return block.Bytes
}

func defaultMapper(t *testing.T) *Mapper {
	t.Helper()
	m, err := ParseMapper("DEFAULT")
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestNegativeSerialNumbersAreAccepted(t *testing.T) {
	ca := mustCA(t, "test CA")
	f, o := pemFiles(t, ca)
	f.set("trust", pemCertificate(withNegativeSerial(t, ca, ca.cert.Raw)))
	s := mustServer(t, o)
	if !strings.Contains(strings.Join(s.Warnings(), "\n"), `"kafka0" (CN=test CA) has a negative serial number`) {
		t.Errorf("warnings: %q", s.Warnings())
	}
	client := mustIssue(t, ca, DevCertificate{CommonName: "alice", Client: true})
	client.Chain = pemCertificate(withNegativeSerial(t, ca, derOf(t, client.Chain)))
	addr, who := listen(t, s, defaultMapper(t))
	if err := dial(addr, &tls.Config{RootCAs: pool(ca.Certificate()), ServerName: "localhost", Certificates: clientPair(t, client)}); err != nil {
		t.Errorf("%v; the server says %s", err, <-who)
	}
}

// jksOf is a JKS trust store without a password.
func jksOf(aliases []string, certificates ...[]byte) []byte {
	text := func(b []byte, s string) []byte { return append(binary.BigEndian.AppendUint16(b, uint16(len(s))), s...) }
	b := binary.BigEndian.AppendUint32(nil, jksMagic)
	b = binary.BigEndian.AppendUint32(b, 2)
	b = binary.BigEndian.AppendUint32(b, uint32(len(certificates)))
	for i, der := range certificates {
		b = text(binary.BigEndian.AppendUint32(b, jksTrustedEntry), aliases[i])
		b = text(append(b, make([]byte, 8)...), "X.509")
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(der))), der...)
	}
	return append(b, make([]byte, sha1.Size)...)
}

func TestUnreadableCertificateInATrustStoreIsSkipped(t *testing.T) {
	ca, old := mustCA(t, "test CA"), mustCA(t, "old-ca")
	odd := withUnderscore(t, old, old.cert.Raw)
	p12, err := sealPKCS12("password", []safeBag{trustedBag(odd, "old"), trustedBag(ca.cert.Raw, "new")})
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		format, alias, password string
		store, alone            []byte
	}{
		{"PEM", "kafka0", "", slices.Concat(pemCertificate(odd), ca.Certificate()), pemCertificate(odd)},
		{"JKS", "old", "", jksOf([]string{"old", "new"}, odd, ca.cert.Raw), jksOf([]string{"old"}, odd)},
		{"PKCS12", "old", "password", p12, nil},
	} {
		t.Run(tt.format, func(t *testing.T) {
			f, o := pemFiles(t, ca)
			f.set("trust", tt.store)
			o.TruststoreType, o.TruststorePassword = tt.format, passwords(tt.password, "").Store
			s := mustServer(t, o)
			want := `the trust store's certificate "` + tt.alias + `" (CN=old_ca) cannot be read`
			if !strings.Contains(strings.Join(s.Warnings(), "\n"), want) {
				t.Errorf("warnings: %q, want %s", s.Warnings(), want)
			}
			addr, _ := listen(t, s, defaultMapper(t))
			client := mustIssue(t, ca, DevCertificate{CommonName: "alice", Client: true})
			if err := dial(addr, &tls.Config{RootCAs: pool(ca.Certificate()), ServerName: "localhost", Certificates: clientPair(t, client)}); err != nil {
				t.Errorf("the authority beside it: %v", err)
			}
			if tt.alone == nil {
				return
			}
			f.set("trust", tt.alone)
			if _, err := NewServer(o); err == nil || !strings.Contains(err.Error(), "CN=old_ca") {
				t.Errorf("alone: %v", err)
			}
		})
	}
}

func TestRejectionOfAnUnreadableClientCertificateIsExplained(t *testing.T) {
	ca := mustCA(t, "test CA")
	_, o := pemFiles(t, ca)
	s := mustServer(t, o)
	pair := clientPair(t, mustIssue(t, ca, DevCertificate{CommonName: "old-ca", Client: true}))[0]
	odd := tls.Certificate{PrivateKey: pair.PrivateKey, Certificate: [][]byte{withUnderscore(t, ca, pair.Certificate[0])}}
	// A pipe would not do: it has no buffer, and the server sends its alert while the client is still writing.
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go tls.Dial("tcp", listener.Addr().String(), &tls.Config{RootCAs: pool(ca.Certificate()), ServerName: "localhost", MaxVersion: tls.VersionTLS12,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &odd, nil }})
	server, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	err = ExplainHandshake(tls.Server(server, s.Config()).Handshake())
	if err == nil || !strings.Contains(err.Error(), "docs/reference/security.md") || !strings.Contains(err.Error(), "PrintableString") {
		t.Error(err)
	}
}

// A key store whose own certificate cannot be read is an error. A broker that started without the key would hide the fault.
func TestUnreadableCertificateOfAKeyIsNamed(t *testing.T) {
	ca, old := mustCA(t, "test CA"), mustCA(t, "old-ca")
	pair, err := old.Pair()
	if err != nil {
		t.Fatal(err)
	}
	pair.Chain = pemCertificate(withUnderscore(t, old, old.cert.Raw))
	f, o := pemFiles(t, ca)
	f.set("key", pair.Joined())
	if _, err := NewServer(o); err == nil || !strings.Contains(err.Error(), "CN=old_ca") {
		t.Error(err)
	}
}
