//go:build peers

package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/barnabas-broker/barnabas/deploy/build"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
)

func command(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// A release for one platform is made, checked and installed as its page says.
func TestReleaseInstalls(t *testing.T) {
	out, bin := t.TempDir(), t.TempDir()
	for _, name := range []string{"barnabas-0.9.0-linux-amd64.tar.gz", "barnabas_1.2.3_amd64.deb"} { // an old archive, and a package of this release
		if err := os.WriteFile(filepath.Join(out, name), []byte(name), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	key, public := newKey(t)
	if err := run(options{source: "../..", out: out, version: "v1.2.3", platforms: []string{"linux/amd64"}, key: key}); err != nil {
		t.Fatal(err)
	}

	sums, err := os.ReadFile(filepath.Join(out, "SHA256SUMS"))
	if err != nil {
		t.Fatal(err)
	}
	signature, err := os.Open(filepath.Join(out, "SHA256SUMS.asc"))
	if err != nil {
		t.Fatal(err)
	}
	defer signature.Close()
	if _, err := openpgp.CheckArmoredDetachedSignature(public, bytes.NewReader(sums), signature, nil); err != nil {
		t.Error(err)
	}
	command(t, out, "sha256sum", "--check", "--strict", "SHA256SUMS")
	for _, name := range []string{"barnabas-1.2.3-linux-amd64.tar.gz", "barnabas_1.2.3_amd64.deb", "barnabas-1.2.3.tgz", "barnabas-1.2.3.cdx.json"} {
		if !strings.Contains(string(sums), "  "+name+"\n") {
			t.Errorf("%s is not in\n%s", name, sums)
		}
	}
	if strings.Contains(string(sums), "0.9.0") {
		t.Errorf("an old archive is in\n%s", sums)
	}

	page, err := os.ReadFile("../../docs/guides/install.md")
	if err != nil {
		t.Fatal(err)
	}
	asWritten := strings.NewReplacer("VERSION", "1.2.3", "sudo ", "", "/usr/local/bin", bin).Replace(string(page))
	if printed, err := walk.Parse([]byte(asWritten), "archive").Run(t.Context(), out, bin); err != nil {
		t.Fatalf("%v\n%s", err, printed)
	}
	program := filepath.Join(bin, "barnabas")
	if got := command(t, bin, program, "version"); got != "barnabas v1.2.3\n" {
		t.Errorf("version: %s", got)
	}
	checkBroker(t, program)

	charts := t.TempDir()
	command(t, charts, "tar", "--extract", "--file", filepath.Join(out, "barnabas-1.2.3.tgz"))
	chart, err := os.ReadFile(filepath.Join(charts, "barnabas/Chart.yaml"))
	if err == nil && (!strings.Contains(string(chart), "\nversion: 1.2.3\n") || !strings.Contains(string(chart), "\nappVersion: \"v1.2.3\"\n")) {
		t.Errorf("the chart has another version:\n%s", chart)
	} else if err != nil {
		t.Error(err)
	}

	list, err := os.ReadFile(filepath.Join(out, "barnabas-1.2.3.cdx.json"))
	if err != nil {
		t.Fatal(err)
	}
	var sbom struct {
		Components []struct{} `json:"components"`
	}
	if err := json.Unmarshal(list, &sbom); err != nil || !strings.Contains(string(list), `"pkg:golang/github.com/hashicorp/raft@v`) || len(sbom.Components) < 10 {
		t.Errorf("%v in the list of modules:\n%s", err, list)
	}
	again := filepath.Join(bin, "again.json")
	if err := build.WriteSBOM([]string{program}, "v1.2.3", again); err != nil {
		t.Fatal(err)
	}
	if b, _ := os.ReadFile(again); !bytes.Equal(b, list) {
		t.Error("the list of modules differs when it is written again")
	}
}

// checkBroker starts the program as a broker, writes a record and reads it.
func checkBroker(t *testing.T, program string) {
	t.Helper()
	broker := exec.Command(program, "start", "--override", "log.dirs="+t.TempDir(), "--override", "listeners=PLAINTEXT://127.0.0.1:0",
		"--override", "barnabas.admin.listener=")
	log, err := broker.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := broker.Start(); err != nil {
		t.Fatal(err)
	}
	defer broker.Wait()
	defer broker.Process.Kill()
	lines, address, seen := bufio.NewScanner(log), "", ""
	for address == "" && lines.Scan() {
		seen += lines.Text() + "\n"
		if _, after, ok := strings.Cut(lines.Text(), "clients connect to"); ok {
			if _, port, ok := strings.Cut(after, "127.0.0.1:"); ok {
				address = "127.0.0.1:" + strings.TrimRight(strings.Fields(port)[0], `",`)
			}
		}
	}
	if address == "" {
		t.Fatalf("the log names no address:\n%s", seen)
	}
	go func() {
		for lines.Scan() { // so that the broker is not kept waiting
		}
	}()
	command(t, "", program, "produce", "greetings", "hello", "--bootstrap-server", address)
	if got := command(t, "", program, "consume", "greetings", "--from-beginning", "--max", "1", "--bootstrap-server", address); got != "hello\n" {
		t.Errorf("read %q", got)
	}
}

func TestChartInstallsPublishedImage(t *testing.T) {
	out := t.TempDir()
	if err := writeChart("../helm/barnabas", out, "1.2.3", "registry.example/team/barnabas"); err != nil {
		t.Fatal(err)
	}
	values := command(t, out, "tar", "--extract", "--to-stdout", "--file", "barnabas-1.2.3.tgz", "barnabas/values.yaml")
	if !strings.Contains(values, "\nimage:\n  repository: \"registry.example/team/barnabas\"\n") {
		t.Errorf("the chart has another image:\n%s", values)
	}
}
