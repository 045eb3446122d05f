package tests

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// The forms that hide an effect. Each text says what to write instead.
const (
	effectInHead       = "the head of an if or a switch has a statement with an effect: write it on a line of its own"
	untestedAssignment = "the head of an if or a switch assigns what its condition does not test: write it on a line of its own"
)

// findHiddenEffects calls report for each head of an if or a switch that hides an effect.
func findHiddenEffects(root ast.Node, report func(at token.Pos, problem string)) {
	checkHead := func(head ast.Stmt, conditions ...ast.Node) {
		if problem := headProblem(head, conditions); problem != "" {
			report(head.Pos(), problem)
		}
	}
	for node := range ast.Preorder(root) {
		switch n := node.(type) {
		case *ast.IfStmt:
			checkHead(n.Init, n.Cond)
		case *ast.SwitchStmt:
			checkHead(n.Init, conditionsOf(n)...)
		case *ast.TypeSwitchStmt:
			checkHead(n.Init, n.Assign)
		}
	}
}

// headProblem judges the statement before the semicolon of an if or a switch. It returns "" if there is none, or a good one.
func headProblem(head ast.Stmt, conditions []ast.Node) string {
	if head == nil {
		return ""
	}
	assignment, ok := head.(*ast.AssignStmt)
	if !ok || (assignment.Tok != token.DEFINE && assignment.Tok != token.ASSIGN) {
		return effectInHead
	}
	tested := 0
	for _, target := range assignment.Lhs {
		if slices.ContainsFunc(conditions, func(c ast.Node) bool { return mentions(c, types.ExprString(target)) }) {
			tested++
		}
	}
	// One result of a call or a look-up is enough. `a, b := x, y` is two assignments.
	if tested < len(assignment.Rhs) {
		return untestedAssignment
	}
	return ""
}

// conditionsOf returns the tag of a switch and the expressions of its cases.
func conditionsOf(s *ast.SwitchStmt) (conditions []ast.Node) {
	if s.Tag != nil {
		conditions = append(conditions, s.Tag)
	}
	for _, clause := range s.Body.List {
		for _, e := range clause.(*ast.CaseClause).List {
			conditions = append(conditions, e)
		}
	}
	return conditions
}

// mentions reports whether a condition has an operand with the given text. The field in `p.err` is not the variable `err`.
func mentions(condition ast.Node, operand string) bool {
	fields := map[ast.Node]bool{}
	for node := range ast.Preorder(condition) {
		if selector, ok := node.(*ast.SelectorExpr); ok {
			fields[selector.Sel] = true
		}
		if e, ok := node.(ast.Expr); ok && !fields[node] && types.ExprString(e) == operand {
			return true
		}
	}
	return false
}

func TestHeadsOfIfHideNoEffect(t *testing.T) {
	for _, s := range sources(t) {
		if strings.HasSuffix(s.name, "_gen.go") {
			continue
		}
		findHiddenEffects(s.file, func(at token.Pos, problem string) {
			t.Errorf("%s:%d: %s", s.name, positions.Position(at).Line, problem)
		})
	}
}

func TestHiddenEffectsAreFound(t *testing.T) {
	for _, tt := range []struct{ code, want string }{
		{`if err := f(); err != nil {}`, ""},
		{`if v, ok := m[k]; ok {}`, ""},
		{`if p.err = f(); p.err != nil {}`, ""},
		{`if errs[i] = f(); errs[i] == nil {}`, ""},
		{`if a, b := f(), g(); a < b {}`, ""},
		{`switch n := f(); n {}`, ""},
		{`switch n := f(); { case ready: case n > 0: }`, ""},
		{`switch v := f(); v.(type) {}`, ""},
		{`if sleep(); done {}`, effectInHead},
		{`if <-c; done {}`, effectInHead},
		{`if c <- 1; done {}`, effectInHead},
		{`if n++; n > 1 {}`, effectInHead},
		{`if n += 2; n > 1 {}`, effectInHead},
		{`if a {} else if f(); b {}`, effectInHead},
		{`switch f(); {}`, effectInHead},
		{`switch f(); v.(type) {}`, effectInHead},
		{`go func() { if f(); b {} }()`, effectInHead},
		{`if p.err = err; err == nil {}`, untestedAssignment},
		{`if err = f(); p.err == nil {}`, untestedAssignment},
		{`if seen[k] = true; len(seen) > 1 {}`, untestedAssignment},
		{`if _ = f(); done {}`, untestedAssignment},
		{`if n := f(); done { use(n) }`, untestedAssignment},
		{`if a, b = f(), 0; a {}`, untestedAssignment},
		{`switch n := f(); { case done: use(n) }`, untestedAssignment},
	} {
		body, err := parser.ParseExpr("func() { " + tt.code + " }")
		if err != nil {
			t.Fatalf("%s: %v", tt.code, err)
		}
		var found []string
		findHiddenEffects(body, func(_ token.Pos, problem string) { found = append(found, problem) })
		if got := strings.Join(found, "; "); got != tt.want {
			t.Errorf("%s: found %q, want %q", tt.code, got, tt.want)
		}
	}
}
