//go:build peers

package suites

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// toolVersion is the Apache Kafka whose command line tools some tests of librdkafka call.
const toolVersion = "3.9.2"

// brokerVersion is what the tests of a number take the broker for. Of two of them a part
// applies below 4.0 only: it writes message formats that a broker of Apache Kafka 4 rejects.
func (j *job) brokerVersion(number string) string {
	if (number == "0052" || number == "0092") && !slices.ContainsFunc(j.kinds, peers.Kind.IsApache4) {
		return "3.9.2"
	}
	return "4.3.1"
}

// scripts of Apache Kafka that tests of librdkafka call, and the programs behind them.
var scripts = map[string]string{
	"kafka-topics.sh":  "org.apache.kafka.tools.TopicCommand",
	"kafka-acls.sh":    "kafka.admin.AclCommand",
	"kafka-configs.sh": "kafka.admin.ConfigCommand",
}

// runLibrdkafka runs librdkafka's test-runner once for each number of a test, without
// those that need no broker.
func runLibrdkafka(j *job) ([]result, error) {
	tests, err := librdkafkaTests(filepath.Join(j.program.dir, "test.c"))
	if err != nil {
		return nil, err
	}
	kafkaPath := filepath.Join(j.dir, "kafka")
	if err := writeScripts(j.cache, kafkaPath); err != nil {
		return nil, err
	}
	byNumber := map[string][]string{}
	for _, name := range tests {
		if !j.skip[name] && j.wanted.MatchString(name) {
			byNumber[name[:4]] = append(byNumber[name[:4]], name)
		}
	}
	numbers := make(chan string)
	go func() {
		for _, number := range slices.Sorted(maps.Keys(byNumber)) {
			numbers <- number
		}
		close(numbers)
	}()
	// Most tests wait most of the time.
	var (
		lanes   sync.WaitGroup
		mu      sync.Mutex
		results []result
		failure error
	)
	for lane, addr := range j.lanes {
		lanes.Go(func() {
			for number := range numbers {
				states, err := j.testRunner(lane, addr, kafkaPath, number)
				mu.Lock()
				failure = cmp.Or(failure, err)
				for _, name := range byNumber[number] {
					r, ok := states[name]
					if !ok {
						r = result{Status: failed, Reason: "the runner ended without a word on it"}
					}
					r.Name = name
					results = append(results, r)
				}
				mu.Unlock()
			}
		})
	}
	lanes.Wait()
	if failure != nil {
		return nil, failure
	}
	return results, j.runAgain(results, kafkaPath)
}

// runAgain runs what failed once more, alone: some tests measure time, and know nothing of
// what else the machine does.
func (j *job) runAgain(results []result, kafkaPath string) error {
	for i := range results {
		r := &results[i]
		if r.Status != failed {
			continue
		}
		number := r.Name[:4]
		log := filepath.Join(j.dir, number+".log")
		if err := os.Rename(log, filepath.Join(j.dir, number+"-first.log")); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		states, err := j.testRunner(0, j.lanes[0], kafkaPath, number)
		if err != nil {
			return err
		}
		if again, ok := states[r.Name]; ok && again.Status == passed {
			r.Status, r.Duration, r.Reason = passed, again.Duration, "the second time, alone; the first time: "+r.Reason
		}
	}
	return nil
}

// testRunner runs the tests of one number.
func (j *job) testRunner(lane int, addr, kafkaPath, number string) (map[string]result, error) {
	conf := filepath.Join(j.dir, fmt.Sprintf("test-%d.conf", lane+1))
	if err := os.WriteFile(conf, []byte("metadata.broker.list="+addr+"\ntest.timeout.multiplier=2\n"), 0o644); err != nil {
		return nil, err
	}
	src := filepath.Dir(j.program.dir)
	env := append(os.Environ(), "RDKAFKA_TEST_CONF="+conf, "BROKERS="+addr, "TESTS="+number,
		"TEST_KAFKA_VERSION="+j.brokerVersion(number), "TEST_CONSUMER_GROUP_PROTOCOL="+j.protocol,
		"KAFKA_PATH="+kafkaPath, "LD_LIBRARY_PATH="+filepath.Join(src, "src")+":"+filepath.Join(src, "src-cpp"))
	log := filepath.Join(j.dir, number+".log")
	if err := runTestRunner(j.program.dir, log, env); err != nil {
		return nil, err
	}
	return parseTestRunner(log)
}

// testRunnerTimeout is how long the tests of one number may take.
const testRunnerTimeout = 15 * time.Minute

func runTestRunner(dir, logPath string, env []string) error {
	log, err := os.Create(logPath)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command("./test-runner", "-L", "-p1")
	cmd.Dir, cmd.Env = dir, env
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	overdue := time.AfterFunc(testRunnerTimeout, func() { syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) })
	defer overdue.Stop()
	var exit *exec.ExitError
	if err := cmd.Wait(); err != nil && !errors.As(err, &exit) {
		return err
	}
	return nil
}

// writeScripts makes the scripts of Apache's distribution, which its jars lack. Two tests compile programs against the
// jars and run them.
func writeScripts(cache *peers.Cache, kafkaPath string) error {
	libs, err := cache.Jars(toolVersion)
	if err != nil {
		return err
	}
	classPath, err := cache.ToolClassPath(libs)
	if err != nil {
		return err
	}
	dir := filepath.Join(kafkaPath, "bin")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := os.Symlink(libs, filepath.Join(kafkaPath, "libs")); err != nil {
		return err
	}
	runClass := fmt.Sprintf("#!/bin/sh\nexec java %s -cp \"$CLASSPATH:%s\" \"$@\"\n", strings.Join(peers.ToolJVM, " "), classPath)
	if err := os.WriteFile(filepath.Join(dir, "kafka-run-class.sh"), []byte(runClass), 0o755); err != nil {
		return err
	}
	for name, class := range scripts {
		text := fmt.Sprintf("#!/bin/sh\nexec java %s -cp '%s' %s \"$@\"\n", strings.Join(peers.ToolJVM, " "), classPath, class)
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
			return err
		}
	}
	return nil
}
