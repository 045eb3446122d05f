package tests

import (
	"go/ast"
	"go/parser"
	"go/token"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

// frontEnds are the folders that administer a cluster for a user. They parse input and show results; package ops makes the changes.
var frontEnds = []string{"internal/cli/", "internal/client/", "internal/node/web/console/", "internal/node/web/rest/"}

const (
	opsPackage = "internal/client/ops"
	// consoleClient implements ops.Client. It divides the requests of package ops among the brokers, and makes up none.
	consoleClient = "internal/node/web/console/ops_client.go"
)

// These patterns name what only reads. So a request or a method that a later version of franz-go adds counts as a change.
var (
	readingRequest = regexp.MustCompile(`^(Describe\w+|List\w+|\w+Describe|Metadata|ApiVersions|Fetch|FindCoordinator|OffsetFetch|OffsetForLeaderEpoch|SASL\w+)$`)
	readingMethod  = regexp.MustCompile(`^(Describe|List|Fetch|Find|Offs?etFor|Metadata$|BrokerMetadata$|ApiVersions$|Lag$|Close$|SetTimeoutMillis$)`)
	requestName    = regexp.MustCompile(`^(?:NewPtr|New)?(\w+)Request$`)
)

// changingMethods returns the names of the methods of kadm's client that change a cluster. The test knows no types, so it leaves out
// the names that ops.Admin declares again.
func changingMethods(all []source) (names []string) {
	for method := range reflect.TypeFor[*kadm.Client]().Methods() {
		if !readingMethod.MatchString(method.Name) {
			names = append(names, method.Name)
		}
	}
	for _, s := range all {
		for _, d := range s.file.Decls {
			if f, isFunc := d.(*ast.FuncDecl); isFunc && s.pkg() == opsPackage && isMethodOf(f, "Admin") {
				names = slices.DeleteFunc(names, func(name string) bool { return name == f.Name.Name })
			}
		}
	}
	return names
}

func isMethodOf(f *ast.FuncDecl, typeName string) bool {
	if f.Recv == nil {
		return false
	}
	pointer, isPointer := f.Recv.List[0].Type.(*ast.StarExpr)
	return isPointer && isIdent(pointer.X, typeName)
}

func isIdent(x ast.Expr, name string) bool {
	ident, ok := x.(*ast.Ident)
	return ok && ident.Name == name
}

// findChanges returns the places where a file makes a request that changes a cluster, or uses one of the methods.
func findChanges(file *ast.File, methods []string) (found []*ast.SelectorExpr) {
	ast.Inspect(file, func(n ast.Node) bool {
		var made []ast.Expr
		switch n := n.(type) {
		case *ast.CompositeLit:
			made = []ast.Expr{n.Type}
		case *ast.ValueSpec:
			made = []ast.Expr{n.Type}
		case *ast.CallExpr:
			made = []ast.Expr{n.Fun}
			if isIdent(n.Fun, "new") {
				made = n.Args
			}
		case *ast.SelectorExpr: // a call, or a method as a value
			isOfPackage := slices.ContainsFunc([]string{"ops", "kmsg", "kadm"}, func(name string) bool { return isIdent(n.X, name) })
			if !isOfPackage && slices.Contains(methods, n.Sel.Name) {
				found = append(found, n)
			}
		}
		for _, x := range made {
			if name, ok := x.(*ast.SelectorExpr); ok && isIdent(name.X, "kmsg") {
				if m := requestName.FindStringSubmatch(name.Sel.Name); m != nil && !readingRequest.MatchString(m[1]) {
					found = append(found, name)
				}
			}
		}
		return true
	})
	return found
}

func TestOnlyOpsChangesACluster(t *testing.T) {
	methods := changingMethods(sources(t))
	for _, s := range sources(t) {
		isFrontEnd := slices.ContainsFunc(frontEnds, func(folder string) bool { return strings.HasPrefix(s.name, folder) })
		if !isFrontEnd || s.isTest() || s.pkg() == opsPackage || s.name == consoleClient {
			continue
		}
		for _, name := range findChanges(s.file, methods) {
			t.Errorf("%s: %s changes a cluster, so it belongs in %s", positions.Position(name.Pos()), name.Sel.Name, opsPackage)
		}
	}
}

func TestChangesAreFoundInEachForm(t *testing.T) {
	methods := changingMethods(sources(t))
	for statement, want := range map[string]int{
		"_ = kmsg.NewPtrDeleteTopicsRequest()":     1,
		"_ = kmsg.NewProduceRequest()":             1,
		"_ = &kmsg.WriteTxnMarkersRequest{}":       1,
		"_ = new(kmsg.UpdateFeaturesRequest)":      1,
		"var req kmsg.AlterConfigsRequest":         1,
		"c.admin().AlterTopicConfigs(ctx, nil)":    1,
		"create := c.admin().CreateTopics":         1,
		"a.DeleteRecords(ctx, nil)":                1,
		"ops.DeleteTopics(ctx, client, nil)":       0,
		"a.ListEndOffsets(ctx)":                    0,
		"_ = &kmsg.ConsumerGroupDescribeRequest{}": 0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p\nfunc f() {"+statement+"}", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(findChanges(file, methods)); got != want {
			t.Errorf("%s: found %d changes, want %d", statement, got, want)
		}
	}
}
