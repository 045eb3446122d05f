//go:build peers

package testbroker_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

var (
	cache   *peers.Cache
	scratch string // has the packages, and what is installed from them

	// version is that of the packages. Each run has its own, since runs share Maven's local repository.
	version = fmt.Sprintf("0.0.%d", rand.Int32())

	program = sync.OnceValues(func() (string, error) { return cache.Barnabas() })
)

func TestMain(m *testing.M) {
	var err error
	if cache, err = peers.OpenCache(os.Stderr); err != nil {
		panic(err)
	}
	if scratch, err = os.MkdirTemp("", "barnabas-packages"); err != nil {
		panic(err)
	}
	m.Run()
	os.RemoveAll(scratch)
	os.RemoveAll(filepath.Join(mavenRepository(), "io/github/barnabas-broker/barnabas-test-broker", version))
}

// installation is one of our packages. The first test that needs it builds and installs it.
type installation struct {
	once   sync.Once
	output string
	err    error
}

var wheel, npmPackage, jar installation

// install runs the commands of a section of docs/guides/testing.md in dir. There, $BARNABAS has a Makefile that calls the real one
// with a program that is built already, and gets dist/.
func (i *installation) install(t *testing.T, section, dir string, env []string) {
	t.Helper()
	setup, clone := exampleOf(t, section).setup, filepath.Join(dir, "clone")
	i.once.Do(func() {
		var built string
		if built, i.err = program(); i.err != nil {
			return
		}
		write(t, dir, map[string]string{
			"package.json":   "{}",
			"clone/Makefile": fmt.Sprintf("wheel npm jar:\n\t$(MAKE) -C '%s' $@ DIST='%s/dist' PROGRAM='%s' VERSION=v%s\n", cache.Root, clone, built, version),
		})
		i.output, i.err = shell(t, dir, append(env, "BARNABAS="+clone), setup)
	})
	if i.err != nil {
		t.Fatalf("%s%v\n%s", setup, i.err, i.output)
	}
}

// withWheel returns the environment in which Python has our wheel, pytest and confluent-kafka.
func withWheel(t *testing.T) []string {
	t.Helper()
	tools.Need(t, "python3", "pip")
	client, err := cache.Librdkafka()
	if err != nil {
		t.Fatal(err)
	}
	pytest, err := cache.Pytest()
	if err != nil {
		t.Fatal(err)
	}
	site := filepath.Join(scratch, "python/site")
	wheel.install(t, "Python", filepath.Dir(site), []string{"PIP_TARGET=" + site, "PIP_NO_INDEX=1"})
	return []string{"PYTHONPATH=" + site + ":" + client + ":" + pytest, "PYTHONDONTWRITEBYTECODE=1"}
}

// withNPMPackage returns the environment in which Node.js has our package and KafkaJS.
func withNPMPackage(t *testing.T) []string {
	t.Helper()
	tools.Need(t, "node", "npm")
	client, err := cache.KafkaJS()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(scratch, "node")
	npmPackage.install(t, "Node.js", dir, []string{"npm_config_offline=true", "npm_config_audit=false", "npm_config_cache=" + dir + "/cache"})
	return []string{"NODE_PATH=" + dir + "/node_modules:" + client + "/node_modules"}
}

// maven is held by the test that runs Maven: two that download into one local repository can disturb each other.
var maven sync.Mutex

// withJar returns the environment in which Maven has our jar.
func withJar(t *testing.T) []string {
	t.Helper()
	tools.Need(t, "javac", "mvn")
	maven.Lock()
	t.Cleanup(maven.Unlock)
	env := []string{"MAVEN_OPTS=-Dmaven.repo.local=" + mavenRepository() + " " + os.Getenv("MAVEN_OPTS"),
		"JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC " + os.Getenv("JAVA_TOOL_OPTIONS")}
	jar.install(t, "Java", filepath.Join(scratch, "java"), env)
	return env
}

func mavenRepository() string { return filepath.Join(cache.Dir, "maven-repository") }
