package peers

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// Barnabas builds the broker, once in each process, and returns the program. Go's own build cache knows what is
// up to date. BARNABAS_PROGRAM names one that is built already.
func (c *Cache) Barnabas() (string, error) {
	if program := os.Getenv("BARNABAS_PROGRAM"); program != "" {
		return filepath.Abs(program)
	}
	build, _ := builds.LoadOrStore(c.Root, sync.OnceValues(c.buildProgram))
	return build.(func() (string, error))()
}

// builds has the build of each program, by its folder. Each test opens a Cache of its own, and even a build with nothing to
// do takes about a second.
var builds sync.Map

func (c *Cache) buildProgram() (string, error) {
	sources, err := c.runGo("list", "-deps", "-f", sourcesTemplate, "./cmd/barnabas")
	if err != nil {
		return "", err
	}
	inputs := []string{filepath.Join(c.Root, "go.mod")}
	for file := range strings.SplitSeq(strings.TrimSpace(sources), "\n") {
		inputs = append(inputs, file, filepath.Dir(file))
	}
	if err := testkit.DependOn(inputs...); err != nil {
		return "", err
	}
	out := filepath.Join(c.Root, "bin", "barnabas-tests") // not in the cache: other checkouts share that
	_, err = c.runGo("build", "-trimpath", "-o", out, "./cmd/barnabas")
	return out, err
}

// Program builds a helper of the tests, whose folder is given from the root of the repository, once in each process.
func (c *Cache) Program(folder string) (string, error) {
	build, _ := builds.LoadOrStore(filepath.Join(c.Root, folder), sync.OnceValues(func() (string, error) {
		out := filepath.Join(c.Root, "bin", filepath.Base(folder)+"-tests")
		_, err := c.runGo("build", "-o", out, "./"+folder)
		return out, err
	}))
	return build.(func() (string, error))()
}

// SlowSyncs returns a value for BrokerOptions.Wrap, under which each sync takes longer by a delay.
func (c *Cache) SlowSyncs(delay time.Duration) ([]string, error) {
	program, err := c.Program("tests/internal/slowsync")
	return []string{program, delay.String()}, err
}

// sourcesTemplate makes go list print the source files of each package of this module, one on each line.
const sourcesTemplate = `{{if and .Module .Module.Main}}
{{- range .GoFiles}}{{$.Dir}}/{{println .}}{{end}}
{{- range .SFiles}}{{$.Dir}}/{{println .}}{{end}}
{{- range .EmbedFiles}}{{$.Dir}}/{{println .}}{{end}}
{{- end}}`

// runGo runs the go command in this tree, and returns what it prints.
func (c *Cache) runGo(args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command("go", args...)
	cmd.Dir, cmd.Env, cmd.Stderr = c.Root, append(os.Environ(), "CGO_ENABLED=0"), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", args[0], err, tail(stderr.Bytes(), 4000))
	}
	return string(out), nil
}
