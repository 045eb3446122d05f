package main

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
)

// startProgram starts a broker as a process and returns its log up to the line that has one of
// the texts in it, and a function that reads the rest.
func startProgram(t *testing.T, until string, command ...string) (process *os.Process, log string, rest func() (string, error)) {
	t.Helper()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(command[0],
		append(command[1:], "--override", "log.dirs="+filepath.Join(t.TempDir(), "data"), "--override", "barnabas.admin.listener=127.0.0.1:0")...)
	cmd.Env = append(os.Environ(), asProgram+"=1", "PROGRAM="+program)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	lines := bufio.NewReader(out)
	var read strings.Builder
	for {
		line, err := lines.ReadString('\n')
		read.WriteString(line)
		if err != nil {
			t.Fatalf("the broker did not start: %v\n%s", err, read.String())
		}
		if strings.Contains(line, until) {
			break
		}
	}
	return cmd.Process, read.String(), func() (string, error) {
		rest, err := io.ReadAll(lines)
		if err == nil {
			err = cmd.Wait()
		}
		return string(rest), err
	}
}

func TestHangupStopsTheBrokerCleanly(t *testing.T) {
	if signal.Ignored(syscall.SIGHUP) {
		t.Skip("the tests run under nohup, and so does the broker that they start")
	}
	process, _, rest := startProgram(t, "Kafka Server started", "sh", "-c", `exec "$PROGRAM" start --override listeners=PLAINTEXT://127.0.0.1:0 "$@"`, "sh")
	if err := process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	if log, err := rest(); err != nil || !strings.Contains(log, "shut down completed") {
		t.Errorf("%v\n%s", err, log)
	}
}

func TestStartEndsWithWhereEverythingIs(t *testing.T) {
	_, log, _ := startProgram(t, "metrics are at", "sh", "-c", `exec "$PROGRAM" start --override listeners=PLAINTEXT://127.0.0.1:0 "$@"`, "sh")
	lines := strings.Split(strings.TrimSpace(log), "\n")
	wanted := []string{
		`records are on the disk before they are acknowledged \(barnabas\.durable=on\)`,
		`Transitioning from RECOVERY to RUNNING`, `Kafka Server started \(kafka.server.KafkaRaftServer\)`, // Testcontainers wait for one of these
		`data is stored in /.*/data `, `clients connect to 127\.0\.0\.1:\d+ \(PLAINTEXT: no authentication, no encryption\) `,
		`metrics are at http://127\.0\.0\.1:\d+/metrics `,
	}
	for i, want := range wanted {
		if line := lines[max(0, len(lines)-len(wanted)+i)]; !regexp.MustCompile(want).MatchString(line) {
			t.Errorf("line %d from the end is %q, want %s", len(wanted)-i, line, want)
		}
	}
}

func TestStartNamesAddressesWithoutAuthentication(t *testing.T) {
	ca, err := tlsconf.NewDevCA("test CA", nil)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "broker", Hosts: []string{"127.0.0.5"}, Server: true, Validity: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	process, _, rest := startProgram(t, "Kafka Server started", "sh", "-c", `exec "$PROGRAM" start "$@"`, "sh",
		"--override", "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.2:0,REQUESTED://127.0.0.5:0,REQUIRED://127.0.0.6:0",
		"--override", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,REQUESTED:SSL,REQUIRED:SSL",
		"--override", "ssl.keystore.type=PEM", "--override", "ssl.keystore.key="+string(pair.Key), "--override", "ssl.keystore.certificate.chain="+string(pair.Chain),
		"--override", "ssl.truststore.type=PEM", "--override", "ssl.truststore.certificates="+string(ca.Certificate()),
		"--override", "ssl.client.auth=requested", "--override", "listener.name.required.ssl.client.auth=required",
		"--override", "sasl.enabled.mechanisms=SCRAM-SHA-512",
		"--override", "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
		"--override", "barnabas.console.listener=HTTP://127.0.0.3:0", "--override", "listener.name.console.barnabas.sasl.anonymous.enable=true",
		"--override", "barnabas.http.listeners=HTTP://127.0.0.4:0")
	if err := process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	log, err := rest()
	var got []string
	for _, m := range regexp.MustCompile(`INFO no authentication on ([\d.]+):[1-9]\d* \((.*)\): only this machine can connect`).FindAllStringSubmatch(log, -1) {
		got = append(got, m[1]+" "+m[2])
	}
	want := []string{"127.0.0.1 listener PLAINTEXT", "127.0.0.5 listener REQUESTED", "127.0.0.3 listener CONSOLE", "127.0.0.1 administration port"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, want %q, %v\n%s", got, want, err, log)
	}
}

// What a package allocates before main is paid by every command, and by every idle broker. One regular expression once took 10 MB.
func TestPackagesAllocateLittleBeforeMain(t *testing.T) {
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, "version")
	cmd.Env = append(os.Environ(), asProgram+"=1", "GODEBUG=inittrace=1")
	out, err := cmd.CombinedOutput()
	packages := regexp.MustCompile(`(?m)^init (\S+) .* (\d+) bytes`).FindAllStringSubmatch(string(out), -1)
	if err != nil || len(packages) == 0 {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, p := range packages {
		limit := 500_000
		if p[1] == "github.com/santhosh-tekuri/jsonschema/v6" {
			limit = 2_500_000 // it compiles the meta-schemas of five drafts, and has no option to defer that
		}
		if bytes, _ := strconv.Atoi(p[2]); bytes > limit {
			t.Errorf("package %s allocates %d bytes", p[1], bytes)
		}
	}
}

func TestVersionAndLogShowFIPSMode(t *testing.T) {
	_, log, _ := startProgram(t, "Kafka Server started", "sh", "-c",
		`GODEBUG=fips140=on "$PROGRAM" version; exec env GODEBUG=fips140=only "$PROGRAM" start --override listeners=PLAINTEXT://127.0.0.1:0 "$@"`, "sh")
	for _, mode := range []string{"on", "only"} {
		if want := "FIPS 140-3 mode: " + mode + ", but this build does not have the validated module"; strings.Count(log, want) != 1 {
			t.Errorf("want %q once in\n%s", want, log)
		}
	}
}
