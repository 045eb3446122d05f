//go:build long

package deploy_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

const defaultImage = "localhost/barnabas:test"

// Each subtest does what compose files or libraries do that were written for other Kafka images.
func TestImageRunsScriptsForOtherImages(t *testing.T) {
	p := podmanWithImage(t)
	t.Run("health checks", p.testHealthChecks)
	t.Run("recreated", p.testRecreatedContainer)
	t.Run("ignored settings", p.testIgnoredSettingsStopTheStart)
	t.Run("changed listeners", p.testChangedListeners)
}

func (p *podman) testHealthChecks(t *testing.T) {
	id := p.startBroker(t, "-e", "CLUSTER_ID=shop", "-e", "HOSTNAME_COMMAND=echo 127.0.0.2", "-e", "BROKER_ID_COMMAND=expr 3 + 4",
		"-e", "KAFKA_LISTENERS=PLAINTEXT://:9092", "-e", "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://_{HOSTNAME_COMMAND}:9092", defaultImage)
	const broker = " --bootstrap-server localhost:9092"
	for _, tt := range []struct{ script, want string }{
		{`! sh -ec 'false; true' && bash -e -c true`, ""},
		{`timeout 0.1 sleep infinity; echo status $?`, "status 124"},
		{`echo kafka-12 | sed 's/.*-\([0-9]*\)/id \1/' | grep id | tail -1 | awk '{print $2 + 1}' | xargs`, "13"},
		{`cd /opt/kafka; printf '#!/usr/bin/env bash\necho fine' > s; chmod +x s; ./s`, "fine"},
		{`echo > /dev/tcp/localhost/9092 && nc -zv localhost 9092 && ! nc -z localhost 1 && netstat -ltn`, ":9092"},
		{`mkdir /data/records /opt/kafka/data/records`, ""},
		{`curl -f localhost:9644/readyz && wget -O- localhost:9644/readyz`, ""},
		{`getent hosts "$(hostname)" && id appuser && which find tar gzip openssl && ps ax`, "barnabas start"},
		{`./opt/kafka/bin/kafka-broker-api-versions.sh` + broker, "127.0.0.2:9092 (id: 7 "},
		{`/bin/kafka-topics --list` + broker + ` && $KAFKA_HOME/bin/kafka-topics.sh --list` + broker, ""},
		{`kafka-cluster.sh cluster-id` + broker, "Cluster ID: shop"},
		{`! kafka-cluster unregister --id 7` + broker, "barnabas cluster"},
		{`kafka-metadata-quorum` + broker + ` describe --status | xargs`, "ClusterId: shop LeaderId: 7 CurrentVoters: [7]"},
		{`cub kafka-ready -b localhost:9092 1 60 && ! cub kafka-ready 2 1 -b localhost:9092`, "timed out"},
		{`cub zk-ready localhost:1,localhost:9644/kafka 60 && ! cub zk-ready localhost:1 1`, "timed out"},
	} {
		if out, err := p.command("exec", id, "/bin/sh", "-c", tt.script).CombinedOutput(); err != nil || !strings.Contains(string(out), tt.want) {
			t.Errorf("%s: %v, want %q in\n%s", tt.script, err, tt.want, out)
		}
	}
}

// A recreated container has a new host name, and keeps only its named volume.
func (p *podman) testRecreatedContainer(t *testing.T) {
	const format, kraft = "kafka-storage format --ignore-formatted -t shop -c ", "/opt/kafka/config/kraft/server.properties"
	const confluent = "echo " + format + "/etc/kafka/kafka.properties >> /etc/confluent/docker/ensure && /etc/confluent/docker/run"
	for name, args := range map[string][]string{
		"wurstmeister": {"-v", "wurstmeister:/kafka", defaultImage, "start-kafka.sh"},
		"Bitnami":      {"-v", "bitnami:/bitnami", "--user", "1001", defaultImage, "/entrypoint.sh", "/opt/bitnami/scripts/kafka/run.sh"},
		"Apache":       {"-v", "apache:/tmp/kraft-combined-logs", defaultImage, "sh", "-c", format + kraft + " && kafka-server-start.sh " + kraft},
		"Confluent":    {"-v", "confluent:/var/lib/kafka/data", defaultImage, "bash", "-c", confluent},

		"Confluent's scripts, Apache's volume":       {"-v", "mixed:/tmp/kraft-combined-logs", defaultImage, "bash", "-c", confluent},
		"Confluent's scripts, wurstmeister's volume": {"-v", "shared:/kafka", "-e", "KAFKA_BROKER_ID=4", defaultImage, "bash", "-c", confluent},
		"file without log.dirs": {"-v", "file:/tmp/kafka-logs", defaultImage, "sh", "-c",
			"grep -v log.dirs " + kraft + " > /tmp/own && " + format + "/tmp/own && kafka-server-start.sh /tmp/own"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, verb := range []string{"create", "describe"} {
				id := p.startBroker(t, args...)
				p.output(t, "exec", id, "barnabas", "topic", verb, "orders")
				p.output(t, "stop", "-t", "60", id)
				if code := p.output(t, "wait", id); code != "0" {
					t.Errorf("the exit code after a stop is %s", code)
				}
			}
		})
	}
	out, err := p.command("run", "--rm", "-v", "bitnami:/bitnami", defaultImage, "timeout", "30", "/run.sh").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "user 1001") {
		t.Errorf("a start on the files of another user: %v\n%s", err, out)
	}
}

