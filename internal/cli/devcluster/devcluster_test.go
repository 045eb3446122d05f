//go:build unix

package devcluster

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The default directory has a fixed name where all users may write. The user who makes it first could choose the secret
// and the settings of the brokers, and have any file of this user overwritten through a link.
func TestDirectoryOfAnotherUserIsRejected(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	dir := defaultDir()
	if err := os.MkdirAll(filepath.Join(dir, "broker-1.log"), 0o700); err != nil { // so that no broker starts in any case
		t.Fatal(err)
	}
	if err := os.Chown(dir, os.Geteuid()+1, -1); err != nil {
		t.Skip("only root can give a directory to another user")
	}
	var output bytes.Buffer
	if err := Run(t.Context(), Options{Nodes: 3, Port: 9092}, &output); err == nil || !strings.Contains(err.Error(), "another user") {
		t.Errorf("%v: %s", err, output.String())
	}
	if _, err := os.Stat(filepath.Join(dir, secretName)); err == nil {
		t.Error("the secret has been written there")
	}
}
