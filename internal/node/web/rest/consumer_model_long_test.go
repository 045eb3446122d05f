//go:build long

package rest_test

import (
	"bufio"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

var (
	modelJava  = flag.String("model.java", "4.4.0", "the version of Apache Kafka whose Java consumer takes the steps of the model test")
	modelSteps = flag.Int("model.steps", 400, "the steps of each run of the long model tests")
)

func TestConsumersCommitAsTheModelSaysLong(t *testing.T) { runRESTModel(t, *modelSteps) }

func javaDriver(t *testing.T, broker, topic string) driver {
	cache := peers.CacheFor(t)
	jars, err := cache.ClientJars(*modelJava)
	check(t, err)
	java := exec.CommandContext(t.Context(), "java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", filepath.Join(jars, "*"),
		"testdata/ModelConsumer.java", broker, topic)
	java.Stderr = os.Stderr
	in, err := java.StdinPipe()
	check(t, err)
	out, err := java.StdoutPipe()
	check(t, err)
	check(t, java.Start())
	t.Cleanup(func() { java.Wait() })
	lines := bufio.NewScanner(out)
	return func(member, command string, args ...int64) (response []int64) {
		fmt.Fprintln(in, member, command, strings.Trim(fmt.Sprint(args), "[]"))
		if !lines.Scan() {
			t.Fatal("the Java program has ended")
		}
		for word := range strings.FieldsSeq(lines.Text()) {
			n, err := strconv.ParseInt(word, 10, 64)
			check(t, err)
			response = append(response, n)
		}
		return response
	}
}

func TestJavaConsumersCommitAsTheModelSays(t *testing.T) {
	runModel(t, *modelSteps, func(t *testing.T, b *brokertest.Broker, topic string) driver {
		return javaDriver(t, b.Address(), topic)
	})
}
