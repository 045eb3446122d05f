package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The test applies the recipe's one command to a directory with stand-ins for Strimzi's scripts.
func TestRecipeForStrimziSelectsTheProgram(t *testing.T) {
	recipe, err := os.ReadFile("../../deploy/strimzi/Containerfile")
	if err != nil {
		t.Fatal(err)
	}
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	scripts := []string{"kafka_run.sh", "kafka_liveness.sh", "kafka_readiness.sh"}
	_, command, _ := strings.Cut(string(recipe), "\nRUN ")
	command, _, _ = strings.Cut(command, "\n")
	setup := exec.Command("sh", "-ec", `mkdir custom-config; echo log.dirs=$PWD/data > custom-config/server.config
		for s in `+strings.Join(scripts, " ")+`; do printf '#!/bin/sh\necho %s of Apache Kafka\n' $s > $s; chmod +x $s; done
		`+strings.NewReplacer("/opt/kafka", home, "/usr/bin/barnabas", program).Replace(command))
	setup.Dir = home
	if out, err := setup.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	call := func(script string, variables ...string) (string, error) {
		cmd := exec.Command(filepath.Join(home, script))
		cmd.Env = append(variables, asProgram+"=1")
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	for _, script := range scripts {
		if out, err := call(script); err != nil || out != script+" of Apache Kafka\n" {
			t.Errorf("%s without the variable: %v: %s", script, err, out)
		}
	}
	if out, err := call("kafka_liveness.sh", "BARNABAS_ENABLED=true"); err != nil || out != "" {
		t.Errorf("the liveness probe of Barnabas: %v: %s", err, out)
	}
	if out, err := call("kafka_run.sh", "BARNABAS_ENABLED=true"); err == nil || !strings.HasPrefix(out, "barnabas: this node is a controller") {
		t.Errorf("the start of Barnabas on a controller: %v: %s", err, out)
	}
}
