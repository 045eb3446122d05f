// Package tests holds what concerns the repository as a whole: the direction of imports, what is public, and the length of
// functions.
package tests

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/barnabas-broker/barnabas/"

// allowed lists, for each package, the packages that it may import: the arrows of ARCHITECTURE.md. A name stands for the
// packages below it too, unless these have an entry of their own. Packages of one entry may import each other.
var allowed = map[string]string{
	// The core.
	"protocol":             "",
	"auth":                 "protocol internal/limit",
	"acl":                  "auth protocol",
	"log":                  "protocol internal/keys internal/platform",
	"metadata":             "acl protocol internal/keys",
	"metadata/raftstore":   "metadata acl protocol internal/keys internal/platform",
	"metadata/kraftstore":  "metadata acl auth protocol internal/limit",
	"metadata/switchstore": "metadata acl protocol",
	"zkstore":              "metadata acl protocol",
	"replication":          "log metadata protocol",

	// The broker.
	"broker": core + facts + "broker/admin broker/audit broker/coordinator broker/coordinator/internaltopic broker/fetch broker/group broker/interbroker " +
		"broker/interbroker/brokerclient broker/lifecycle broker/network broker/produce broker/quota broker/request broker/security broker/share " +
		"broker/share/sharestate broker/telemetry broker/tenants broker/txn " +
		"internal/clock internal/config internal/drift internal/exposition internal/health internal/incident internal/limit internal/loggers internal/platform internal/schemaid internal/stats",
	"broker/admin":                     handler + "broker/audit broker/security internal/config internal/loggers",
	"broker/audit":                     "auth metadata protocol internal/config internal/keys internal/limit internal/platform",
	"broker/coordinator":               "protocol internal/clock internal/limit",
	"broker/coordinator/internaltopic": core + "broker/coordinator broker/request",
	"broker/fetch":                     handler + "internal/limit",
	"broker/group":                     handler + "broker/audit broker/coordinator internal/clock internal/limit internal/pattern",
	"broker/interbroker":               "acl auth protocol broker/audit internal/config internal/limit internal/platform",
	"broker/interbroker/brokerclient":  "log protocol broker/interbroker broker/request internal/config",
	"broker/lifecycle":                 core + "broker/quota broker/request internal/config",
	"broker/network":                   "auth log protocol internal/limit internal/platform",
	"broker/produce":                   handler + "broker/quota broker/txn internal/schemaid",
	"broker/quota":                     "auth metadata internal/limit",
	"broker/request":                   core + "broker/audit broker/network broker/quota internal/clock internal/config internal/limit",
	"broker/security":                  facts + "acl auth metadata protocol broker/audit internal/clock internal/config internal/limit",
	"broker/share": handler + "broker/coordinator/internaltopic broker/group broker/interbroker/brokerclient broker/share/locks broker/share/sharestate " +
		"internal/clock internal/config internal/limit",
	"broker/share/locks":      "protocol",
	"broker/share/sharestate": "protocol broker/coordinator broker/share/locks internal/limit",
	"broker/telemetry":        "metadata protocol internal/config",
	"broker/tenants":          "log metadata broker/interbroker/brokerclient broker/request internal/config internal/drift internal/exposition",
	"broker/txn": handler + "broker/coordinator broker/coordinator/internaltopic broker/group broker/interbroker/brokerclient " +
		"internal/clock internal/hanging internal/limit internal/pattern",

	// Helpers, which know no broker.
	"internal/clock":      "",
	"internal/schemaid":   "",
	"internal/config":     "acl log metadata protocol internal/imageenv",
	"internal/drift":      "log metadata protocol internal/config",
	"internal/exposition": "internal/platform",
	"internal/fips":       "", // every package may import it
	"internal/hanging":    "protocol broker/coordinator",
	"internal/imageenv":   "",
	"internal/incident":   "acl protocol",
	"internal/keys":       "internal/platform",
	"internal/limit":      "",
	"internal/loggers":    "",
	"internal/owner":      "",
	"internal/pattern":    "",
	"internal/platform":   "",
	"internal/probe":      "",
	"internal/records":    "protocol",
	"internal/schema":     "protocol internal/pattern internal/schemaid",

	// The object store of tiered storage.
	"internal/objectstore": "internal/config internal/platform",
	"internal/tiering":     "log metadata protocol internal/config internal/exposition internal/keys internal/objectstore",

	// What stands around the broker.
	"internal/health":       "acl log metadata protocol broker/network internal/drift internal/hanging internal/incident internal/limit",
	"internal/stats":        core + "broker/request internal/limit",
	"internal/web":          facts + "acl auth protocol broker/audit broker/request broker/security internal/config internal/limit",
	"internal/web/console":  "acl auth protocol broker/interbroker broker/request internal/incident internal/limit internal/mirror/control internal/ops internal/schema internal/stats internal/web",
	"internal/web/monitor":  "acl auth internal/exposition internal/limit",
	"internal/web/registry": core + "broker/coordinator/internaltopic broker/interbroker/brokerclient broker/quota broker/request internal/limit internal/schema internal/schemaid internal/web",
	"internal/web/rest":     "acl auth metadata protocol broker/request internal/limit internal/ops internal/pattern internal/schema internal/web",
	"internal/mirror": core + "broker/coordinator/internaltopic broker/group broker/interbroker broker/interbroker/brokerclient broker/request " +
		"internal/clientconf internal/config internal/exposition internal/incident internal/mirror/control",
	"internal/mirror/control": "metadata protocol internal/platform",
	"internal/balance":        "internal/clientconf internal/config internal/ops",
	"internal/node": core + facts + "metadata/raftstore metadata/kraftstore metadata/switchstore zkstore " +
		"broker broker/audit broker/interbroker broker/network broker/produce broker/request broker/security " +
		"internal/apply internal/balance internal/clock internal/config internal/drift internal/exposition internal/health internal/keys internal/loggers internal/objectstore internal/ops internal/platform internal/schemaid internal/tiering " +
		"internal/mirror internal/web internal/web/console internal/web/monitor internal/web/registry internal/web/rest",
	"brokertest": core + "broker broker/coordinator broker/network broker/request broker/txn " +
		"internal/clock internal/config internal/node internal/ops internal/platform internal/testkit/inspect",

	// Tools.
	"internal/clientconf": "auth broker/interbroker internal/config",
	"internal/ops":        "acl auth metadata protocol internal/incident internal/records",
	"internal/apply":      "acl auth metadata protocol internal/config internal/ops",
	"internal/backup":     "acl metadata internal/keys internal/ops internal/platform internal/records internal/schema",
	"internal/bundle":     "internal/config",
	"internal/devcluster": "internal/owner internal/probe",
	"internal/doctor":     "acl auth broker/interbroker broker/security internal/config internal/drift internal/node internal/objectstore internal/ops internal/platform internal/probe",
	"internal/kafkatools": "acl log protocol internal/clientconf internal/cmdline internal/config internal/node internal/ops internal/recordjson",
	"internal/cmdline":    "acl metadata protocol internal/balance internal/clientconf internal/config internal/ops internal/platform internal/probe internal/records",
	"internal/migrate":    "metadata protocol zkstore internal/clientconf internal/config internal/node internal/ops internal/owner",
	"internal/kubernetes": "auth",
	"internal/recordjson": "protocol broker/txn internal/config",
	"internal/testbroker": "brokertest internal/testkit/inspect",
	"internal/cli": "acl auth metadata metadata/raftstore protocol broker/audit internal/keys internal/apply internal/backup internal/balance internal/clientconf internal/cmdline internal/config internal/hanging " +
		"internal/incident internal/kafkatools internal/keys internal/migrate internal/mirror/control internal/ops internal/owner internal/platform internal/probe internal/records internal/schema internal/securityreport",
	"internal/cli/nodecmd": "broker internal/bundle internal/cli internal/config internal/devcluster internal/doctor internal/kafkatools " +
		"internal/kubernetes internal/loggers internal/migrate internal/node internal/owner internal/platform internal/testbroker internal/tiering metadata",
	"cmd": "internal/cli internal/cli/nodecmd internal/kafkatools",

	// The security report, and what brokers tell it.
	"internal/securityreport":       facts + "acl auth metadata protocol internal/ops internal/incident",
	"internal/securityreport/facts": "acl auth internal/config",

	// Tests and packaging.
	"internal/testkit":         "acl log metadata protocol",
	"internal/crashfs":         "",
	"internal/testkit/inspect": "metadata broker internal/node",
	"tests":                    core + "metadata/raftstore broker broker/lifecycle internal/clientconf internal/crashfs internal/config internal/keys internal/objectstore internal/tiering internal/testkit",
	"deploy":                   "",
}

