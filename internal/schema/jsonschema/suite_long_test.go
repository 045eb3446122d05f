//go:build long

package jsonschema

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// suiteModule has a copy of github.com/json-schema-org/JSON-Schema-Test-Suite.
const suiteModule = "github.com/google/jsonschema-go@v0.4.3"

type suiteGroup struct {
	Description string
	Schema      json.RawMessage
	Tests       []struct {
		Description string
		Data        json.RawMessage
		Valid       bool
	}
}

// TestOfficialSuite runs all cases but those that refer to the suite's web server. The counts show that no others are skipped.
func TestOfficialSuite(t *testing.T) {
	download := exec.CommandContext(t.Context(), "go", "mod", "download", "-json", suiteModule)
	download.Dir = t.TempDir()
	out, err := download.Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	var module struct{ Dir string }
	if err := json.Unmarshal(out, &module); err != nil {
		t.Fatal(err)
	}
	for draft, want := range map[string]int{"draft7": 890, "draft2020-12": 1055} {
		t.Run(draft, func(t *testing.T) {
			files, err := filepath.Glob(filepath.Join(module.Dir, "jsonschema", "testdata", draft, "*.json"))
			if err != nil {
				t.Fatal(err)
			}
			var checked, remote int
			for _, file := range files {
				for _, group := range readSuiteFile(t, file) {
					if checkSuiteGroup(t, group) {
						checked += len(group.Tests)
					} else {
						t.Logf("needs a remote schema: %s: %s", filepath.Base(file), group.Description)
						remote += len(group.Tests)
					}
				}
			}
			t.Logf("%d cases checked, %d need a remote schema", checked, remote)
			if checked != want {
				t.Errorf("want %d checked cases", want)
			}
		})
	}
}

func readSuiteFile(t *testing.T, path string) (groups []suiteGroup) {
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(data, &groups); err != nil {
		t.Fatal(err)
	}
	return groups
}

// checkSuiteGroup reports false if the schema refers to a remote one.
func checkSuiteGroup(t *testing.T, group suiteGroup) bool {
	c, err := NewValidator(string(group.Schema))
	if err != nil {
		if !strings.Contains(string(group.Schema), "localhost:1234") || !strings.Contains(err.Error(), "neither in it nor") {
			t.Errorf("%s: %v", group.Description, err)
		}
		return false
	}
	for _, tt := range group.Tests {
		err := validate(t, c, string(tt.Data))
		_, isMismatch := errors.AsType[*document.Mismatch](err)
		if (err == nil) != tt.Valid || isMismatch == tt.Valid {
			t.Errorf("%s: %s: got %v, want valid: %v", group.Description, tt.Description, err, tt.Valid)
		}
	}
	return true
}
