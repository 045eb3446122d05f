// Package tests holds what concerns the repository as a whole.
package tests

import (
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/barnabas-broker/barnabas/"

// allowed lists, for each package, the packages that it may import: the arrows of design.md.
// An entry stands for the packages below it too, unless these have an entry of their own.
// Packages of one entry may import each other.
var allowed = map[string][]string{
	"platform":    {},
	"protocol":    {},
	"log":         {"protocol", "platform"},
	"metadata":    {"acl", "protocol", "platform"},
	"auth":        {"protocol"},
	"acl":         {"auth", "protocol"},
	"replication": {"log", "metadata", "protocol"},
	"zkstore":     {"metadata", "acl", "protocol"},
	"broker":      {"broker", "replication", "log", "metadata", "auth", "acl", "protocol", "platform"},

	"internal/crashfs": {},

	"broker/network":                   {"internal/limit", "log", "auth", "protocol", "platform"}, // knows a Handler, never the broker
	"internal/config":                  {"log", "metadata", "protocol"},
	"broker/request":                   {"internal/clock", "broker/audit", "internal/config", "broker/quota", "broker/network", "replication", "log", "metadata", "auth", "acl", "protocol"},
	"broker/admin":                     {"broker/audit", "internal/config", "internal/loggers", "broker/quota", "broker/security", "broker/request", "broker/network", "replication", "log", "metadata", "auth", "acl", "protocol"},
	"broker/fetch":                     {"broker/request", "broker/quota", "broker/network", "replication", "log", "metadata", "auth", "acl", "protocol"},
	"broker/produce":                   {"broker/request", "broker/quota", "broker/network", "broker/txn", "replication", "log", "metadata", "acl", "protocol"},
	"broker/group":                     {"internal/clock", "broker/coordinator", "broker/coordinator/internaltopic", "broker/audit", "internal/pattern", "broker/request", "broker/network", "replication", "log", "metadata", "auth", "acl", "protocol"},
	"broker/coordinator":               {"internal/clock", "protocol"},
	"internal/clock":                   {},
	"internal/health":                  {"internal/config", "internal/drift", "broker/txn/hanging", "broker/network", "log", "metadata", "acl"},
	"internal/drift":                   {"internal/config", "log", "metadata", "protocol"},
	"internal/limit":                   {},
	"broker/quota":                     {"internal/limit", "metadata", "auth"},
	"internal/web/console":             {"internal/stats", "internal/web", "broker/interbroker", "internal/schema/serde", "broker/request", "acl", "auth", "protocol"},
	"internal/stats":                   {"internal/limit", "broker/request", "log", "metadata", "acl", "auth", "protocol"},
	"internal/web/monitor":             {"internal/exposition", "acl", "auth"},
	"broker/audit":                     {"internal/limit", "auth"},
	"internal/exposition":              {"platform"},
	"internal/web":                     {"broker/audit", "internal/config", "internal/limit", "broker/request", "broker/security", "auth", "acl", "protocol"},
	"broker/interbroker":               {"broker/audit", "internal/config", "auth", "acl", "protocol"},
	"internal/loggers":                 {},
	"internal/pattern":                 {},
	"internal/web/registry":            {"internal/schema/avro", "internal/schema/document", "internal/schema/jsonschema", "internal/schema/protobuf", "internal/web", "broker/coordinator/internaltopic", "broker/interbroker/brokerclient", "broker/quota", "broker/request", "log", "metadata", "acl", "auth", "protocol"},
	"internal/web/rest":                {"internal/web", "internal/pattern", "internal/limit", "internal/schema/serde", "broker/request", "metadata", "auth", "acl", "protocol/compress"},
	"internal/schema/avro":             {"internal/schema/document"},
	"internal/schema/document":         {},
	"internal/schema/jsonschema":       {"internal/schema/document", "internal/pattern"},
	"internal/schema/serde":            {"internal/schema/avro", "internal/schema/document", "internal/schema/jsonschema", "internal/schema/protobuf", "protocol"},
	"internal/schema/protobuf":         {"internal/schema/document"},
	"broker/share":                     {"internal/clock", "internal/limit", "broker/share/locks", "internal/config", "broker/group", "broker/coordinator/internaltopic", "broker/interbroker/brokerclient", "broker/share/sharestate", "broker/request", "broker/network", "replication", "log", "metadata", "auth", "acl", "protocol"},
	"broker/share/locks":               {"protocol"},
	"broker/lifecycle":                 {"internal/config", "broker/quota", "broker/request", "replication", "log", "metadata", "protocol"},
	"broker/interbroker/brokerclient":  {"internal/config", "broker/interbroker", "broker/request", "broker/network", "replication", "log", "metadata", "auth", "acl", "protocol"},
	"broker/coordinator/internaltopic": {"broker/coordinator", "broker/request", "broker/network", "replication", "log", "metadata", "auth", "acl", "protocol"},
	"broker/share/sharestate":          {"broker/coordinator", "broker/share/locks", "protocol"},
	"broker/txn":                       {"broker/txn/hanging", "internal/clock", "broker/coordinator", "broker/group", "broker/coordinator/internaltopic", "internal/pattern", "broker/interbroker/brokerclient", "broker/request", "broker/network", "replication", "log", "metadata", "auth", "acl", "protocol"},
	"broker/txn/hanging":               {"broker/coordinator", "protocol"},
	"broker/security":                  {"broker/audit", "internal/clock", "internal/config", "acl", "auth", "metadata", "protocol"},
	"broker/telemetry":                 {"internal/config", "metadata", "protocol"},

	"internal/records": {"protocol"},
	"internal/backup":  {"internal/records", "internal/schema/serde", "metadata", "acl", "platform"},

	"cmd":   {"internal", "broker", "replication", "log", "metadata", "zkstore", "auth", "acl", "protocol", "platform"},
	"tests": {"cmd", "internal/crashfs", "broker", "replication", "log", "metadata", "zkstore", "auth", "acl", "protocol", "platform"},
}

// hidden are packages that only some rooms may know: which store runs is cmd's to know.
var hidden = map[string][]string{
	"metadata/raftstore":   {"cmd", "tests", "metadata"},
	"metadata/kraftstore":  {"cmd", "tests", "metadata"},
	"metadata/switchstore": {"cmd", "tests", "metadata"},
	"zkstore":              {"cmd", "tests", "zkstore"},
}

func TestImportsPointOneWay(t *testing.T) {
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	err = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata" || d.Name() == "node_modules") && path != root {
			return filepath.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(path, ".go") {
			return nil
		}
		rel, _ := filepath.Rel(root, path)
		room, known := entryOf(filepath.ToSlash(filepath.Dir(rel)))
		if strings.HasPrefix(filepath.ToSlash(rel), "brokertest/") {
			return nil // wires a whole program, as cmd does
		}
		if !known || strings.HasPrefix(filepath.ToSlash(rel), "tests/compat/interop/goclients/") {
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		isTest := strings.HasSuffix(path, "_test.go") || strings.HasSuffix(filepath.Dir(path), "test") // authtest and the like
		for _, spec := range file.Imports {
			imported, _ := strconv.Unquote(spec.Path.Value)
			imported, ours := strings.CutPrefix(imported, module)
			if !ours {
				continue
			}
			if !mayImport(room, imported) && !isTest {
				t.Errorf("%s imports %s: %s may import %v", rel, imported, room, allowed[room])
			}
			for secret, knowers := range hidden {
				top, _, _ := strings.Cut(room, "/")
				if strings.HasPrefix(imported, secret) && !slices.Contains(knowers, top) && !isTest {
					t.Errorf("%s imports %s, which only %v may", rel, imported, knowers)
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// entryOf returns the entry of allowed that a package falls under.
func entryOf(pkg string) (string, bool) {
	for {
		if _, ok := allowed[pkg]; ok {
			return pkg, true
		}
		i := strings.LastIndexByte(pkg, '/')
		if i < 0 {
			return "", false
		}
		pkg = pkg[:i]
	}
}

// mayImport says whether packages of an entry may import a package.
func mayImport(entry, imported string) bool {
	if to, _ := entryOf(imported); to == entry {
		return true
	}
	return slices.ContainsFunc(allowed[entry], func(may string) bool {
		return imported == may || strings.HasPrefix(imported, may+"/")
	})
}
