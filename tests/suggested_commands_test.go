package tests

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// valueMark stands for a part of a text that is known only at run time.
const valueMark = "\x00"

var (
	// textVerb matches the verbs of package fmt that can print a name. A number needs no check, so %d is not among them.
	textVerb = regexp.MustCompile(`%[-+#.\d\[\]]*[svq]`)
	// commandWithValue matches a value between backticks, or among the words that follow the name of a program.
	commandWithValue = regexp.MustCompile("^[^`]*(`[^`]*`[^`]*)*`[a-z-][^`]*\x00" +
		"|(^|[^`\\w./-])(barnabas|kafka-[a-z-]+\\.sh|chown|chmod|mkdir|rm|mv|cp|scp|tee|kubectl|systemctl|openssl|keytool)( [\\w=:./*-]*[\\w=*-])* [\\w=:./'\"-]*\x00")
)

// isProduct reports whether a file is a part of the program.
func (s source) isProduct() bool {
	isOutside := func(folder string) bool { return strings.HasPrefix(s.name, folder) }
	return !s.isTest() && !slices.ContainsFunc([]string{"tests/", "deploy/", "testbroker/", "internal/testkit/", "internal/base/suggest/"}, isOutside)
}

// constantNames returns the names of the constants of all packages.
func constantNames(all []source) map[string]bool {
	names := map[string]bool{}
	for _, s := range all {
		for _, declaration := range s.file.Decls {
			if d, ok := declaration.(*ast.GenDecl); ok && d.Tok == token.CONST {
				for _, spec := range d.Specs {
					for _, name := range spec.(*ast.ValueSpec).Names {
						names[s.pkg()+"."+name.Name], names[s.file.Name.Name+"."+name.Name] = true, true
					}
				}
			}
		}
	}
	return names
}

// textOf returns the text of a string or of a sum of strings, with valueMark for each part that is not constant.
func textOf(e ast.Expr, isConstant func(string) bool) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value)
		return textVerb.ReplaceAllString(text, valueMark)
	case *ast.BinaryExpr:
		return textOf(e.X, isConstant) + textOf(e.Y, isConstant)
	}
	if isConstant(types.ExprString(e)) {
		return "constant"
	}
	return valueMark
}

// A command that is put together by hand would let a client's name reach the operator's shell unchecked.
func TestCommandsWithNamesAreBuiltBySuggest(t *testing.T) {
	all := sources(t)
	constants := constantNames(all)
	for _, s := range all {
		if !s.isProduct() {
			continue
		}
		isConstant := func(name string) bool { return constants[name] || constants[s.pkg()+"."+name] }
		formats := map[ast.Node]bool{}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.CallExpr:
				if name := types.ExprString(n.Fun); name == "suggest.Command" || name == "suggest.Unlogged" {
					formats[n.Args[0]] = true
				}
			case *ast.BasicLit, *ast.BinaryExpr:
				if sum, ok := n.(*ast.BinaryExpr); ok && sum.Op != token.ADD {
					return true
				}
				if text := textOf(n.(ast.Expr), isConstant); !formats[n] && commandWithValue.MatchString(text) {
					t.Errorf("%s: build this command with suggest.Command: %q", positions.Position(n.Pos()), strings.ReplaceAll(text, valueMark, "%s"))
					return false
				}
				return !formats[n]
			}
			return true
		})
	}
}
