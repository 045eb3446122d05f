//go:build long

package testbroker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
)

// The module builds the real program from this clone. That is quick, because it shares Go's build cache with the other tests.
func TestGoExampleOfTestingRuns(t *testing.T) {
	t.Parallel()
	e := exampleOf(t, "Go")
	e.files["go.mod"], e.files["go.sum"] = moduleWithOurRequirements(t, "example.com/orders")
	env := append(withUserCache(t, t.TempDir()), "BARNABAS="+repository(t), "BARNABAS_PROGRAM=", "GOWORK=off", "CGO_ENABLED=0")
	dir := t.TempDir()
	write(t, dir, e.files)
	prebuilt, err := shell(t, dir, env, e.setup+scriptOfGuide(t, "prebuild"))
	if err != nil {
		t.Fatalf("%v\n%s", err, prebuilt)
	}
	e.files["go.mod"], e.files["go.sum"] = read(t, dir+"/go.mod"), read(t, dir+"/go.sum")
	failed := e.run(t, env)
	checkRequestsArePrinted(t, failed)
	if !strings.Contains(failed, "Log of the broker") || strings.Contains(failed, "testbroker: building") {
		t.Errorf("the test that fails lacks the log, or has built the program again:\n%s", failed)
	}
}

// Both recipes give a broker to a test that knows only a fixed address.
func TestFixedPortRecipesRun(t *testing.T) {
	t.Parallel()
	built, err := program()
	if err != nil {
		t.Fatal(err)
	}
	ports, release, err := peers.HoldPorts(1)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	address := fmt.Sprint("localhost:", ports[0])
	env := []string{"BARNABAS=" + repository(t), "BARNABAS_PROGRAM=" + built, "GOWORK=off"}
	dir := t.TempDir()
	write(t, dir, map[string]string{"go.mod": "module example.com/app\n", "app_test.go": fmt.Sprintf(`package orders

import ("net"; "testing")

func TestDial(t *testing.T) {
	if _, err := net.Dial("tcp", %q); err != nil {
		t.Error(err)
	}
}`, address)})
	atFreePort := strings.NewReplacer("localhost:9092", address, "barnabas test-broker", built+" test-broker")
	write(t, dir, map[string]string{"recipe.sh": atFreePort.Replace(scriptOfGuide(t, "port"))})
	if out, err := shell(t, dir, env, "bash -e recipe.sh"); err != nil {
		t.Errorf("the script: %v\n%s", err, out)
	}
	_, testMain, _ := strings.Cut(read(t, guide), "```go main_test.go\n")
	testMain, _, _ = strings.Cut(testMain, "```")
	write(t, dir, map[string]string{"main_test.go": atFreePort.Replace(testMain)})
	if out, err := shell(t, dir, env, exampleOf(t, "Go").setup+"go test -p 1 ./..."); err != nil {
		t.Errorf("TestMain: %v\n%s", err, out)
	}
}

// withUserCache returns the environment in which the user's cache is dir, but Go keeps its own.
func withUserCache(t *testing.T, dir string) []string {
	goCache, err := shell(t, ".", nil, "go env GOCACHE")
	if err != nil {
		t.Fatal(err, goCache)
	}
	return []string{"XDG_CACHE_HOME=" + dir, "GOCACHE=" + strings.TrimSpace(goCache)}
}

// moduleWithOurRequirements returns go.mod and go.sum of a module that has our version of franz-go, which is compiled already.
func moduleWithOurRequirements(t *testing.T, name string) (mod, sum string) {
	return strings.Replace(read(t, "../../../go.mod"), "module "+rootModule, "module "+name, 1), read(t, "../../../go.sum")
}

func scriptOfGuide(t *testing.T, name string) string {
	script := walk.Parse([]byte(read(t, guide)), name).Script
	if script == "" {
		t.Fatalf("the guide has no script %s", name)
	}
	return script
}

func TestPythonExampleOfTestingRuns(t *testing.T) {
	t.Parallel()
	checkRequestsArePrinted(t, exampleOf(t, "Python").run(t, withWheel(t)))
}

func TestNodeExampleOfTestingRuns(t *testing.T) {
	t.Parallel()
	checkRequestsArePrinted(t, exampleOf(t, "Node.js").run(t, withNPMPackage(t)))
}

func TestJavaExampleOfTestingRuns(t *testing.T) {
	t.Parallel()
	e := exampleOf(t, "Java")
	e.files["pom.xml"] = strings.Replace(e.files["pom.xml"], "0.0.0-SNAPSHOT", version, 1)
	checkRequestsArePrinted(t, e.run(t, withJar(t)))
}
