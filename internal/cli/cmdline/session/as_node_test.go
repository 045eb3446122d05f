package session

import (
	"os"
	"path/filepath"
	"testing"
)

// An operator such as Strimzi changes the file of a running broker before it restarts that broker.
func TestAsNodeWorksWithASettingThatWouldStopTheBroker(t *testing.T) {
	e := Env{AsNode: filepath.Join(t.TempDir(), "server.properties")}
	const settings = "listeners=PLAINTEXT://127.0.0.1:9092\nauthorizer.class.name=com.example.Authorizer\n"
	if err := os.WriteFile(e.AsNode, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := e.interBrokerClientConfig(); err != nil {
		t.Fatal(err)
	}
}
