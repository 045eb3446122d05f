//go:build peers

package tlsconf

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

func TestRevocationListsOfOpenSSL(t *testing.T) {
	tools.Need(t, "openssl")
	ca := mustCA(t, "authority")
	stolen, other := clientCertificate(t, ca), clientCertificate(t, ca)
	for _, version2 := range []string{"", "crlnumber=number\n"} {
		dir := t.TempDir()
		for name, content := range map[string][]byte{"index": nil, "number": []byte("01\n"),
			"ca": orPanic(ca.Pair()).Joined(), "stolen": pemCertificate(stolen.Leaf.Raw),
			"conf": []byte("[ca]\ndefault_ca=d\n[d]\ndatabase=index\ncertificate=ca\nprivate_key=ca\ndefault_md=sha256\ndefault_crl_days=1\n" + version2)} {
			if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		openssl := func(stdin []byte, args string) []byte {
			cmd := exec.Command("openssl", strings.Fields(args)...)
			cmd.Dir, cmd.Stdin = dir, bytes.NewReader(stdin)
			return orPanic(cmd.Output())
		}
		f, o := pemFiles(t, ca)
		o.CRLFiles = []string{"crl"}
		f.set("crl", openssl(nil, "ca -config conf -gencrl"))
		wantRevoked(t, mustServer(t, o), stolen, false)
		openssl(nil, "ca -config conf -revoke stolen")
		list := openssl(nil, "ca -config conf -gencrl")
		for _, content := range [][]byte{list, openssl(list, "crl -outform DER"), openssl(list, "crl -text")} {
			f.set("crl", content)
			wantRevoked(t, mustServer(t, o), stolen, true)
			wantRevoked(t, mustServer(t, o), other, false)
		}
		f.set("crl", openssl(nil, "ca -config conf -gencrl -md sha1"))
		if _, err := NewServer(o); err == nil || !strings.Contains(err.Error(), "SHA-1") {
			t.Errorf("a list with SHA-1: %v", err)
		}
	}
}