const (
	core    = "acl auth log metadata protocol replication "
	facts   = "internal/securityreport/facts "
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

// The rule is about what a package is built from. Its tests may start a whole node, and so import what stands above it.
func TestImportsPointOneWay(t *testing.T) {
	for _, s := range sources(t) {
		from := entryOf(s.pkg())
		if from == "" {
			t.Errorf("package %s has no entry in the table", s.pkg())
			continue
		}
		for _, imported := range s.imports() {
			imported, ours := strings.CutPrefix(imported, module)
			if to := entryOf(imported); ours && !s.isTest() && to != from && to != "internal/fips" && !slices.Contains(strings.Fields(allowed[from]), to) {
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
		for _, unwanted := range []string{module + "internal/web", module + "internal/schema/", module + "internal/balance", "protobuf", "protocompile", "html/template"} {
			if strings.Contains(pkg, unwanted) {
				t.Errorf("the broker depends on %s, through %s", pkg, by)
			}
		}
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

// A release makes every public package a promise. Users need only brokertest.
func TestFewPackagesArePublic(t *testing.T) {
	const limit = 45
	public := map[string]bool{}
	for _, s := range sources(t) {
		top, _, _ := strings.Cut(s.name, "/")
		if s.isTest() || s.file.Name.Name == "main" || top == "deploy" || slices.Contains(strings.Split(s.pkg(), "/"), "internal") { // deploy has its own modules
			continue
		}
		public[s.pkg()] = true
		if top == "tests" || top == "cmd" {
			t.Errorf("%s can be imported from outside", s.name)
		}
	}
	t.Logf("%d packages can be imported from outside", len(public))
	if len(public) > limit {
		t.Errorf("more than %d packages are public: %v", limit, slices.Sorted(maps.Keys(public)))
	}
}

func TestFunctionsAreShort(t *testing.T) {
	const limit = 100
	for _, s := range sources(t) {
		for _, d := range s.file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			if lines := positions.Position(f.End()).Line - positions.Position(f.Pos()).Line + 1; lines > limit {
				t.Errorf("%s: %s has %d lines, more than %d", s.name, f.Name.Name, lines, limit)
			}
		}
	}
}
