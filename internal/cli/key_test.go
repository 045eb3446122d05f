package cli_test

import (
	"bytes"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

const secretText = "Qz7-secret-4Kx"

// filesUnder returns the content of all files below a directory, by path.
func filesUnder(t *testing.T, dir string) map[string][]byte {
	files := map[string][]byte{}
	if err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			files[path], err = os.ReadFile(path)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return files
}

func newKeyFile(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "key")
	newOperator(t, nil).run(0, "key", "create", file)
	return file
}

func TestNodeKeepsItsRecordsThroughRotationAndRejectsAnotherKey(t *testing.T) {
	data, key := t.TempDir(), newKeyFile(t)
	start := func(options ...string) (*brokertest.Broker, *operator) {
		b := brokertest.Start(t, append(options, "log.dirs="+data)...)
		return b, newOperator(t, []*brokertest.Broker{b})
	}
	failsToStart := func(want string, options ...string) {
		t.Helper()
		if b, err := brokertest.Open(append(options, "log.dirs="+data)...); err == nil {
			b.Close()
			t.Fatalf("it starts with %v", options)
		} else if !strings.Contains(err.Error(), want) {
			t.Fatal(err)
		}
	}
	b, o := start()
	o.run(0, "topic", "create", "orders", "-p", "1")
	o.run(0, "produce", "orders", "early")
	o.expect("needs a key", o.run(1, "topic", "create", "cards", "-c", "barnabas.encryption=true"))
	o.expect("needs a key", o.run(1, "config", "set", "cluster", "barnabas.encryption=true"))
	o.expect("it exists", o.run(1, "key", "create", key))
	b.Stop()
	failsToStart("needs a key", "barnabas.encryption=true")

	b, o = start("barnabas.encryption.key.file="+key, "barnabas.encryption=true")
	o.run(0, "produce", "orders", secretText+"1")
	o.run(0, "config", "set", "broker", "1", "listener.name.other.ssl.key.password="+secretText)
	o.run(0, "key", "rotate", "--topic", "orders", "--execute")
	o.run(0, "produce", "orders", secretText+"2")
	o.expect("cannot be turned off", o.run(1, "config", "set", "topic", "orders", "barnabas.encryption=false"))
	o.expect("not for one broker", o.run(1, "config", "set", "broker", "1", "barnabas.encryption=true"))
	o.run(0, "config", "set", "cluster", "barnabas.encryption=false")
	o.await(`barnabas.encryption\W+true`, "topic", "describe", "orders")
	o.expect("already uses", o.run(0, "key", "rotate", "--execute"))
	old, _ := os.ReadFile(key)
	o.run(0, "key", "create", "--add", key)
	o.expect("would use", o.run(0, "key", "rotate"))
	o.expect("older backups", o.run(0, "key", "rotate", "--execute"))
	o.run(0, "produce", "orders", secretText+"3")
	both, _ := os.ReadFile(key)
	os.WriteFile(key, old, 0o600)
	o.expect("may not start again", o.run(1, "key", "status"))
	b.Stop()

	before := filesUnder(t, filepath.Join(data, "orders-0"))
	failsToStart("this node has no key")
	failsToStart("this node has only", "barnabas.encryption.key.file="+key)
	if !maps.EqualFunc(before, filesUnder(t, filepath.Join(data, "orders-0")), bytes.Equal) {
		t.Error("a start without the key has changed a partition")
	}
	for path, content := range filesUnder(t, data) {
		if bytes.Contains(content, []byte(secretText)) {
			t.Errorf("%s has the secret", path)
		}
	}
	os.WriteFile(key, bytes.TrimSuffix(both, old), 0o600)
	_, o = start("barnabas.encryption.key.command=cat " + key)
	o.expect("early\n"+secretText+"1\n"+secretText+"2\n"+secretText+"3\n", o.run(0, "consume", "orders", "--from-beginning", "--exit"))
}

