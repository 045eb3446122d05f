package testbroker_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

const (
	rootModule = "github.com/barnabas-broker/barnabas"
	goModule   = rootModule + "/testbroker"
)

// goFiles returns the Go files in a folder of the repository.
func goFiles(t *testing.T, pattern string) []string {
	files, _ := filepath.Glob("../../../" + pattern + "/*.go")
	if len(files) == 0 {
		t.Fatalf("%s has no Go files", pattern)
	}
	return files
}

// The application has older versions of two modules that the program uses too. Importing brokertest raises both, and Go's version.
// Empty modules stand in for the two, so that the test needs no network.
func TestImportAddsOneModuleAndRaisesNoVersion(t *testing.T) {
	if err := testkit.DependOn(slices.Concat(goFiles(t, "testbroker"), goFiles(t, "testbroker/*/*"), []string{"../../../testbroker/go.mod"})...); err != nil {
		t.Fatal(err)
	}
	for _, goVersion := range []string{"1.17", "1.19", "1.21", "1.24", "1.24.0", "1.25.0"} {
		dir := t.TempDir()
		write(t, dir, map[string]string{
			"go.mod": fmt.Sprintf(`module example.com/app
go %s
require (
	github.com/aws/aws-sdk-go-v2 v1.41.0
	github.com/twmb/franz-go v1.20.7
)
replace github.com/aws/aws-sdk-go-v2 => ./aws
replace github.com/twmb/franz-go => ./franz
replace %s => %q
`, goVersion, goModule, repository(t)+"/testbroker"),
			"app.go":             "package app\nimport _ `github.com/aws/aws-sdk-go-v2/aws`\nimport _ `github.com/twmb/franz-go/pkg/kgo`",
			"aws/go.mod":         "module github.com/aws/aws-sdk-go-v2",
			"aws/aws/a.go":       "package aws",
			"franz/go.mod":       "module github.com/twmb/franz-go",
			"franz/pkg/kgo/a.go": "package kgo",
		})
		tidy := func() []string {
			if out, err := shell(t, dir, []string{"GOPROXY=off", "GOWORK=off"}, "go mod tidy"); err != nil {
				t.Fatalf("go %s: %v\n%s", goVersion, err, out)
			}
			return strings.Split(read(t, dir+"/go.mod"), "\n")
		}
		before := tidy()
		write(t, dir, map[string]string{"app_test.go": "package app\nimport _ `" + goModule + "`"})
		after := tidy()
		others := slices.DeleteFunc(slices.Clone(after), func(line string) bool { return strings.HasPrefix(line, "\t"+goModule+" v") })
		if len(after) != len(before)+1 || !slices.Equal(others, before) {
			t.Errorf("go.mod has changed from\n%s\nto\n%s", strings.Join(before, "\n"), strings.Join(after, "\n"))
		}
	}
}

// exportedAPI returns the type of each exported name of a package, with the tags of fields and the values of constants.
func exportedAPI(t *testing.T, folder string) map[string]string {
	api := map[string]string{}
	for _, name := range goFiles(t, folder) {
		file, err := parser.ParseFile(token.NewFileSet(), name, read(t, name), parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(name, "_test.go") || !ast.FileExports(file) {
			continue
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				owner := ""
				if n.Recv != nil {
					owner = strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*") + "."
				}
				if (owner == "" || ast.IsExported(owner)) && !strings.HasSuffix(n.Name.Name, "JSON") {
					api[owner+n.Name.Name] = types.ExprString(n.Type)
				}
				return false
			case *ast.ValueSpec:
				api[n.Names[0].Name] = types.ExprString(n.Values[0])
			case *ast.TypeSpec:
				api[n.Name.Name] = types.ExprString(n.Type)
				ast.Inspect(n.Type, func(part ast.Node) bool {
					if field, ok := part.(*ast.Field); ok && field.Tag != nil {
						api[n.Name.Name] += field.Tag.Value
					}
					return true
				})
			}
			return true
		})
	}
	return api
}

// The module cannot import brokertest, so it repeats the types. A test can move between the two only while they stay the same.
func TestGoModuleHasTheCallsOfBrokertest(t *testing.T) {
	inProcess, module := exportedAPI(t, "brokertest"), exportedAPI(t, "testbroker")
	comment := read(t, "../../../testbroker/doc.go")
	for _, name := range slices.Sorted(maps.Keys(inProcess)) {
		declared, exists := module[name]
		isListed := strings.Contains(comment, "- There is no "+strings.TrimPrefix(name, "Broker.")+".")
		if exists == isListed {
			t.Errorf("%s must be either in testbroker, or among the differences in its doc.go", name)
		}
		if exists && declared != inProcess[name] {
			t.Errorf("%s is\n%s in testbroker, and\n%s in brokertest", name, declared, inProcess[name])
		}
		delete(module, name)
	}
	if len(module) > 0 {
		t.Errorf("only testbroker has %v", module)
	}
}
