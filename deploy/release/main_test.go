package main

import (
	"archive/zip"
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/armor"
)

// newKey writes a new private key to a file.
func newKey(t *testing.T) (path string, public openpgp.EntityList) {
	t.Helper()
	entity, err := openpgp.NewEntity("Test", "", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	var text bytes.Buffer
	w, err := armor.Encode(&text, openpgp.PrivateKeyType, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := entity.SerializePrivate(w, nil); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	path = filepath.Join(t.TempDir(), "key.asc")
	if err := os.WriteFile(path, text.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	return path, openpgp.EntityList{entity}
}

func TestWindowsArchiveIsAZip(t *testing.T) {
	out := t.TempDir()
	program := filepath.Join(t.TempDir(), "program")
	if err := os.WriteFile(program, []byte("program"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := writeArchive(options{source: "../..", out: out}, program, "barnabas-1-windows-amd64", "windows"); err != nil {
		t.Fatal(err)
	}
	z, err := zip.OpenReader(filepath.Join(out, "barnabas-1-windows-amd64.zip"))
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	if f, err := z.Open("barnabas-1-windows-amd64/barnabas.exe"); err != nil {
		t.Error(err)
	} else {
		f.Close()
	}
}

func TestChartVersionIsSemantic(t *testing.T) {
	for version, want := range map[string]string{
		"v1.2.3": "1.2.3", "v1.2.3-4-gabc": "1.2.3-4-gabc", "0123abc-dirty": "0.0.0-commit.g0123abc-dirty", "devel": "0.0.0-commit.gdevel",
	} {
		out := t.TempDir()
		if err := writeChart("../helm/barnabas", out, version, ""); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(filepath.Join(out, "barnabas-"+want+".tgz")); err != nil {
			t.Errorf("%s: %v", version, err)
		}
	}
}
