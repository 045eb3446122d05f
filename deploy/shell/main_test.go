package main

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"mvdan.cc/sh/v3/interp"
)

// What start-up scripts of test libraries do beside calling the broker.
func TestScripts(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("script", []byte(`#!/bin/bash
echo 'kept
KAFKA_ZOOKEEPER_CONNECT is required
"$(last)"' > file
sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' file
echo "$1" | cut -d' ' -f2 >> file
sed 's/e/E/g' file > changed
n=0
while [ ! -f nothing ]; do sleep 0.001; n=$((n+1)); if [ $n = 3 ]; then break; fi; done
[ -n "$(hostname -i)" ] || exit 1
exit $n
`), 0o755); err != nil {
		t.Fatal(err)
	}
	var status interp.ExitStatus
	if err := run(context.Background(), "bash", []string{"script", "one two"}); !errors.As(err, &status) || status != 3 {
		t.Errorf("it ends with %v", err)
	}
	for file, want := range map[string]string{"file": "kept\n\"$(last)\"\ntwo\n", "changed": "kEpt\n\"$(last)\"\ntwo\n"} {
		if content, err := os.ReadFile(file); err != nil || string(content) != want {
			t.Errorf("%s has %q, want %q, %v", file, content, want, err)
		}
	}
	if err := run(context.Background(), "sh", []string{"-c", `mkdir -p $1/a && touch $0`, "b", "d"}); err != nil {
		t.Error(err)
	}
	if found, _ := filepath.Glob("d/a"); len(found) != 1 {
		t.Error("-c does not get its arguments")
	}
	if err := run(context.Background(), "mkdir", []string{"by name"}); err != nil {
		t.Error(err)
	}
}

func TestScriptRunsWhenItsCopyIsComplete(t *testing.T) {
	script := filepath.Join(t.TempDir(), "start.sh")
	if err := os.WriteFile(script, []byte("#!/bin/sh\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(100*time.Millisecond, func() { os.Chmod(script, 0o777) })
	if err := run(t.Context(), "sh", []string{"-c", script}); err != nil {
		t.Error(err)
	}
}

func TestHealthCheckProbesAPort(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	for script, succeeds := range map[string]bool{
		"nc -z 127.0.0.1 " + port + " || exit 1": true,
		"nc -vz -w 2 127.0.0.1 " + port:          true,
		"nc -z 127.0.0.1 0":                      false,
		"nc 127.0.0.1 " + port:                   false,
	} {
		if err := run(context.Background(), "sh", []string{"-c", script}); succeeds != (err == nil) {
			t.Errorf("%s: %v", script, err)
		}
	}
}
