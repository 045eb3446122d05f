package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

func TestDebugBundleHasTheClusterAndNoPasswords(t *testing.T) {
	const password = "not-for-strangers"
	settings := []string{"listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=\"broker\" password=\"" +
			password + "\" user_broker=\"" + password + "\";",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:broker"}
	b := brokertest.Start(t, settings...)
	dir := t.TempDir()
	settings[0] = "listeners=SASL_PLAINTEXT://" + b.Address()
	properties, log, archive := filepath.Join(dir, "server.properties"), filepath.Join(dir, "broker.log"), filepath.Join(dir, "debug.tar.gz")
	settings = append(settings, "node.id=1", "barnabas.admin.listener=", "log.dirs="+dir, "passwort="+password) // a misspelt key may hold a password
	for path, text := range map[string]string{properties: strings.Join(settings, "\n"), log: "a line of the log\n"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv(asProgram, "1")
	t.Setenv("GORACE", "atexit_sleep_ms=0")
	var stdout, stderr bytes.Buffer
	if code := run([]string{"debug", "bundle", properties, "--log", log, "-f", archive}, &stdout, &stderr); code != 0 {
		t.Fatalf("exit code %d: %s", code, stderr.String())
	}
	files := untar(t, archive)
	for name, want := range map[string]string{"version.txt": "barnabas", "configuration.txt": "node.id = 1",
		"doctor.txt": "SASL_PLAINTEXT", "cluster-status.txt": "healthy",
		"cluster-brokers.txt": "127.0.0.1", "log-1.txt": "a line of the log"} {
		if !strings.Contains(files[name], want) {
			t.Errorf("%s lacks %q: %s", name, want, files[name])
		}
	}
	for name, text := range files {
		if strings.Contains(text, password) {
			t.Errorf("%s has a password: %s", name, text)
		}
	}
	if code := run([]string{"debug", "bundle", properties, "-f", archive}, &stdout, &stderr); code != 1 || !strings.Contains(stderr.String(), "file exists") {
		t.Errorf("the archive is overwritten: exit code %d, %s", code, stderr.String())
	}
}

// A bundle is most often made of a broker that does not start, for example because a secret is written in a wrong way.
func TestDebugBundleHasNoSecretsOfWrongSettings(t *testing.T) {
	const secret = "NotForStrangers"
	t.Setenv(asProgram, "1")
	t.Setenv("GORACE", "atexit_sleep_ms=0")
	for name, setting := range map[string]string{
		"a backslash": `ssl.key.password=` + secret + `\user`,
		"no quotes": "listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=my " +
			secret + ";",
		"a key in lines": "ssl.keystore.key=-----BEGIN PRIVATE KEY-----\n" + strings.Repeat(secret+"/", 4) + "\n-----END PRIVATE KEY-----",
	} {
		dir := t.TempDir()
		properties, archive := filepath.Join(dir, "server.properties"), filepath.Join(dir, "debug.tar.gz")
		settings := []string{"listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN",
			"sasl.mechanism.inter.broker.protocol=PLAIN", "barnabas.admin.listener=", "log.dirs=" + dir, setting}
		if err := os.WriteFile(properties, []byte(strings.Join(settings, "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
		var output bytes.Buffer
		if code := run([]string{"debug", "bundle", properties, "--log", os.DevNull, "-f", archive}, &output, &output); code != 0 {
			t.Fatalf("%s: exit code %d: %s", name, code, output.String())
		}
		for file, text := range untar(t, archive) {
			if strings.Contains(text, secret) {
				t.Errorf("%s: %s has the secret", name, file)
			}
		}
	}
}

func untar(t *testing.T, path string) map[string]string {
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		data, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		files[strings.TrimPrefix(h.Name, "barnabas-debug/")] = string(data)
	}
}
