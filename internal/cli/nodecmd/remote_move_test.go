package nodecmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/cli"
)

func TestMoveRejectsWhatASecondRunCannotRepair(t *testing.T) {
	// fileOf returns a node's file whose store has a claim with that name, or is empty.
	fileOf := func(claim string) string {
		store, file := t.TempDir(), filepath.Join(t.TempDir(), "server.properties")
		err := os.WriteFile(file, []byte("barnabas.remote.storage.url=file://"+store), 0o600)
		if err == nil {
			err = os.MkdirAll(filepath.Join(store, "v1/owner"), 0o700)
		}
		if err == nil && claim != "" {
			err = os.WriteFile(filepath.Join(store, "v1/owner", claim), []byte("inherited\n"), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		return file
	}
	own := fileOf("00000001-0000000000000001-0000000000000001")
	other := fileOf("00000001-0000000000000002-0000000000000001")
	for want, files := range map[string][2]string{
		"name the same store":                    {own, own},
		"no cluster has used the old store":      {fileOf(""), own},
		"another cluster has used the new store": {own, other},
	} {
		var out strings.Builder
		args := []string{"remote", "move", files[0], files[1], "--execute"}
		streams := cli.Streams{Stdout: &out, Stderr: &out, Getenv: os.Getenv}
		code := cli.Run(args, streams, Commands(args, streams, "test")...)
		if code != 1 || !strings.Contains(out.String(), want) || strings.Contains(out.String(), "run again") {
			t.Errorf("want %q, got code %d and %q", want, code, out.String())
		}
	}
}
