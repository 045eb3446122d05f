// Package tests holds what concerns the repository as a whole: the direction of imports, the libraries of the design,
// the heads of if statements, the tiers of tests, and the workflows.
package tests

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/barnabas-broker/barnabas/"

// floors has the folders of the repository from the top down, as ARCHITECTURE.md draws them. A package may import its own floor
// and those below it.
var floors = [][]string{
	{"cmd", "deploy", "tests"},
	{"internal/cli"},
	{"brokertest", "internal/testkit", "broker/internal/fixture"},
	{"internal/node"},
	{"internal/client"},
	{"internal/schema"},
	{"broker"},
	{"internal/adminapi"},
	{"internal/config"},
	{"acl", "auth", "log", "metadata", "protocol", "replication", "zkstore"},
	{"internal/base"},
	{"testbroker"},
}

// allowed lists, for each package of the core and of the broker, what it may import of these two floors. A name stands for the
// packages below it too, unless these have an entry of their own. Packages of one entry may import each other.
var allowed = map[string]string{
	// The core.
	"protocol":             "",
	"auth":                 "protocol",
	"acl":                  "auth protocol",
	"log":                  "protocol",
	"metadata":             "acl protocol",
	"metadata/raftstore":   "log metadata acl protocol",
	"metadata/kraftstore":  "metadata acl auth protocol",
	"metadata/switchstore": "metadata acl protocol",
	"zkstore":              "metadata acl protocol",
	"replication":          "log metadata protocol",

	// The broker.
	"broker": core + "broker/admin broker/audit broker/backlog broker/coordinator broker/coordinator/internaltopic broker/drift broker/fetch broker/group " +
		"broker/interbroker broker/interbroker/brokerclient broker/lifecycle broker/network broker/produce broker/quota broker/request " +
		"broker/reading broker/tracking " +
		"broker/requestlog broker/activity broker/security broker/share broker/share/sharestate broker/telemetry broker/tenants broker/txn broker/txn/hanging " +
		"broker/usage",
	"broker/usage":                     "acl auth metadata",
	"broker/activity":                  "acl protocol",
	"broker/admin":                     handler + "broker/audit broker/security",
	"broker/audit":                     "auth log metadata protocol",
	"broker/backlog":                   "acl log metadata protocol broker/interbroker/brokerclient broker/request",
	"broker/coordinator":               "protocol",
	"broker/coordinator/internaltopic": core + "broker/coordinator broker/request",
	"broker/drift":                     "log metadata protocol",
	"broker/fetch":                     handler + "broker/reading",
	"broker/group":                     handler + "broker/audit broker/coordinator broker/group/internal/assign broker/reading",
	"broker/group/internal/assign":     "",
	"broker/interbroker":               "acl auth protocol broker/audit",
	"broker/interbroker/brokerclient":  "log metadata protocol replication broker/interbroker broker/request",
	"broker/lifecycle":                 core + "broker/drift broker/quota broker/request",
	"broker/network":                   "auth log protocol",
	"broker/produce":                   handler + "broker/activity broker/quota broker/txn",
	"broker/quota":                     "auth metadata",
	"broker/reading":                   "auth protocol",
	"broker/request":                   core + "broker/activity broker/audit broker/network broker/quota broker/reading",
	"broker/requestlog":                "protocol broker/network",
	"broker/security":                  "acl auth metadata protocol broker/audit",
	"broker/share": handler + "broker/audit broker/coordinator broker/coordinator/internaltopic broker/group broker/interbroker/brokerclient " +
		"broker/share/locks broker/share/sharestate",
	"broker/share/locks":      "protocol",
	"broker/share/sharestate": "protocol broker/coordinator broker/share/locks",
	"broker/telemetry":        "metadata protocol",
	"broker/tenants":          "log metadata broker/request",
	"broker/tracking":         handler + "broker/activity broker/txn",
	"broker/txn": handler + "broker/coordinator broker/coordinator/internaltopic broker/group broker/interbroker/brokerclient " +
		"broker/txn/hanging",
	"broker/txn/hanging": "protocol broker/coordinator",
}

const (
	core    = "acl auth log metadata protocol replication "
	handler = core + "broker/network broker/request "
)

// source is a Go file of the repository.
type source struct {
	name string // relative to the root, with slashes
	file *ast.File
}

func (s source) pkg() string  { return path.Dir(s.name) }
func (s source) isTest() bool { return strings.HasSuffix(s.name, "_test.go") }

func (s source) imports() (paths []string) {
	for _, spec := range s.file.Imports {
		imported, _ := strconv.Unquote(spec.Path.Value)
		paths = append(paths, imported)
	}
	return paths
}

