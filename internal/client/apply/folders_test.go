package apply

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// checkout makes the working directory of a pipeline, with secrets in and beside it. A text that begins with -> is a link.
func checkout(t *testing.T, more map[string]string) {
	t.Helper()
	dir := t.TempDir()
	for _, files := range []map[string]string{{
		"../out/key.json": "s3cret", "../out/a.yaml": "s3cret: 1", "../out/password": "s3cret", "../vault/password": "s3cret",
		"kafka/.git/config.json": "s3cret", "kafka/client.properties": "s3cret", "kafka/secrets/key.json": "s3cret",
		"kafka/..data/order.avsc": "{}", "shared/money.avsc": "{}",
	}, more} {
		for name, text := range files {
			path := filepath.Join(dir, "work", name)
			if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
				t.Fatal(err)
			}
			var err error
			if target, isLink := strings.CutPrefix(text, "->"); isLink {
				err = os.Symlink(target, path)
			} else {
				err = os.WriteFile(path, []byte(strings.ReplaceAll(text, "$TOP", filepath.ToSlash(dir))), 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	t.Chdir(filepath.Join(dir, "work"))
}

func TestFilesNameNoFileOutsideTheirFolders(t *testing.T) {
	type files = map[string]string
	schema := func(path string) string { return "schemas: [{subject: s, versions: [{file: '" + path + "'}]}]" }
	user := func(path string) string { return "users: [{name: u, password: {file: '" + path + "'}}]" }
	const a, strimzi = "kafka/a.yaml", "{apiVersion: kafka.strimzi.io/v1, kind: KafkaUser, metadata: {name: u}, spec: {authentication: {type: scram-sha-512}}}"
	for _, tt := range []struct {
		name, paths, secretsDir string
		files                   files
		rejection               string
	}{
		{"an absolute path", "kafka", "", files{a: schema("$TOP/out/key.json")}, "outside"},
		{"a path upwards", "kafka", "", files{a: schema("../../out/key.json")}, "outside"},
		{"a missing file looks the same", "kafka", "", files{a: schema("../../out/none.json")}, "outside"},
		{"a link to a file", "kafka", "", files{a: schema("x.json"), "kafka/x.json": "->../../out/key.json"}, "outside"},
		{"a link to a directory", a, "", files{a: schema("x/key.json"), "kafka/x": "->../../out"}, "outside"},
		{"a hidden file", "kafka", "", files{a: schema(".git/config.json")}, "hidden"},
		{"a link to a hidden file", "kafka", "", files{a: schema("x.json"), "kafka/x.json": "->.git/config.json"}, "hidden"},
		{"the login of the pipeline", "kafka", "", files{a: schema("x.json"), "kafka/x.json": "->client.properties"}, "must end in"},
		{"a Secret as a schema", "kafka", "", files{a: schema("secrets/key.json")}, "secrets"},
		{"a Secret in a folder", "kafka shared", "shared", files{a: schema("../shared/money.avsc")}, "secrets"},
		{"YAML that is a link", "kafka", "", files{a: "->../../out/a.yaml"}, "outside"},
		{"named YAML that is a link", a, "", files{a: "->client.properties"}, "must end in"},
		{"a folder that is a link", "team", "", files{"team": "->../out"}, "leads out"},
		{"a folder that is a link to a hidden one", "team", "", files{"team": "->kafka/.git"}, "hidden"},
		{"a folder that is a link to the pipeline's",
			"team", "", files{"team": "->ci", "ci/a.yaml": schema("login.json"), "ci/login.json": "s3cret"}, "name its target"},
		{"a folder that has become a file", "team", "", files{"team": schema("login.json"), "login.json": "s3cret"}, "outside"},
		{"a folder beside the checkout that is a link", "../pull/team", "", files{"../pull/team": "->../out"}, "name its target"},
		{"a link in a full path", "$PWD/team/a.yaml", "", files{"team": "->../out"}, "name its target"},
		{"a password", "kafka", "../vault", files{a: user("../../out/password")}, "outside"},
		{"a password by a link", "kafka", "", files{a: strimzi, "kafka/secrets/u": "->../../../out"}, "outside"},

		{"a second folder", "kafka shared", "", files{a: schema("../shared/money.avsc")}, ""},
		{"a ConfigMap", "kafka", "", files{a: schema("order.avsc"), "kafka/order.avsc": "->..data/order.avsc"}, ""},
		{"a password in the directory of secrets", "kafka", "../vault", files{a: user("$TOP/vault/password")}, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			checkout(t, tt.files)
			sources := Sources{Getenv: func(string) string { return tt.secretsDir }}
			for path := range strings.FieldsSeq(tt.paths) {
				sources.Paths = append(sources.Paths, os.ExpandEnv(path))
			}
			d, err := Read(sources)
			if err == nil && len(d.Credentials) > 0 && tt.rejection == "" {
				_, err = d.Credentials[0].ReadPassword(noVariables)
			}
			if (err == nil) != (tt.rejection == "") {
				t.Fatalf("got %v, want %q", err, tt.rejection)
			}
			if err != nil && (!strings.Contains(err.Error(), tt.rejection) || strings.Contains(err.Error(), "s3cret")) {
				t.Fatalf("got %v, want %q", err, tt.rejection)
			}
		})
	}
}

// The files of a start are part of the broker's configuration.
func TestTrustedFilesNameAnyFile(t *testing.T) {
	checkout(t, map[string]string{"kafka/a.yaml": "users: [{name: u, password: {file: $TOP/out/password}}]"})
	d, err := Read(Sources{Paths: []string{"kafka"}, Getenv: noVariables, AreTrusted: true})
	if err == nil {
		_, err = d.Credentials[0].ReadPassword(noVariables)
	}
	if err != nil {
		t.Error(err)
	}
}

func TestMisspelledDenyStopsNoStart(t *testing.T) {
	checkout(t, map[string]string{"kafka/a.yaml": "acls: [{principal: 'Account:a@x', deny: true, operations: [Read], topics: [t]}]"})
	s := Sources{Paths: []string{"kafka"}, Getenv: noVariables}
	if _, err := Read(s); err == nil {
		t.Error("the command accepts the Deny")
	}
	s.AreTrusted = true
	if d, err := Read(s); err != nil || len(d.Warnings) != 1 || len(d.ACLs) != 1 {
		t.Errorf("a start reads %+v: %v", d, err)
	}
}
