package mutation

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/overlay"
)

const (
	module = "github.com/barnabas-broker/barnabas/"
	root   = "../../.."
)

// searched has the packages that serve clients. Package acl is not among them: it is what a check calls, and its own tests compare
// it with a reference.
var searched = []string{"./broker/...", "./internal/adminapi/...", "./internal/node/..."}

// check is a place in the code where a permission is checked.
type check struct {
	name string // the file, the function and the expression; unlike a position, it rarely changes
	key  string // see testdata/mutation.go; without the variant
	file *sourceFile

	// The fields below are zero for the call of a function that contains checks. Such a call is not wrapped: the checks inside
	// find it on the stack.
	wrapper    string // a function of testdata/mutation.go
	variant    string // a Go expression; see variantOf
	start, end int    // of the expression, in bytes
}

// sourceFile is a Go file of the product, with the types of its package.
type sourceFile struct {
	name   string // relative to the root
	text   []byte
	syntax *ast.File
	info   *types.Info
}

// finder collects the checks of the product.
type finder struct {
	positions *token.FileSet
	files     []*sourceFile
	checks    []*check
	found     map[ast.Expr]bool
	hasCheck  map[string]bool // the full names of the functions that contain a check
}

// findChecks returns all checks. They are of three kinds:
//
//   - A call that takes an operation and a resource, and returns a bool or a decision, such as h.Authorize(r, acl.Read, topic).
//   - An expression in [otherChecks].
//   - A call of a helper: a short function with a check, which several places call or pass on as a filter. Each of those places
//     relies on the check, and could lose its call alone.
func findChecks(t *testing.T) []*check {
	t.Helper()
	f := &finder{positions: token.NewFileSet(), found: map[ast.Expr]bool{}, hasCheck: map[string]bool{}}
	f.load(t)
	f.inspect(f.addIfAuthorization)
	for _, other := range otherChecks {
		before := len(f.checks)
		f.inspect(func(file *sourceFile, path []ast.Node, e ast.Expr) {
			if strings.HasPrefix(file.name, other.path) && other.matches(e) {
				f.add(file, path, e, other.wrapper, `""`)
			}
		})
		if len(f.checks) == before {
			t.Errorf("%s no longer has the check %s: adapt otherChecks to the code", other.path, other.expression)
		}
	}
	for f.addCallsOfHelpers() { // a helper's caller can be a helper too
	}
	slices.SortStableFunc(f.checks, func(a, b *check) int { return cmp.Compare(a.file.name, b.file.name) })
	return f.checks
}

// listedPackage is what go list says about a package.
type listedPackage struct {
	ImportPath, Dir, Export string
	GoFiles, Deps           []string
	DepOnly                 bool
}

// load parses the searched packages, and checks their types against the compiled packages that they import.
func (f *finder) load(t *testing.T) {
	t.Helper()
	list := overlay.Command(t, "go", append([]string{"list", "-export", "-deps", "-json=ImportPath,Dir,Export,GoFiles,Deps,DepOnly"}, searched...)...)
	list.Dir, list.Stderr = root, os.Stderr
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	exports := map[string]string{}
	config := types.Config{Importer: importer.ForCompiler(f.positions, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); { // a package follows its imports
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			t.Fatal(err)
		}
		exports[p.ImportPath] = p.Export
		folder := strings.TrimPrefix(p.ImportPath, module)
		if p.DepOnly || folder == "broker/internal/fixture" || !slices.Contains(p.Deps, module+"auth") {
			continue
		}
		info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{}}
		var parsed []*ast.File
		for _, name := range p.GoFiles {
			file := &sourceFile{name: folder + "/" + name, info: info}
			if file.text, err = os.ReadFile(filepath.Join(root, file.name)); err != nil {
				t.Fatal(err)
			}
			if file.syntax, err = parser.ParseFile(f.positions, file.name, file.text, parser.SkipObjectResolution); err != nil {
				t.Fatal(err)
			}
			parsed, f.files = append(parsed, file.syntax), append(f.files, file)
		}
		if _, err := config.Check(p.ImportPath, f.positions, parsed, info); err != nil {
			t.Fatal(err)
		}
	}
}

// inspect calls visit for each expression in a function. path has the nodes around it, beginning with the function's declaration.
func (f *finder) inspect(visit func(file *sourceFile, path []ast.Node, e ast.Expr)) {
	for _, file := range f.files {
		for _, declaration := range file.syntax.Decls {
			if _, isFunction := declaration.(*ast.FuncDecl); !isFunction {
				continue
			}
			ast.PreorderStack(declaration, nil, func(n ast.Node, path []ast.Node) bool {
				if e, isExpression := n.(ast.Expr); isExpression {
					visit(file, path, e)
				}
				return true
			})
		}
	}
}

