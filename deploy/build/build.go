// Package build compiles the Barnabas binary for packages and images.
package build

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
)

const mainPackage = "./cmd/barnabas"

// KafkaTools are the scripts of Apache Kafka that the binary stands in for when it is called by
// their names.
var KafkaTools = []string{"kafka-acls.sh", "kafka-broker-api-versions.sh", "kafka-configs.sh", "kafka-console-consumer.sh", "kafka-console-producer.sh",
	"kafka-consumer-perf-test.sh", "kafka-producer-perf-test.sh",
	"kafka-consumer-groups.sh", "kafka-delegation-tokens.sh", "kafka-dump-log.sh", "kafka-features.sh", "kafka-get-offsets.sh",
	"kafka-log-dirs.sh", "kafka-reassign-partitions.sh", "kafka-server-start.sh", "kafka-storage.sh", "kafka-topics.sh",
	"zookeeper-security-migration.sh"}

// Binary compiles the static binary for Linux on one CPU architecture from the repository at source
// and writes it to path. The same sources give the same bytes.
func Binary(source, arch, version, path string) error {
	return BinaryFor(source, "linux", arch, version, path)
}

// BinaryFor is Binary for any operating system.
func BinaryFor(source, system, arch, version, path string) error {
	return compile(source, system, arch, version, path)
}

// FIPSModule is the validated version of the Go Cryptographic Module; see $GOROOT/lib/fips140/certified.txt.
const FIPSModule = "v1.0.0"

// FIPSBinary is Binary with [FIPSModule]. The program runs in FIPS 140-3 mode by default.
func FIPSBinary(source, arch, version, path string) error {
	return compile(source, "linux", arch, version, path, "GOFIPS140="+FIPSModule)
}

func compile(source, system, arch, version, path string, env ...string) error {
	cmd := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-ldflags", "-s -w -buildid= -X main.version="+version, "-o", path, mainPackage)
	cmd.Dir = source
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+system, "GOARCH="+arch, "GOWORK=off")
	cmd.Env = append(cmd.Env, env...)
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s for %s/%s: %w\n%s", mainPackage, system, arch, err, output)
	}
	return nil
}

// ImageTag makes a tag of a version: letters, digits, dots, dashes and underscores.
func ImageTag(version string) string {
	return strings.Map(func(r rune) rune {
		if r == '+' || r == '/' || r == ' ' {
			return '-'
		}
		return r
	}, version)
}