var positions = token.NewFileSet()

var parseAll = sync.OnceValues(func() (all []source, err error) {
	err = filepath.WalkDir("..", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || name == "..":
			return err
		case d.IsDir() && (strings.HasPrefix(d.Name(), ".") || slices.Contains([]string{"testdata", "node_modules", "bin", "dist"}, d.Name())):
			return filepath.SkipDir
		case d.IsDir() || !strings.HasSuffix(name, ".go"):
			return nil
		}
		file, err := parser.ParseFile(positions, name, nil, parser.SkipObjectResolution)
		all = append(all, source{name: strings.TrimPrefix(filepath.ToSlash(name), "../"), file: file})
		return err
	})
	return all, err
})

func sources(t *testing.T) []source {
	t.Helper()
	all, err := parseAll()
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// entryOf returns the entry of allowed that a package falls under, or "" if there is none.
func entryOf(pkg string) string {
	for ; pkg != "."; pkg = path.Dir(pkg) {
		if _, ok := allowed[pkg]; ok {
			return pkg
		}
	}
	return ""
}

// floorOf returns the index of a package's floor, or -1 if it has none.
func floorOf(pkg string) int {
	return slices.IndexFunc(floors, func(folders []string) bool {
		return slices.ContainsFunc(folders, func(folder string) bool { return strings.HasPrefix(pkg+"/", folder+"/") })
	})
}

// ownImports returns the packages of this module that a file imports. The rules are about what a package is built from. Its
// tests may start a whole node, and so import what stands above it.
func (s source) ownImports() (packages []string) {
	for _, imported := range s.imports() {
		if pkg, isOurs := strings.CutPrefix(imported, module); isOurs && !s.isTest() {
			packages = append(packages, pkg)
		}
	}
	return packages
}

func TestImportsGoDown(t *testing.T) {
	for _, s := range sources(t) {
		from := floorOf(s.pkg())
		if from < 0 {
			t.Errorf("package %s is on no floor", s.pkg())
			continue
		}
		for _, imported := range s.ownImports() {
			if floorOf(imported) < from {
				t.Errorf("%s imports %s, which stands above it", s.name, imported)
			}
		}
	}
}

func TestImportsOfCoreAndBrokerPointOneWay(t *testing.T) {
	for _, s := range sources(t) {
		if s.pkg() == "broker/internal/fixture" {
			continue // it starts whole nodes for tests
		}
		from := entryOf(s.pkg())
		for _, imported := range s.ownImports() {
			to := entryOf(imported)
			isInTable := from != "" && to != ""
			if isInTable && to != from && !slices.Contains(strings.Fields(allowed[from]), to) {
				t.Errorf("%s imports %s; %s may import %s", s.name, imported, from, allowed[from])
			}
		}
	}
}

// importersFrom returns each package that root is built from, with one package of ours that imports it.
func importersFrom(t *testing.T, root string) map[string]string {
	imports := map[string][]string{}
	for _, s := range sources(t) {
		if !s.isTest() {
			imports[module+s.pkg()] = append(imports[module+s.pkg()], s.imports()...)
		}
	}
	importer := map[string]string{root: ""}
	for queue := []string{root}; len(queue) > 0; queue = queue[1:] {
		for _, imported := range imports[queue[0]] {
			if _, seen := importer[imported]; !seen {
				importer[imported] = queue[0]
				queue = append(queue, imported)
			}
		}
	}
	return importer
}

func TestBrokerDependsOnNoWebAndNoSchemas(t *testing.T) {
	for pkg, by := range importersFrom(t, module+"broker") {
		if pkg == "google.golang.org/protobuf/encoding/protowire" {
			continue // reads the metrics that clients push, without schemas
		}
		for _, unwanted := range []string{module + "internal/node/web", module + "internal/schema/",
			module + "internal/node/balance", "protobuf", "protocompile", "html/template"} {
			if strings.Contains(pkg, unwanted) {
				t.Errorf("the broker depends on %s, through %s", pkg, by)
			}
		}
	}
}

// Each importer of brokertest compiles all that it depends on.
func TestBrokertestDependsOnNoExtension(t *testing.T) {
	unwanted := regexp.MustCompile(`github.com/(aws|prometheus)/|jsonschema|html/template|internal/node/(extensions|mirror|web)$`)
	for pkg, by := range importersFrom(t, module+"brokertest") {
		if unwanted.MatchString(pkg) {
			t.Errorf("brokertest depends on %s, through %s", pkg, by)
		}
	}
}

// Whatever the module testbroker imports, even in a test, becomes a dependency of each application that uses it. And the main module
// could import testbroker only with a replace directive, with which `go install` rejects a module.
func TestTestbrokerStandsAlone(t *testing.T) {
	for _, s := range sources(t) {
		isInside := strings.HasPrefix(s.name, "testbroker/")
		for _, imported := range s.imports() {
			host, _, _ := strings.Cut(imported, "/")
			isStandard := !strings.Contains(host, ".")
			if !isStandard && isInside != strings.HasPrefix(imported+"/", module+"testbroker/") {
				t.Errorf("%s imports %s", s.name, imported)
			}
		}
	}
}

// A pool that took its size from the memory limit itself would not count in the sum of the table.
func TestOnlyTheTableOfPoolsReadsTheMemoryLimit(t *testing.T) {
	callers := map[string][]string{
		"platform.MemoryLimit": {"internal/base/mempool/budget.go"},
		"debug.SetMemoryLimit": {"internal/base/platform/memory.go", "internal/cli/nodecmd/memory_limit.go"},
	}
	for _, s := range sources(t) {
		ast.Inspect(s.file, func(n ast.Node) bool {
			if selector, ok := n.(*ast.SelectorExpr); ok {
				if files := callers[types.ExprString(selector)]; files != nil && !slices.Contains(files, s.name) {
					t.Errorf("%s reads the memory limit; add a pool to package mempool", positions.Position(n.Pos()))
				}
			}
			return !s.isTest()
		})
	}
}

// A service attaches to the node, and serves requests through the table of methods. TestImportsGoDown keeps its package out of the
// broker. This test keeps out its methods, its types and its commands.
func TestBrokerNamesNoService(t *testing.T) {
	ofServices := regexp.MustCompile(`^(tiering|health|statsapi|mirrorapi|mirrorctl)\.|^adminapi\.\w*(Mirror|Statistics|Remote)|` +
		`^metadata\.Mirror(Change|Op|TopicChange|Commands)$|\.ChangeMirror$`)
	for _, s := range sources(t) {
		if s.isTest() || !strings.HasPrefix(s.name, "broker/") {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if selector, ok := n.(*ast.SelectorExpr); ok && ofServices.MatchString(types.ExprString(selector)) {
				t.Errorf("%s names %s", positions.Position(n.Pos()), types.ExprString(selector))
			}
			return true
		})
	}
}