// addIfAuthorization adds an expression if it asks whether an operation on a resource is allowed.
func (f *finder) addIfAuthorization(file *sourceFile, path []ast.Node, e ast.Expr) {
	call, isCall := e.(*ast.CallExpr)
	if !isCall {
		return
	}
	hasResource := file.argument(call, "acl.Resource") != nil || file.argument(call, "acl.ResourceType") != nil
	if file.argument(call, "acl.Operation") == nil || !hasResource {
		return
	}
	parent := path[len(path)-1]
	if _, isUnused := parent.(*ast.ExprStmt); isUnused {
		f.found[call] = true
		return // the call only records a denial that another check has decided
	}
	selector, _ := parent.(*ast.SelectorExpr)
	switch result := file.typeOf(call); {
	case result == "bool":
		f.add(file, path, call, "Allows", file.variantOf(path, call))
	case result == "acl.Decision" && selector != nil && selector.Sel.Name == "Reason":
		f.add(file, path, call, "Reason", file.variantOf(path, call))
	case result == "acl.Decision":
		f.add(file, path, call, "Decision", file.variantOf(path, call))
	}
}

// variantOf returns a Go expression that distinguishes the uses of a check. One line can check the permissions of several of Kafka's
// APIs, of all methods of our own API, or for several types of resources. Each use is a mutation of its own. Otherwise a test of one
// method would count for all of them.
func (s *sourceFile) variantOf(path []ast.Node, call *ast.CallExpr) string {
	op, resource := s.argument(call, "acl.Operation"), s.argument(call, "acl.Resource")
	if s.isParameter(path, op) && (resource == nil || s.isParameter(path, resource)) {
		return `""` // the function passes the question on, and its callers are checks themselves
	}
	var parts []string
	if r := s.argument(call, "*network.Request"); r != nil {
		parts = []string{"mutation.NameOf((" + types.ExprString(r) + ").API)"}
	}
	if s.name == "internal/adminapi/mux.go" {
		parts = []string{"m.Name"}
	}
	// Context.Operations asks for every operation in turn, only to report the results in a bit field.
	if _, isVariable := op.(*ast.Ident); isVariable && !s.isParameter(path, op) && path[0].(*ast.FuncDecl).Name.Name != "Operations" {
		parts = append(parts, types.ExprString(op)+".Name()")
	}
	if _, isBuiltHere := resource.(*ast.CallExpr); resource != nil && !isBuiltHere && !isLiteral(resource) && !s.isParameter(path, resource) {
		parts = append(parts, types.ExprString(resource)+".Type.Name()")
	}
	return cmp.Or(strings.Join(parts, `+" "+`), `""`)
}

func isLiteral(e ast.Expr) bool {
	_, ok := e.(*ast.CompositeLit)
	return ok
}

// maxHelperLines separates helpers from functions that do a handler's work and check a permission on the way.
const maxHelperLines = 20

// addCallsOfHelpers adds the calls of the helpers that are known so far. It reports whether it has added any.
func (f *finder) addCallsOfHelpers() bool {
	isShort := map[string]bool{}
	for _, file := range f.files {
		for _, declaration := range file.syntax.Decls {
			if function, ok := declaration.(*ast.FuncDecl); ok {
				lines := f.positions.Position(function.End()).Line - f.positions.Position(function.Pos()).Line
				isShort[file.fullName(function)] = lines < maxHelperLines
			}
		}
	}
	isHelper := func(function *types.Func) bool {
		return function != nil && f.hasCheck[function.FullName()] && isShort[function.FullName()] && returnsVerdict(function)
	}
	isFilter := func(function *types.Func) bool {
		return isHelper(function) && function.Signature().Results().At(0).Type() == types.Typ[types.Bool]
	}
	before := len(f.checks)
	calls := map[string][]func(){}
	f.inspect(func(file *sourceFile, path []ast.Node, e ast.Expr) {
		call, isCall := e.(*ast.CallExpr)
		if !isCall || f.found[call] {
			return
		}
		callee := file.function(call.Fun)
		if callee == nil {
			return
		}
		path = slices.Clone(path)
		add := func() {
			c := f.add(file, path, call, "", "")
			c.key = fmt.Sprintf("%s:%d %s", filepath.Base(file.name), f.positions.Position(call.Lparen).Line, callee.Name())
		}
		if isHelper(callee) {
			calls[callee.FullName()] = append(calls[callee.FullName()], add)
		} else if slices.ContainsFunc(call.Args, func(argument ast.Expr) bool { return isFilter(file.function(argument)) }) {
			add()
		}
	})
	for _, callee := range slices.Sorted(maps.Keys(calls)) {
		if len(calls[callee]) > 1 {
			for _, add := range calls[callee] {
				add()
			}
		}
	}
	return len(f.checks) > before
}

// returnsVerdict reports whether the caller of a function can act on its check. That is not so if the function has no result. Nor is it
// if the result has a closure, whose check runs when the call is no longer on the stack. The variants of that check distinguish the callers.
func returnsVerdict(function *types.Func) bool {
	results := function.Signature().Results()
	return results.Len() > 0 && !hasClosure(results.At(0).Type())
}

