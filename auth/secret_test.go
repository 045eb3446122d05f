package auth

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSecretsShowNothing(t *testing.T) {
	s := NewSecret("hunter2")
	type inside struct {
		Exported   Secret
		unexported Secret
		pointer    *Secret
		list       []Secret
		byName     map[string]Secret
	}
	in := inside{Exported: s, unexported: s, pointer: &s, list: []Secret{s}, byName: map[string]Secret{"a": s}}
	var out strings.Builder
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%X", "%d", "%08b", "%t", "%c", "%U", "%e"} {
		fmt.Fprintf(&out, verb+"\n", s)
		fmt.Fprintf(&out, verb+"\n", &s)
		fmt.Fprintf(&out, verb+"\n", in)
		fmt.Fprintf(&out, verb+"\n", &in)
		fmt.Fprintf(&out, verb+"\n", []any{s, in})
	}
	fmt.Fprintln(&out, s, in)
	var log bytes.Buffer
	slog.New(slog.NewJSONHandler(&log, nil)).Info("a", "secret", s, "in", in)
	slog.New(slog.NewTextHandler(&log, nil)).Info("a", "secret", s, "in", in)
	j, err := json.Marshal(map[string]any{"a": s, "b": in, "c": map[Secret]int{s: 1}})
	if err != nil {
		t.Fatal(err)
	}
	all := out.String() + log.String() + string(j)
	for _, leak := range []string{"hunter2", fmt.Sprintf("%x", "hunter2"), fmt.Sprintf("%X", "hunter2")} {
		if strings.Contains(all, leak) {
			t.Fatalf("%s is in\n%s", leak, all)
		}
	}
	if s.String() != "[redacted]" || s.GoString() != "[redacted]" || s.Reveal() != "hunter2" {
		t.Fatal(s.String())
	}
}

func TestSecretsCompare(t *testing.T) {
	if !NewSecret("a").Equal(NewSecret("a")) || NewSecret("a").Equal(NewSecret("b")) || NewSecret("a").Equal(NewSecret("ab")) ||
		!NewSecret("").Equal(Secret{}) || !NewSecret("").IsEmpty() {
		t.Fatal("secrets do not compare")
	}
}

// A comparison that ends at the first difference reveals by its duration how much of a guess was
// right. This package and its mechanisms compare secrets by crypto/subtle or crypto/hmac; the
// other comparisons of bytes are listed here.
func TestSecretsAreComparedInConstantTime(t *testing.T) {
	public := map[string]int{ // comparisons of public data, by file
		"kerberos/accept.go":  2, // names, addresses
		"kerberos/crypt.go":   1, // the header inside a token that has been decrypted
		"kerberos/keys.go":    1, // names
		"kerberos/account.go": 1, // names
	}
	for _, dir := range []string{".", "bearer", "kerberos"} {
		files, err := filepath.Glob(filepath.Join(dir, "*.go"))
		if err != nil || len(files) == 0 {
			t.Fatal(dir, err)
		}
		constantTime := 0
		for _, path := range files {
			if strings.HasSuffix(path, "_test.go") {
				continue
			}
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, text, 0)
			if err != nil {
				t.Fatal(err)
			}
			early := 0
			ast.Inspect(file, func(n ast.Node) bool {
				s, ok := n.(*ast.SelectorExpr)
				if !ok {
					return true
				}
				from, ok := s.X.(*ast.Ident)
				if !ok {
					return true
				}
				switch from.Name + "." + s.Sel.Name {
				case "bytes.Equal", "bytes.Compare", "reflect.DeepEqual", "slices.Equal":
					early++
				case "subtle.ConstantTimeCompare", "hmac.Equal":
					constantTime++
				}
				return true
			})
			if early != public[filepath.ToSlash(path)] {
				t.Errorf("%s compares bytes %d times in variable time; %d of these are known to be public", path, early, public[filepath.ToSlash(path)])
			}
		}
		if dir == "." && constantTime == 0 {
			t.Error("nothing is compared in constant time")
		}
	}
}
