package tlsconf

import (
	"encoding/pem"
	"strings"
	"testing"
)

func TestTrustStoreWithRevocationListIsRejected(t *testing.T) {
	ca := mustCA(t, "authority")
	f, o := pemFiles(t, ca)
	running := mustServer(t, o)
	f.set("trust", append(ca.Certificate(), pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: []byte("a list")})...))
	_, atStart := NewServer(o)
	_, atReload := running.Reload()
	_, _, asClient := ClientConfig(o, true)

	var r pkcs12Reader
	if err := r.readBag(&safeBag{ID: oidCRLBag}); err != nil {
		t.Fatal(err)
	}
	for what, err := range map[string]error{"start": atStart, "reload": atReload, "client": asClient, "PKCS#12": r.out.CheckTrust()} {
		if err == nil || !strings.Contains(err.Error(), "revocation list") {
			t.Errorf("%s: %v", what, err)
		}
	}
}
