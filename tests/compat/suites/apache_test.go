//go:build peers

package suites

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// apacheVersion is the Apache Kafka whose integration tests run.
const apacheVersion = "4.4.0"

const (
	apacheLanes       = 2                // JVMs that run tests at the same time
	apacheBatch       = 10               // classes that one JVM runs: its start takes longer than many of them
	apacheIdleTimeout = 10 * time.Minute // without a test that begins or ends
)

// installApacheTests fetches Apache's tests and compiles what lies in the folder apache-kafka. Its part report prints what became of each
// test. Its part java replaces the classes by which the tests start brokers in their own JVM: it starts processes of Barnabas.
// path of the program is the class path without that part, and dir is that part.
func installApacheTests(c *peers.Cache) (p program, err error) {
	if err := c.Kerberos(); err != nil {
		return p, err
	}
	if *closedFlag { // the tests run without a network, and ZooKeeper comes with that release
		if _, err := c.Jars(peers.Apache39OverZK.Version()); err != nil {
			return p, err
		}
	}
	libs, err := c.ApacheTests(apacheVersion)
	if err != nil {
		return p, err
	}
	report, err := c.JavaClasses("kafka-tests-report", "tests/compat/suites/apache-kafka/report", libs)
	if err != nil {
		return p, err
	}
	p.dir, err = c.JavaClasses("kafka-tests-barnabas", "tests/compat/suites/apache-kafka/java", libs)
	p.path = report + ":" + filepath.Join(libs, "*")
	return p, err
}

// runApacheTests runs the classes. What failed and is not listed runs a second time, alone, because many tests
// wait only some seconds for what they expect.
func runApacheTests(j *job) ([]result, error) {
	if j.kind.IsApache() && j.kind.Version() != apacheVersion {
		return nil, fmt.Errorf("the tests are those of Apache Kafka %s and start its broker only", apacheVersion)
	}
	if *closedFlag {
		ensemble, err := j.cache.StartEnsemble(j.dir, 3, nil)
		if err != nil {
			return nil, err
		}
		defer ensemble.Close()
		j.ensemble = ensemble.Connect()
	}
	ctx := j.t.Context()
	classes := slices.DeleteFunc(slices.Clone(apacheClasses), func(class string) bool {
		name := simpleName(class)
		return !j.wanted.MatchString(name) && !strings.Contains(j.wanted.String(), name)
	})
	maps.DeleteFunc(j.skip, func(test string, _ bool) bool { // so that the rest is not shown as left out
		class, _, _ := strings.Cut(test, ".")
		return !slices.ContainsFunc(classes, func(c string) bool { return simpleName(c) == class })
	})
	classes = slices.DeleteFunc(classes, func(class string) bool { return j.skip[simpleName(class)] })
	var (
		lanes   sync.WaitGroup
		mu      sync.Mutex
		results []result
		failure error
	)
	queue := make(chan []string, len(classes))
	for some := range slices.Chunk(classes, apacheBatch) {
		queue <- some
	}
	close(queue)
	for lane := range apacheLanes {
		lanes.Go(func() {
			for some := range queue {
				found, err := j.junit(ctx, lane, simpleName(some[0]), j.wanted.String(), some)
				mu.Lock()
				results, failure = append(results, found...), errors.Join(failure, err)
				mu.Unlock()
			}
		})
	}
	lanes.Wait()
	if failure != nil {
		return nil, failure
	}
	return results, j.runApacheTestsAgain(ctx, results)
}

func (j *job) runApacheTestsAgain(ctx context.Context, results []result) error {
	for i := range results {
		r := &results[i]
		class, _, isMethod := strings.Cut(r.Name, ".")
		if _, listed := j.list[r.Name]; listed || r.Status != failed || !isMethod {
			continue
		}
		full := apacheClasses[slices.IndexFunc(apacheClasses, func(c string) bool { return simpleName(c) == class })]
		again, err := j.junit(ctx, 0, r.Name+"-again", exactly([]string{regexp.QuoteMeta(r.Name)}), []string{full})
		if err != nil {
			return err
		}
		if len(again) == 1 && again[0].Status == passed {
			r.Status, r.Failures, r.Reason = passed, nil, "the second time, alone; the first time: "+r.Reason
		}
	}
	return nil
}

// junit runs the wanted tests of some classes in a JVM, whose logs get a folder of this name.
func (j *job) junit(ctx context.Context, lane int, name, wanted string, classes []string) ([]result, error) {
	dir := filepath.Join(j.dir, name)
	if err := os.MkdirAll(filepath.Join(dir, "tmp"), 0o755); err != nil {
		return nil, err
	}
	log, err := os.Create(filepath.Join(dir, "output"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	var skip []string
	for name := range j.skip {
		skip = append(skip, name)
	}
	report := filepath.Join(dir, "report")
	args := []string{"-Xmx1500m", "-Xss4m", "-XX:+UseParallelGC", "-XX:TieredStopAtLevel=1",
		"-Djava.io.tmpdir=" + filepath.Join(dir, "tmp"),
		"-Dbarnabas.zookeeper=" + j.ensemble, "-Dbarnabas.report=" + report, "-Dbarnabas.run=" + wanted, "-Dbarnabas.skip=" + strings.Join(skip, ","),
		"--add-opens=java.security.jgss/sun.security.krb5=ALL-UNNAMED"}
	for _, p := range []string{"io", "lang", "net", "nio", "text", "time", "util", "util.concurrent", "util.regex", "util.stream"} {
		args = append(args, "--add-opens=java.base/java."+p+"=ALL-UNNAMED")
	}
	classPath := j.program.path
	if !j.kind.IsApache() {
		program, err := j.cache.Barnabas()
		if err != nil {
			return nil, err
		}
		classPath = j.program.dir + ":" + classPath
		args = append(args, "-Dbarnabas.program="+program, "-Dbarnabas.logs="+filepath.Join(dir, "nodes"), fmt.Sprint("-Dbarnabas.ports=", 20000+lane*5000))
	}
	args = append(args, "-cp", classPath, "org.junit.platform.console.ConsoleLauncher", "execute", "--disable-banner", "--disable-ansi-colors", "--details=none",
		"--config=junit.jupiter.extensions.autodetection.enabled=true",
		"--config=junit.jupiter.execution.timeout.mode=disabled") // a busy machine needs more than the minute that many tests have
	for _, class := range classes {
		args = append(args, "--select-class="+class)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go endWhenSilent(ctx, cancel, report)
	cmd := exec.CommandContext(ctx, "java", args...)
	cmd.Dir = dir
	cmd.Stdout, cmd.Stderr = log, log
	// A JVM that gets SIGTERM stops its brokers. They belong to its process group, which is killed in the end in any case.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	var exit *exec.ExitError
	if err := cmd.Run(); err != nil && !errors.As(err, &exit) {
		return nil, err
	}
	syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	results, err := parseReport(report, j.kind.IsApache())
	if err != nil || (len(results) == 0 && exit != nil && exit.ExitCode() != 1) {
		return nil, fmt.Errorf("no report of %s (%v), see %s", name, errors.Join(err, exit), log.Name())
	}
	return results, os.RemoveAll(filepath.Join(dir, "tmp"))
}

// endWhenSilent calls end when nothing was written to a file for longer than apacheIdleTimeout.
func endWhenSilent(ctx context.Context, end func(), path string) {
	written := time.Now()
	for size := int64(0); time.Since(written) < apacheIdleTimeout; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
		if info, err := os.Stat(path); err == nil && info.Size() != size {
			size, written = info.Size(), time.Now()
		}
	}
	end()
}
