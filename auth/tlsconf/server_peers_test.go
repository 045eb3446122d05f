//go:build peers

package tlsconf

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

func TestOpenSSLClient(t *testing.T) {
	tools.Need(t, "openssl")
	dir := t.TempDir()
	write := func(name string, b []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	ca := mustCA(t, "ca")
	caFile := write("ca.pem", ca.Certificate())
	client := write("client.pem", mustIssue(t, ca, DevCertificate{CommonName: "alice", Client: true}).Joined())
	key := write("key.pem", mustIssue(t, ca, testServer).Joined())
	s := mustServer(t, Options{KeystoreType: "PEM", KeystoreLocation: key, TruststoreType: "PEM", TruststoreLocation: caFile, ClientAuth: "required"})
	mapper, _ := ParseMapper("")
	addr, who := listen(t, s, mapper)
	for _, tt := range []struct {
		args []string
		ok   bool
	}{
		{[]string{"-tls1_3", "-cert", client, "-key", client}, true},
		{[]string{"-tls1_2", "-cert", client, "-key", client}, true},
		{[]string{"-tls1_1", "-cert", client, "-key", client, "-cipher", "DEFAULT@SECLEVEL=0"}, false},
		{[]string{"-tls1_2"}, false},
		{[]string{"-tls1_3"}, false},
	} {
		args := append([]string{"s_client", "-connect", addr, "-CAfile", caFile, "-verify_return_error", "-servername", "localhost", "-quiet"}, tt.args...)
		cmd := exec.Command("openssl", args...)
		in, err := cmd.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		out, err := cmd.CombinedOutput()
		in.Close()
		got := <-who
		if greeted := bytes.Contains(out, []byte("hello")); greeted != tt.ok || (got == "User:CN=alice") != tt.ok {
			t.Errorf("%v: %s %v\n%s", tt.args, got, err, out)
		}
	}
}
