package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata/kraftimport"
)

func TestEveryCommandHelps(t *testing.T) {
	const usage = "Usage: barnabas COMMAND\n"
	for _, tt := range []struct {
		args string
		want []string
	}{
		{"help", []string{usage, "\n  start ", "\n  topic "}},
		{"-h", []string{usage}},
		{"--help", []string{usage}},
		{"start -h", []string{"Usage: barnabas start [server.properties] [flags]\n"}},
		{"help topic", []string{"Usage: barnabas topic COMMAND\n"}},
		{"topic help", []string{"Usage: barnabas topic COMMAND\n"}},
		{"help topic create", []string{"--partitions"}},
		{"migrate", []string{"\n  check ", "\n  verify "}},
		{"kafka-server-start.sh -h", []string{"--override"}},
		{"--version", []string{"barnabas "}},
		{"start --help", []string{"--override", "--env", "--import"}},
		{"debug bundle --help", []string{"--log", "--bootstrap-server"}},
		{"doctor --help", []string{"--override", "--env", "--offline", "--output"}},
	} {
		var stdout, stderr bytes.Buffer
		code := run(strings.Fields(tt.args), &stdout, &stderr)
		for _, want := range tt.want {
			if code != 0 || stderr.Len() > 0 || !strings.Contains(stdout.String(), want) {
				t.Errorf("%s: exit code %d, without %q: %s%s", tt.args, code, want, stdout.String(), stderr.String())
			}
		}
	}
}

func TestMistakesGetTheSameMessageFromEveryCommand(t *testing.T) {
	zooKeeper := filepath.Join(t.TempDir(), "server.properties")
	if err := os.WriteFile(zooKeeper, []byte("zookeeper.connect=127.0.0.1:1\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		args    string
		code    int
		command string
		message string
	}{
		{"--overide a=b", 1, " start", "there is no flag --overide; did you mean --override?"},
		{"start a b", 1, " start", `"b" is one argument too many`},
		{"start --override", 1, " start", "--override needs a value: KEY=VALUE"},
		{"kafka-server-start.sh a --overide a=b", 1, " start", "there is no flag --overide; did you mean --override?"},
		{"doctor --ofline", 2, " doctor", "there is no flag --ofline; did you mean --offline?"},
		{"doctor -o yaml", 2, " doctor", `-o must be table or json, not "yaml"`},
		{"dev-cluster --node 3", 2, " dev-cluster", "there is no flag --node; did you mean --nodes?"},
		{"dev-cluster -nodes many", 2, " dev-cluster", `--nodes: "many" is not a whole number`},
		{"dev-cluster -nodes=10", 2, " dev-cluster", "--nodes must be from 1 to 9"},
		{"test-broker --broker 3", 2, " test-broker", "there is no flag --broker; did you mean --brokers?"},
		{"debug bundle --logs x", 2, " debug bundle", "there is no flag --logs; did you mean --log?"},
		{"debug bundel --log x", 2, " debug", `there is no command "bundel"; did you mean bundle?`},
		{"migrate verify --timout 1s x", 2, " migrate verify", "there is no flag --timout; did you mean --timeout?"},
		{"migrate copy", 2, " migrate copy", "it needs server.properties"},
		{"migrate plan -o json " + zooKeeper, 2, " migrate plan", "--output is not for a cluster on ZooKeeper"},
		{"version --short", 2, " version", "there is no flag --short"},
		{"topic list --timout 1s", 2, " topic list", "there is no flag --timout; did you mean --timeout?"},
		{"topic list -test.v", 2, " topic list", "there is no flag -test.v"},
		{"topic list -b=", 2, " topic list", "--bootstrap-server: the value is empty"},
		{"topic list -é", 2, " topic list", "there is no flag -é"},
		{"topc list -b x", 2, "", `there is no command "topc"; did you mean topic?`},
		{"strat", 2, "", `there is no command "strat"; did you mean start?`},
		{"help topc", 2, " help", `there is no command "topc"; did you mean topic?`},
	} {
		var stdout, stderr bytes.Buffer
		code := run(strings.Fields(tt.args), &stdout, &stderr)
		want := "barnabas" + tt.command + ": " + tt.message + "\nSee: barnabas" + tt.command + " --help\n"
		if code != tt.code || stderr.String() != want || stdout.Len() > 0 {
			t.Errorf("%s: exit code %d: %s%s", tt.args, code, stdout.String(), stderr.String())
		}
	}
}

// systemd does not try again after this exit code, and a service that meant Apache Kafka shows why it stopped.
func TestStartOnApacheDirectoryHasAnExitCodeOfItsOwn(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(filepath.Join(dir, kraftimport.DirName), os.DirFS("../../metadata/kraftimport/testdata/3.9.2")); err != nil {
		t.Fatal(err)
	}
	properties := filepath.Join(dir, "server.properties")
	if err := os.WriteFile(properties, []byte("listeners=PLAINTEXT://127.0.0.1:0\nbarnabas.admin.listener=\nlog.dirs="+dir+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"start", "kafka-server-start.sh"} {
		var stdout, stderr bytes.Buffer
		if code := run([]string{command, properties}, &stdout, &stderr); code != 78 || !strings.Contains(stderr.String(), "--import") {
			t.Errorf("%s: exit code %d: %s", command, code, stderr.String())
		}
	}
	unit, err := os.ReadFile("../../deploy/systemd/barnabas.service")
	if err != nil || !strings.Contains(string(unit), "RestartPreventExitStatus=78\n") {
		t.Errorf("the unit starts the broker again: %v", err)
	}
}
