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

	"broker/server":              {"broker/places", "log", "auth", "protocol", "platform"}, // knows a Handler, never the broker
	"broker/config":              {"log", "metadata", "protocol"},
	"broker/request":             {"broker/clock", "broker/audit", "broker/config", "broker/quota", "broker/server", "replication", "log", "metadata", "auth", "acl", "protocol"},
	"broker/cluster":             {"broker/audit", "broker/config", "broker/loggers", "broker/quota", "broker/security", "broker/request", "broker/server", "replication", "log", "metadata", "auth", "acl", "protocol"},
	"broker/fetch":               {"broker/request", "broker/quota", "broker/server", "replication", "log", "metadata", "auth", "acl", "protocol"},
	"broker/produce":             {"broker/request", "broker/quota", "broker/server", "broker/txn", "replication", "log", "metadata", "acl", "protocol"},
	"broker/group":               {"broker/clock", "broker/coordinator", "broker/internaltopic", "broker/audit", "broker/pattern", "broker/request", "broker/server", "replication", "log", "metadata", "auth", "acl", "protocol"},
	"broker/coordinator":         {"broker/clock", "protocol"},
	"broker/clock":               {},
	"broker/incident":            {"broker/config", "broker/drift", "broker/txn/hanging", "broker/server", "log", "metadata", "acl"},
	"broker/drift":               {"broker/config", "log", "metadata", "protocol"},
	"broker/places":              {},
	"broker/quota":               {"broker/places", "metadata", "auth"},
	"broker/console":             {"broker/console/recorder", "broker/httpapi", "broker/interbroker", "broker/registry/serde", "broker/request", "acl", "auth", "protocol"},
	"broker/console/recorder":    {"broker/places", "broker/request", "log", "metadata", "acl", "auth", "protocol"},
	"broker/admin":               {"broker/exposition", "acl", "auth"},
	"broker/audit":               {"broker/places", "auth"},
	"broker/exposition":          {"platform"},
	"broker/httpapi":             {"broker/audit", "broker/config", "broker/places", "broker/request", "broker/security", "auth", "acl", "protocol"},
	"broker/interbroker":         {"broker/audit", "broker/config", "auth", "acl", "protocol"},
	"broker/loggers":             {},
	"broker/pattern":             {},
	"broker/registry":            {"broker/registry/avro", "broker/registry/document", "broker/registry/jsonschema", "broker/registry/protobuf", "broker/httpapi", "broker/internaltopic", "broker/peers", "broker/quota", "broker/request", "log", "metadata", "acl", "auth", "protocol"},
	"broker/rest":                {"broker/httpapi", "broker/pattern", "broker/places", "broker/registry/serde", "broker/request", "metadata", "auth", "acl", "protocol/compress"},
	"broker/registry/avro":       {"broker/registry/document"},
	"broker/registry/document":   {},
	"broker/registry/jsonschema": {"broker/registry/document", "broker/pattern"},
	"broker/registry/serde":      {"broker/registry/avro", "broker/registry/document", "broker/registry/jsonschema", "broker/registry/protobuf", "protocol"},
	"broker/registry/protobuf":   {"broker/registry/document"},
	"broker/share":               {"broker/clock", "broker/places", "broker/share/locks", "broker/config", "broker/group", "broker/internaltopic", "broker/peers", "broker/sharestate", "broker/request", "broker/server", "replication", "log", "metadata", "auth", "acl", "protocol"},
	"broker/share/locks":         {"protocol"},
	"broker/node":                {"broker/config", "broker/quota", "broker/request", "replication", "log", "metadata", "protocol"},
	"broker/peers":               {"broker/config", "broker/interbroker", "broker/request", "broker/server", "replication", "log", "metadata", "auth", "acl", "protocol"},
	"broker/internaltopic":       {"broker/coordinator", "broker/request", "broker/server", "replication", "log", "metadata", "auth", "acl", "protocol"},
	"broker/sharestate":          {"broker/coordinator", "broker/share/locks", "protocol"},
	"broker/txn":                 {"broker/txn/hanging", "broker/clock", "broker/coordinator", "broker/group", "broker/internaltopic", "broker/pattern", "broker/peers", "broker/request", "broker/server", "replication", "log", "metadata", "auth", "acl", "protocol"},
	"broker/txn/hanging":         {"broker/coordinator", "protocol"},
	"broker/security":            {"broker/audit", "broker/clock", "broker/config", "acl", "auth", "metadata", "protocol"},
	"broker/telemetry":           {"broker/config", "metadata", "protocol"},

	"internal/records": {"protocol"},
	"internal/backup":  {"internal/records", "broker/registry/serde", "metadata", "acl", "platform"},

	"cmd":   {"internal", "broker", "replication", "log", "metadata", "zkstore", "auth", "acl", "protocol", "platform"},
	"tests": {"cmd", "broker", "replication", "log", "metadata", "zkstore", "auth", "acl", "protocol", "platform"},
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
		if strings.HasPrefix(filepath.ToSlash(rel), "broker/brokertest/") {
			return nil // wires a whole program, as cmd does
		}
		if !known || strings.HasPrefix(filepath.ToSlash(rel), "tests/interop/goclients/") {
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