func TestEncryptedBackupBringsBackADeletedTopic(t *testing.T) {
	key, dir := newKeyFile(t), filepath.Join(t.TempDir(), "backup")
	o := newOperator(t, []*brokertest.Broker{brokertest.Start(t, "barnabas.encryption.key.file="+key, "barnabas.encryption=true")})
	o.run(0, "topic", "create", "cards", "-p", "1")
	o.run(0, "produce", "cards", secretText)
	exported := t.TempDir()
	o.run(0, "export", "--no-schemas", "--prefix", "cards", exported)
	o.expect("barnabas.encryption", string(filesUnder(t, exported)[filepath.Join(exported, "topics.yaml")]))
	o.expect("there is no setting barnabas.encrypton", o.run(1, "config", "set", "cluster", "barnabas.encrypton=true"))
	o.expect("--key-file", o.run(1, "backup", dir, "cards"))
	o.expect("a restore needs the key", o.run(0, "backup", dir, "cards", "--key-file", key))
	o.run(0, "topic", "delete", "cards", "--execute")
	o.run(0, "key", "create", "--add", key)
	o.run(0, "key", "rotate", "--execute")

	o.expect("it is encrypted with the key", o.run(1, "restore", dir))
	o.expect("it is encrypted with the key", o.run(1, "restore", dir, "--key-file", newKeyFile(t)))
	for path, content := range filesUnder(t, dir) {
		if bytes.HasPrefix(content, []byte("\x1f\x8b")) || bytes.Contains(content, []byte(`"cards"`)) {
			t.Errorf("%s is in clear", path)
		}
		changed := slices.Clone(content)
		changed[len(changed)/2] ^= 1
		for _, damaged := range [][]byte{changed, content[:len(content)/2], nil, slices.Concat(content, content)} {
			os.WriteFile(path, damaged, 0o600)
			o.run(1, "restore", dir, "--key-file", key)
		}
		os.WriteFile(path, content, 0o600)
	}
	keyless := newOperator(t, []*brokertest.Broker{brokertest.Start(t)})
	keyless.expect("needs a key", keyless.run(1, "restore", dir, "cards", "--key-file", key, "--execute"))
	keyless.run(0, "topic", "create", "cards", "-p", "1")
	keyless.expect("will be in clear", keyless.run(0, "restore", dir, "cards", "--key-file", key))

	o.run(0, "restore", dir, "--key-command", "cat "+key, "--execute")
	o.expect(secretText, o.run(0, "consume", "cards", "--from-beginning", "--exit"))
}

func TestKeyCommandsNeedAlterOnTheCluster(t *testing.T) {
	o := newOperator(t, []*brokertest.Broker{brokertest.Start(t, "barnabas.encryption.key.file="+newKeyFile(t), "barnabas.encryption=true",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true")})
	o.run(0, "topic", "create", "cards")
	o.run(0, "acl", "create", "--allow-principal", "User:ANONYMOUS", "--operation", "AlterConfigs", "--cluster", "--execute")
	for _, args := range [][]string{{"key", "status"}, {"key", "rotate", "--topic", "cards", "--execute"}} {
		o.expect("CLUSTER_AUTHORIZATION_FAILED", o.run(1, args...))
	}
}

func TestDefaultThatIsSetLaterEncryptsPresentAndFutureTopics(t *testing.T) {
	data := t.TempDir()
	o := newOperator(t, []*brokertest.Broker{brokertest.Start(t, "barnabas.encryption.key.file="+newKeyFile(t), "log.dirs="+data)})
	o.run(0, "topic", "create", "present", "-p", "1")
	o.run(0, "topic", "create", "exempt", "-p", "1", "-c", "barnabas.encryption=false")
	o.run(0, "config", "set", "cluster", "barnabas.encryption=true")
	o.run(0, "topic", "create", "future", "-p", "1")
	for _, topic := range []string{"future", "present", "exempt"} {
		o.run(0, "produce", topic, secretText)
		segment, err := os.ReadFile(filepath.Join(data, topic+"-0", "00000000000000000000.log"))
		if isClear := bytes.Contains(segment, []byte(secretText)); err != nil || isClear != (topic == "exempt") {
			t.Errorf("%s: in clear: %t, %v", topic, isClear, err)
		}
	}
}
