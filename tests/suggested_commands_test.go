package tests

import (
	"encoding/json"
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/testkit/shelltest"
)

// valueMark stands for a part of a text that is known only at run time.
const valueMark = "\x00"

var (
	// textVerb matches the verbs of package fmt that can print a name. A number needs no check, so %d is not among them.
	textVerb = regexp.MustCompile(`%[-+#.\d\[\]]*[svq]`)
	// commandWithValue matches a value between backticks, after a flag that the reader should add, or among the words that follow the name of a program.
	commandWithValue = regexp.MustCompile("^[^`]*(`[^`]*`[^`]*)*`[a-z-][^`]*\x00" +
		"|(add|with|needs) --[a-z-]+[ =]\x00" +
		"|(^|[^`\\w./-])(barnabas|kafka-[a-z-]+\\.sh|chown|chmod|mkdir|rm|mv|cp|scp|tee|kubectl|systemctl|openssl|keytool)" +
		"( [\\w=:./*-]*[\\w=*-])* [\\w=:./'\"-]*\x00")
)

// notCommands are texts that commandWithValue matches, and that suggest nothing.
var notCommands = []string{"internal/base/keys/key.go: barnabas %s", "internal/node/web/monitor/server.go: barnabas %s",
	"internal/config/tiering.go: When `remote.log.copy.disable`"}

// mayUseUnlogged has the places whose commands go straight to a page or a terminal, or have only values that are escaped already.
var mayUseUnlogged = []string{"internal/node/web/console/", "internal/cli/cluster_plan", "internal/cli/cmdline/recordio/", "internal/cli/apply.go",
	"internal/client/apply/execute.go"}

func beginsWithAny(text string, beginnings []string) bool {
	return slices.ContainsFunc(beginnings, func(beginning string) bool { return strings.HasPrefix(text, beginning) })
}

// builderOf returns the name of the function of package suggest that builds a command in n, or "".
func builderOf(n ast.Node) string {
	if call, ok := n.(*ast.CallExpr); ok {
		if name := types.ExprString(call.Fun); name == "suggest.Command" || name == "suggest.Unlogged" {
			return name
		}
	}
	return ""
}

// isProduct reports whether a file is a part of the program.
func (s source) isProduct() bool {
	return !s.isTest() && !beginsWithAny(s.name, []string{"tests/", "deploy/", "testbroker/", "internal/testkit/", "internal/base/suggest/"})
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
			if builder := builderOf(n); builder != "" {
				format := n.(*ast.CallExpr).Args[0]
				formats[format] = true
				if _, isLiteral := format.(*ast.BasicLit); !isLiteral {
					t.Errorf("%s: the format is not checked, so it must be one literal", positions.Position(n.Pos()))
				}
				if builder == "suggest.Unlogged" && !beginsWithAny(s.name, mayUseUnlogged) {
					t.Errorf("%s: this command may reach a log; use suggest.Command", positions.Position(n.Pos()))
				}
			}
			_, isLiteral := n.(*ast.BasicLit)
			if sum, isSum := n.(*ast.BinaryExpr); formats[n] || (!isLiteral && (!isSum || sum.Op != token.ADD)) {
				return true
			}
			text := textOf(n.(ast.Expr), isConstant)
			shown := s.name + ": " + strings.ReplaceAll(text, valueMark, "%s")
			if strings.Contains(text, valueMark) && commandWithValue.MatchString(text) && !beginsWithAny(shown, notCommands) {
				t.Errorf("line %d: build this command with suggest.Command: %q", positions.Position(n.Pos()).Line, shown)
				return false
			}
			return true
		})
	}
}

// Each format of the program gets generated names, and the shells must pass on exactly the words of the format with those names.
func TestEachSuggestedCommandSurvivesTheShells(t *testing.T) {
	formats := map[[2]string]bool{}
	for _, s := range sources(t) {
		for n := range ast.Preorder(s.file) {
			if builder := builderOf(n); builder != "" && s.isProduct() {
				if literal, ok := n.(*ast.CallExpr).Args[0].(*ast.BasicLit); ok {
					format, _ := strconv.Unquote(literal.Value)
					format, _, _ = strings.Cut(strings.ReplaceAll(format, "%d", "7"), " >")
					formats[[2]string{builder, format}] = true
				}
			}
		}
	}
	var lines []string
	var want [][]string
	for _, name := range shelltest.Names(t, 60) {
		for key := range formats {
			format := key[1]
			values := slices.Repeat([]any{name}, strings.Count(format, "%"))
			var texts []string
			if key[0] == "suggest.Unlogged" {
				texts = []string{suggest.Unlogged(format, values...).Text()}
			} else {
				line := suggest.Command(format, values...)
				logged := strconv.Quote(line.Text())
				encoded, _ := json.Marshal(line.Text())
				_, inSentence, _ := strings.Cut(line.String(), "`")
				inSentence, _, _ = strings.Cut(inSentence, "`")
				texts = slices.Compact([]string{line.Text(), logged[1 : len(logged)-1], string(encoded[1 : len(encoded)-1]), inSentence})
			}
			var words []string
			for _, word := range strings.Fields(format) {
				words = append(words, strings.NewReplacer("%s", name, "%v", name).Replace(word))
			}
			for _, text := range texts {
				if text != "" {
					// The function barnabas only prints its arguments, so the programs that other formats name do not run.
					lines, want = append(lines, "barnabas "+text), append(want, words)
				}
			}
		}
	}
	calls := shelltest.Paste(t, lines...)
	if len(calls) != len(lines) || len(lines) < 20*len(formats) || len(formats) < 50 {
		t.Fatalf("%d formats, %d lines and %d calls", len(formats), len(lines), len(calls))
	}
	for i, got := range calls {
		if slices.Equal(got, want[i]) {
			continue
		}
		// An argument that begins with a hyphen has moved behind the flags and "--".
		moved := append(slices.Clone(want[i]), "--")
		if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(moved))) {
			t.Errorf("%s is read as %q, not as %q", lines[i], got, want[i])
		}
	}
}
