package references_test

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/barnabas-broker/barnabas/tests/internal/markdown"
)

type set = map[string]bool

// tree is what exists in the repository.
type tree struct {
	text     map[string]string // content of each text file
	paths    set               // files and directories
	tails    set               // each path without any number of its first directories
	targets  set               // of make
	settings set               // keys of all scopes
	values   set               // of the Helm chart, with their parents: image.tag
	flags    map[string]set    // of each command, such as "barnabas topic create"; none for a group of commands
	packages set               // names of our packages
	types    set               // names of our types
	declared set               // pkg.Name, Type.member, pkg.Type.member and pkg.member
	words    set               // identifiers and dotted names in code and strings of any language, but not in Go's comments
}

var readTree = sync.OnceValues(func() (*tree, error) {
	root := os.DirFS("../../..")
	files, err := markdown.Files(root)
	if err != nil {
		return nil, err
	}
	tr := &tree{text: map[string]string{}, flags: map[string]set{}}
	for _, s := range []*set{&tr.paths, &tr.tails, &tr.targets, &tr.settings, &tr.values, &tr.packages, &tr.types, &tr.declared, &tr.words} {
		*s = set{}
	}
	for _, name := range files {
		tr.addPath(name)
		// This package names what does not exist.
		foreign := strings.HasPrefix(name, "tests/docs/references/")
		if path.Ext(name) != ".md" && (foreign || strings.Contains(name, "/testdata/")) {
			continue
		}
		content, err := fs.ReadFile(root, name)
		if err != nil {
			return nil, err
		}
		if err := tr.addFile(name, string(content)); err != nil {
			return nil, err
		}
	}
	tr.addCommands(tr.text["docs/reference/cli.md"])
	tr.addValues(tr.text["deploy/helm/barnabas/values.yaml"])
	return tr, tr.addSettings(tr.text["internal/config/keys.json"])
})

func theTree(t *testing.T) *tree {
	t.Helper()
	tr, err := readTree()
	if err != nil {
		t.Fatal(err)
	}
	return tr
}

func (tr *tree) addPath(name string) {
	for ; name != "."; name = path.Dir(name) {
		tr.paths[name] = true
		for tail, more := name, true; more; _, tail, more = strings.Cut(tail, "/") {
			tr.tails[tail] = true
		}
	}
}

var rule = regexp.MustCompile(`(?m)^([a-z][\w -]*):([^=]|$)`)

func (tr *tree) addFile(name, content string) error {
	if strings.ContainsRune(content, 0) {
		return nil
	}
	tr.text[name] = content
	switch {
	case path.Ext(name) == ".md":
		return nil
	case path.Ext(name) == ".go":
		return tr.addGo(name, content)
	case name == "Makefile":
		for _, m := range rule.FindAllStringSubmatch(content, -1) {
			for target := range strings.FieldsSeq(m[1]) {
				tr.targets[target] = true
			}
		}
	}
	tr.addWords(content)
	return nil
}

func (tr *tree) addWords(text string) {
	separates := func(r rune) bool {
		return !(('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z') || ('0' <= r && r <= '9') || r == '_' || r == '.')
	}
	for dotted := range strings.FieldsFuncSeq(text, separates) {
		tr.words[strings.Trim(dotted, ".")] = true
		for word := range strings.SplitSeq(dotted, ".") {
			tr.words[word] = true
		}
	}
}

func (tr *tree) addGo(name, content string) error {
	file, err := parser.ParseFile(token.NewFileSet(), name, content, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	pkg := strings.TrimSuffix(file.Name.Name, "_test")
	tr.packages[pkg] = true
	declareMember := func(owner, member string) {
		tr.declared[owner+"."+member] = true
		tr.declared[pkg+"."+owner+"."+member] = true
		tr.declared[pkg+"."+member] = true
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Ident:
			tr.words[n.Name] = true
		case *ast.BasicLit:
			tr.addWords(n.Value)
		case *ast.SelectorExpr: // this is how the names of libraries become known
			if x, ok := n.X.(*ast.Ident); ok {
				tr.words[x.Name+"."+n.Sel.Name] = true
			}
		case *ast.FuncDecl:
			tr.declared[pkg+"."+n.Name.Name] = true
			if n.Recv != nil {
				declareMember(typeName(n.Recv.List[0].Type), n.Name.Name)
			}
		case *ast.ValueSpec:
			for _, name := range n.Names {
				tr.declared[pkg+"."+name.Name] = true
			}
		case *ast.TypeSpec:
			tr.types[n.Name.Name] = true
			tr.declared[pkg+"."+n.Name.Name] = true
			for _, member := range members(n.Type) {
				declareMember(n.Name.Name, member)
			}
		}
		return true
	})
	return nil
}

// typeName returns the name of a receiver's type, without star and type parameters.
func typeName(receiver ast.Expr) string {
	for n := range ast.Preorder(receiver) {
		if ident, ok := n.(*ast.Ident); ok {
			return ident.Name
		}
	}
	return ""
}

// members returns the fields of a struct or the methods of an interface.
func members(t ast.Expr) (names []string) {
	var fields []*ast.Field
	switch t := t.(type) {
	case *ast.StructType:
		fields = t.Fields.List
	case *ast.InterfaceType:
		fields = t.Methods.List
	}
	for _, field := range fields {
		for _, name := range field.Names {
			names = append(names, name.Name)
		}
	}
	return names
}

func (tr *tree) addSettings(table string) error {
	var scopes map[string][]struct{ Name string }
	if err := json.Unmarshal([]byte(table), &scopes); err != nil {
		return err
	}
	for _, keys := range scopes {
		for _, key := range keys {
			tr.settings[key.Name] = true
		}
	}
	return nil
}

var yamlKey = regexp.MustCompile(`(?m)^((?:  )*)(\w+):`)

func (tr *tree) addValues(yaml string) {
	var keys []string
	for _, m := range yamlKey.FindAllStringSubmatch(yaml, -1) {
		depth := min(len(m[1])/2, len(keys))
		keys = append(keys[:depth], m[2])
		tr.values[strings.Join(keys, ".")] = true
	}
}

var longFlag = regexp.MustCompile(`--[a-z][a-z-]*`)

// addCommands reads the reference of the commands, which another test holds equal to the program's help.
func (tr *tree) addCommands(page string) {
	_, reference, _ := strings.Cut(page, "\n## Reference\n")
	sections := strings.Split(reference, "\n### ")
	for _, section := range sections[1:] {
		command, help, _ := strings.Cut(section, "\n")
		if strings.Contains(help, "[common flags]") {
			help += sections[0]
		}
		tr.flags[command] = set{"--help": true}
		for _, flag := range longFlag.FindAllString(help, -1) {
			tr.flags[command][flag] = true
		}
		for i := strings.LastIndex(command, " "); i > 0; i = strings.LastIndex(command, " ") {
			command = command[:i]
			tr.flags[command] = nil
		}
	}
}