func hasClosure(t types.Type) bool {
	switch t := t.Underlying().(type) {
	case *types.Signature:
		return true
	case *types.Struct:
		return slices.ContainsFunc(slices.Collect(t.Fields()), func(field *types.Var) bool { return hasClosure(field.Type()) })
	}
	return false
}

func (f *finder) add(file *sourceFile, path []ast.Node, e ast.Expr, wrapper, variant string) *check {
	function := path[0].(*ast.FuncDecl)
	f.found[e] = true
	f.hasCheck[file.fullName(function)] = true
	name := fmt.Sprintf("%s %s: %s", file.name, function.Name.Name, types.ExprString(e))
	c := &check{name: name, key: fmt.Sprint(len(f.checks)), file: file, wrapper: wrapper, variant: variant}
	for n := 2; slices.ContainsFunc(f.checks, func(other *check) bool { return other.name == c.name }); n++ {
		c.name = fmt.Sprintf("%s #%d", name, n)
	}
	if wrapper != "" {
		c.start, c.end = f.positions.Position(e.Pos()).Offset, f.positions.Position(e.End()).Offset
	}
	f.checks = append(f.checks, c)
	return c
}

// typeOf returns the type of an expression, with the short names of packages.
func (s *sourceFile) typeOf(e ast.Expr) string {
	return types.TypeString(s.info.TypeOf(e), (*types.Package).Name)
}

// argument returns the first argument of a type, or nil.
func (s *sourceFile) argument(call *ast.CallExpr, typeName string) ast.Expr {
	i := slices.IndexFunc(call.Args, func(e ast.Expr) bool { return s.typeOf(e) == typeName })
	if i < 0 {
		return nil
	}
	return call.Args[i]
}

// isParameter reports whether an expression is a parameter of the innermost function around it.
func (s *sourceFile) isParameter(path []ast.Node, e ast.Expr) bool {
	name, isName := e.(*ast.Ident)
	if !isName {
		return false
	}
	signature := path[0].(*ast.FuncDecl).Type
	for _, n := range path {
		if closure, ok := n.(*ast.FuncLit); ok {
			signature = closure.Type
		}
	}
	declared := s.info.Uses[name].Pos()
	return signature.Params.Pos() <= declared && declared < signature.Params.End()
}

// function returns the function or method that an expression names, or nil.
func (s *sourceFile) function(e ast.Expr) *types.Func {
	name, _ := e.(*ast.Ident)
	if selector, ok := e.(*ast.SelectorExpr); ok {
		name = selector.Sel
	}
	function, _ := s.info.Uses[name].(*types.Func)
	if function == nil {
		return nil
	}
	return function.Origin()
}

func (s *sourceFile) fullName(function *ast.FuncDecl) string {
	return s.info.Defs[function.Name].(*types.Func).FullName()
}

// runtimePackage is where the overlay puts testdata/mutation.go.
const runtimePackage = "internal/mutation"

// wrapChecks returns the sources for an overlay in which each check is wrapped. No line moves, because the keys of calls have lines.
func wrapChecks(t *testing.T, checks []*check) map[string]string {
	t.Helper()
	type insertion struct {
		at   int
		text string
	}
	insertions := map[*sourceFile][]insertion{}
	for _, c := range checks {
		if c.wrapper != "" {
			insertions[c.file] = append(insertions[c.file], insertion{c.start, fmt.Sprintf("mutation.%s(%s, %s, ", c.wrapper, c.key, c.variant)}, insertion{c.end, ")"})
		}
	}
	absolute, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	runtime, err := os.ReadFile("testdata/mutation.go")
	if err != nil {
		t.Fatal(err)
	}
	sources := map[string]string{filepath.Join(absolute, runtimePackage, "mutation.go"): string(runtime)}
	for file, list := range insertions {
		afterPackageName := int(file.syntax.Name.End() - file.syntax.FileStart)
		list = append(list, insertion{afterPackageName, `; import "` + module + runtimePackage + `"`})
		slices.SortStableFunc(list, func(a, b insertion) int { return cmp.Compare(b.at, a.at) })
		text := string(file.text)
		for _, i := range list {
			text = text[:i.at] + i.text + text[i.at:]
		}
		sources[filepath.Join(absolute, file.name)] = text
	}
	return sources
}

// The lists of this package name checks by their text. This test notices a change of that text, long before TestMutations runs.
func TestListedChecksExist(t *testing.T) {
	checks := findChecks(t)
	for _, pair := range coveredChecks {
		for _, name := range append([]string{pair.check}, pair.coveredBy...) {
			if !slices.ContainsFunc(checks, func(c *check) bool { return c.name == withoutVariant(name) }) {
				t.Errorf("coveredChecks has %s, but the code does not", name)
			}
		}
	}
	t.Logf("%d checks", len(checks))
}

// withoutVariant returns the name of a mutation's check.
func withoutVariant(mutation string) string {
	name, _, _ := strings.Cut(mutation, variantSeparator)
	return name
}

// variantSeparator stands between the check and the variant in the name of a mutation.
const variantSeparator = " for "