// These settings may restrict access.
func (p *podman) testIgnoredSettingsStopTheStart(t *testing.T) {
	for script, want := range map[string]string{
		"echo ssl.client.auth=required >> kafka.properties; timeout 30 kafka-server-start kafka.properties": "would not apply",
		"cp kafka.properties copy; timeout 30 kafka-server-start copy":                                      "lacks the settings",
	} {
		out, err := p.command("run", "--rm", "-w", "/etc/kafka", defaultImage, "sh", "-c", "/etc/confluent/docker/configure; "+script).CombinedOutput()
		if err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: %v\n%s", script, err, out)
		}
	}
}

// Testcontainers for .NET and Rust start a ZooKeeper in the container. That for Rust advertises the published port after the start.
func (p *podman) testChangedListeners(t *testing.T) {
	id := p.startBroker(t, "-p", "127.0.0.1::9093", "-e", "KAFKA_ZOOKEEPER_CONNECT=localhost:2181", "-e", "KAFKA_BROKER_ID=1",
		"-e", "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9093,BROKER://localhost:9092", "-e", "KAFKA_INTER_BROKER_LISTENER_NAME=BROKER",
		"-e", "KAFKA_LISTENERS=PLAINTEXT://:9093,BROKER://:9092", "-e", "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
		defaultImage, "bash", "-c", "echo clientPort=2181 > zookeeper.properties; zookeeper-server-start zookeeper.properties & /etc/confluent/docker/run")
	p.waitForLog(t, id, "started (kafka.server.KafkaServer)")
	p.waitForLog(t, id, "Creating new log file")
	address := p.output(t, "port", id, "9093")
	// The broker must be ready when the command returns: older modules for Node.js do not wait.
	p.output(t, "exec", id, "sh", "-ec", `old=$(< /tmp/broker.pid); "$@"; [ ! -e /proc/$old ]; nc -z localhost 9093`, "sh",
		"kafka-configs", "--bootstrap-server", "0.0.0.0:9092", "--entity-type", "brokers", "--entity-name", "1",
		"--alter", "--add-config", "advertised.listeners=[PLAINTEXT://"+address+",BROKER://localhost:9092]")
	if out, err := exec.Command("kcat", "-L", "-b", address).CombinedOutput(); !strings.Contains(string(out), "broker 1 at "+address) {
		t.Errorf("%v\n%s", err, out)
	}
	p.waitForLog(t, id, "Checking need to trigger auto leader balancing")
}

// startBroker runs a container, waits for its broker, and returns its id.
func (p *podman) startBroker(t *testing.T, args ...string) string {
	t.Helper()
	id := p.output(t, slices.Concat([]string{"run", "-d"}, args)...)
	t.Cleanup(func() { p.command("rm", "-f", "-t", "0", id).Run() })
	p.waitForLog(t, id, "Kafka Server started")
	return id
}

func (p *podman) waitForLog(t *testing.T, id, text string) {
	t.Helper()
	var log []byte
	err := testkit.Poll(t.Context(), text, func() bool {
		log, _ = p.command("logs", id).CombinedOutput()
		return strings.Contains(string(log), text)
	})
	if err != nil {
		t.Fatalf("%v\n%s", err, log)
	}
}

func (p *podman) output(t *testing.T, args ...string) string {
	t.Helper()
	var messages strings.Builder
	cmd := p.command(args...)
	cmd.Stderr = &messages
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("podman %s: %v\n%s%s", strings.Join(args, " "), err, out, &messages)
	}
	return strings.TrimSpace(string(out))
}
