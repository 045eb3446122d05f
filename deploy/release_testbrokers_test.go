//go:build peers

package deploy_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// roundTrip writes a record to the broker at the address in its argument, and fails unless it reads the record back.
const roundTrip = `echo hello | kcat -b "$0" -t greetings -P && test "$(kcat -b "$0" -t greetings -C -e -q)" = hello`

// prepareTestBroker checks the program of an installed package, and reports whether this machine can start it. A program for
// arm64 is replaced by a script that starts it with QEMU.
func (r *release) prepareTestBroker(t *testing.T, p target, dir string) bool {
	t.Helper()
	program := filepath.Join(dir, p.fileName())
	r.checkSameProgram(t, p, program)
	if p.system != "linux" {
		t.Log("installed, and not started")
		return false
	}
	if p.arch == "arm64" {
		script := fmt.Sprintf("#!/bin/sh\nexec %s \"$@\"\n", strings.Join(p.command(`"$0.arm64"`), " "))
		if err := os.Rename(program, program+".arm64"); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(program, []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return true
}

// testWheel lets pip choose the wheel for a platform.
func (r *release) testWheel(t *testing.T, p target) {
	r.file(t, "barnabas_test_broker-VERSION-py3-none-"+p.wheel+"*.whl")
	site := t.TempDir()
	run(t, "python3", "-m", "pip", "install", "--no-index", "--find-links", r.dir, "--only-binary", ":all:", "--platform", p.wheel,
		"--target", site, "barnabas-test-broker=="+r.version)
	if !r.prepareTestBroker(t, p, filepath.Join(site, "barnabas_test_broker/bin")) {
		return
	}
	run(t, "env", "PYTHONPATH="+site, "python3", "-c", `
import subprocess, sys
from barnabas_test_broker import Broker
with Broker() as broker:
    subprocess.run(["sh", "-c", sys.argv[1], broker.bootstrap], check=True)
`, roundTrip)
}

func (r *release) testNPM(t *testing.T, p target) {
	project := t.TempDir()
	install := []string{"install", "--prefix", project, "--offline", "--no-audit", "--cache", t.TempDir(), r.file(t, "barnabas-test-broker-VERSION-"+p.npm+".tgz")}
	if p != linuxTargets[0] {
		install = append(install, "--force") // npm rejects a package for another platform
	}
	run(t, "npm", install...)
	installed := filepath.Join(project, "node_modules/barnabas-test-broker")
	if manifest := string(read(t, filepath.Join(installed, "package.json"))); !strings.Contains(manifest, `"version": "`+r.version+`"`) {
		t.Errorf("the package has another version:\n%s", manifest)
	}
	if !r.prepareTestBroker(t, p, filepath.Join(installed, "bin")) {
		return
	}
	run(t, "env", "NODE_PATH="+filepath.Dir(installed), "node", "-e", `
require('barnabas-test-broker').start().then(async broker => {
  require('node:child_process').execFileSync('sh', ['-c', process.argv[1], broker.bootstrap])
  await broker.stop()
})`, roundTrip)
}

const jarProject = `<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>com.example</groupId><artifactId>release</artifactId><version>1</version>
  <properties><maven.compiler.release>17</maven.compiler.release></properties>
  <dependencies>
    <dependency><groupId>org.junit.jupiter</groupId><artifactId>junit-jupiter</artifactId><version>5.13.4</version><scope>test</scope></dependency>
    <dependency><groupId>io.github.barnabas-broker</groupId><artifactId>barnabas-test-broker</artifactId><version>%s</version><scope>test</scope></dependency>
  </dependencies>
  <build><plugins>
    <plugin><artifactId>maven-compiler-plugin</artifactId><version>3.14.0</version></plugin>
    <plugin><artifactId>maven-surefire-plugin</artifactId><version>3.5.3</version></plugin>
  </plugins></build>
</project>`

const jarTest = `import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.barnabasbroker.test.TestBroker;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class RoundTripTest {
    @RegisterExtension
    final TestBroker broker = new TestBroker();

    @Test
    void recordIsRead() throws Exception {
        assertEquals(0, new ProcessBuilder("sh", "-c", System.getenv("ROUND_TRIP"), broker.bootstrap()).start().waitFor());
    }
}`

// testJar checks the programs of all platforms in the jar. A project of Maven then uses the jar, which starts that of this machine.
func (r *release) testJar(t *testing.T) {
	jar, pom := r.file(t, "barnabas-test-broker-VERSION.jar"), r.file(t, "barnabas-test-broker-VERSION.pom")
	contents := t.TempDir()
	unzip(t, jar, contents)
	for _, p := range allTargets {
		r.checkSameProgram(t, p, filepath.Join(contents, "io/github/barnabasbroker/test", p.String(), p.fileName()))
	}

	cache, err := tools.CacheDir()
	project := t.TempDir()
	sources := filepath.Join(project, "src/test/java")
	err = errors.Join(err, os.MkdirAll(sources, 0o755),
		os.WriteFile(filepath.Join(project, "pom.xml"), fmt.Appendf(nil, jarProject, r.version), 0o644),
		os.WriteFile(filepath.Join(sources, "RoundTripTest.java"), []byte(jarTest), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	repository := filepath.Join(cache, "maven-repository")
	defer os.RemoveAll(filepath.Join(repository, "io/github/barnabas-broker/barnabas-test-broker", r.version))
	t.Chdir(project)
	t.Setenv("ROUND_TRIP", roundTrip)
	t.Setenv("MAVEN_OPTS", "-Dmaven.repo.local="+repository+" "+os.Getenv("MAVEN_OPTS"))
	run(t, "mvn", "--batch-mode", "install:install-file", "-Dfile="+jar, "-DpomFile="+pom)
	if out := run(t, "mvn", "--batch-mode", "test"); !strings.Contains(out, "Tests run: 1, Failures: 0, Errors: 0, Skipped: 0") {
		t.Errorf("the test did not run:\n%s", out)
	}
}
