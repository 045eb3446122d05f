//go:build long

// Package walk_test runs the walk of apache_tools.md, which uses Apache Kafka's own tools, as it
// stands there, against our broker.
package walk_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

// tools are the commands of the walk, by the classes of Apache Kafka 3.9.
var tools = map[string]string{
	"kafka-acls.sh":             "kafka.admin.AclCommand",
	"kafka-topics.sh":           "org.apache.kafka.tools.TopicCommand",
	"kafka-console-producer.sh": "kafka.tools.ConsoleProducer",
	"kafka-console-consumer.sh": "org.apache.kafka.tools.consumer.ConsoleConsumer",
}

const (
	toolsVersion = "3.9.2"
	timeout      = 10 * time.Minute
)

func TestApacheToolsPageRunsAsWritten(t *testing.T) {
	cache := peers.CacheFor(t)
	program, err := cache.Barnabas()
	if err != nil {
		t.Fatal(err)
	}
	libs, err := cache.Jars(toolsVersion)
	if err != nil {
		t.Fatal(err)
	}
	if err := cache.KeyTools(); err != nil {
		t.Fatal(err)
	}
	classPath, err := cache.ToolClassPath(libs)
	if err != nil {
		t.Fatal(err)
	}
	document, err := os.ReadFile("apache_tools.md")
	if err != nil {
		t.Fatal(err)
	}
	w, err := walk.Parse(document, "s1").WithFreePorts()
	if err != nil {
		t.Fatal(err)
	}
	bin, dir := t.TempDir(), workdir.New(t)
	if err := os.Symlink(program, filepath.Join(bin, "barnabas")); err != nil {
		t.Fatal(err)
	}
	for name, class := range tools {
		script := "#!/bin/sh\nexec java -Xmx256m -cp '" + strings.ReplaceAll(classPath, "'", `'\''`) + "' " + class + " \"$@\"\n"
		if err := os.WriteFile(filepath.Join(bin, name), []byte(script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if out, err := w.Run(ctx, dir, bin); err != nil {
		log, _ := os.ReadFile(filepath.Join(dir, "broker.log"))
		t.Fatalf("%v\n%s\nbroker.log:\n%s", err, out, log)
	}
}