// A service declares what it uses. Only code that serves requests over HTTP gets what the broker's own handlers get, because
// it needs the authorizer, the audit log, the quotas and the memory pool as they do.
func TestServicesGetNoRequestContext(t *testing.T) {
	servesRequests := []string{"internal/node/web", "internal/node/web/rest"}
	for _, s := range sources(t) {
		isService := strings.HasPrefix(s.pkg(), "internal/node/") && s.pkg() != "internal/node/extensions" // that one is wiring
		if s.isTest() || !isService || slices.Contains(servesRequests, s.pkg()) {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if pointer, ok := n.(*ast.StarExpr); ok {
				if name := types.ExprString(pointer.X); name == "request.Context" || name == "broker.Broker" {
					t.Errorf("%s takes the whole %s; declare the parts that it uses", positions.Position(n.Pos()), name)
				}
			}
			return true
		})
	}
}

// The design names these libraries and folders. A smaller program is no reason to remove one.
func TestDesignIsKept(t *testing.T) {
	importer := importersFrom(t, module+"cmd/barnabas")
	for _, library := range []string{"github.com/twmb/franz-go/pkg/kmsg", "github.com/go-zookeeper/zk",
		"github.com/jcmturner/gokrb5/v8/keytab", "github.com/xdg-go/scram", "golang.org/x/sys/unix", "github.com/hashicorp/raft"} {
		if _, isLinked := importer[library]; !isLinked {
			t.Errorf("the program is built without %s", library)
		}
	}
	atTop := map[string]bool{}
	for _, s := range sources(t) {
		top, _, _ := strings.Cut(s.name, "/")
		atTop[top] = true
	}
	for _, folder := range []string{"cmd", "broker", "log", "replication", "auth", "acl", "zkstore", "protocol", "tests"} {
		if !atTop[folder] {
			t.Errorf("the folder %s is not at the top", folder)
		}
	}
}

// Features share the connections of brokerclient.Client and brokerclient.Sender. The test has no types, so it checks each use of a
// method Connect on something that is named like a brokerclient.Pool, and all uses in files that import that package.
func TestOnlyListedCallersConnectToBrokers(t *testing.T) {
	permitted := map[string]string{
		"broker.buildControlPath":   "probes measure a connection of their own",
		"broker.replicationOptions": "a fetcher or a repair keeps its connection busy, and a confirmation must not wait behind other requests",
	}
	methods := []string{"Connect", "ConnectToLeader", "ConnectToWitness"}
	isPool := regexp.MustCompile(`(?i)(peers|pool)(\(\))?$`)
	for _, s := range sources(t) {
		for _, d := range s.file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || s.isTest() || s.pkg() == "broker/interbroker/brokerclient" || permitted[s.pkg()+"."+f.Name.Name] != "" {
				continue
			}
			namesPool := slices.Contains(s.ownImports(), "broker/interbroker/brokerclient")
			ast.Inspect(f, func(n ast.Node) bool {
				if e, ok := n.(*ast.SelectorExpr); ok && slices.Contains(methods, e.Sel.Name) && (namesPool || isPool.MatchString(types.ExprString(e.X))) {
					t.Errorf("%s: %s opens a connection of its own; use Pool.Broker, or list it with a reason", positions.Position(e.Pos()), f.Name)
				}
				return true
			})
		}
	}
}

// A nil env.Network is the operating system's. The linter rejects the other ways around a node's environment, but sees no arguments.
func TestNodePassesItsNetwork(t *testing.T) {
	permitted := map[string]string{
		"auth/tlsconf/host.go":        "HTTP is not simulated",
		"internal/node/next_start.go": "the check reads the settings of dialers, and does not dial",
		"internal/node/zookeeper.go":  "ZooKeeper is not simulated",
	}
	passesNil := regexp.MustCompile(`^[\w.]*\b(Dial|DialWith|Listen|ResolverOf|Resolve|IsRefused|[nN]ew\w*Dialer|AsNode\w*|Ask|HostName)\((ctx, )?nil\b`)
	for _, s := range sources(t) {
		isInNode := !s.isTest() && floorOf(s.pkg()) >= floorOf("internal/node")
		if !isInNode || permitted[s.name] != "" {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok && passesNil.MatchString(types.ExprString(call)) {
				t.Errorf("%s uses the operating system's network; pass Env.Network", positions.Position(n.Pos()))
			}
			return true
		})
	}
}

// partsOfLog lists what each part of the storage engine may import of the others. All may import the small packages that are not listed.
var partsOfLog = map[string]string{
	"replica":  "repair cleaner durable replay segment datadir",
	"repair":   "cleaner durable replay segment datadir",
	"recovery": "durable replay journal segment datadir",
	"cleaner":  "segment datadir",
	"durable":  "replay journal segment datadir",
	"replay":   "segment datadir",
	"journal":  "segment datadir",
	"segment":  "datadir",
	"datadir":  "",
}

// Package log has the manager, and package replica has Log. So no part knows the manager, and no other part knows Log.
func TestPartsOfLogImportOnlyDownwards(t *testing.T) {
	for _, s := range sources(t) {
		from, isPart := strings.CutPrefix(s.pkg(), "log/internal/")
		for _, imported := range s.ownImports() {
			to := strings.TrimPrefix(imported, "log/internal/")
			_, isListed := partsOfLog[to]
			if isPart && (imported == "log" || (isListed && !slices.Contains(strings.Fields(partsOfLog[from]), to))) {
				t.Errorf("%s imports %s; %s may import only these parts: %s", s.name, imported, from, partsOfLog[from])
			}
		}
	}
}

// A type that each feature adds a field to, in a package that has room for everything, is where no maintainer dares to change a line.
func TestLogAndItsPartsStaySmall(t *testing.T) {
	lines, fields, methods := map[string]int{}, 0, 0
	for _, s := range sources(t) {
		if s.isTest() || !strings.HasPrefix(s.name, "log/") {
			continue
		}
		lines[s.pkg()] += positions.File(s.file.Pos()).LineCount()
		ast.Inspect(s.file, func(n ast.Node) bool {
			if f, ok := n.(*ast.FuncDecl); ok && f.Recv != nil && types.ExprString(f.Recv.List[0].Type) == "*Log" {
				methods++
			} else if spec, ok := n.(*ast.TypeSpec); ok && spec.Name.Name == "Log" && s.pkg() == "log/internal/replica" {
				fields = spec.Type.(*ast.StructType).Fields.NumFields()
			}
			return true
		})
	}
	if most := slices.Max(slices.Collect(maps.Values(lines))); fields == 0 || fields > 45 || methods > 220 || most > 7000 {
		t.Errorf("Log has %d fields and %d methods, and the packages have these lines: %v", fields, methods, lines)
	}
}
