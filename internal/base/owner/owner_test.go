package owner

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

const (
	helperDir = "BARNABAS_TEST_OWNER_DIR"
	broker    = 65534
)

// TestMain runs the test program as the command that root runs, too.
func TestMain(m *testing.M) {
	dir := os.Getenv(helperDir)
	if dir == "" {
		os.Exit(m.Run())
	}
	if err := SwitchToOwner(dir); err != nil {
		panic(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "new"), nil, 0o600); err != nil {
		panic(err)
	}
	if f, err := os.OpenFile(filepath.Join(dir, "link"), os.O_RDWR, 0); !errors.Is(err, fs.ErrPermission) {
		panic(f.Name() + " can be written")
	}
}

func TestCommandOfRootActsAsOwnerOfDirectory(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can act as another user")
	}
	top, err := os.MkdirTemp("", "owner") // t.TempDir is in a directory that only root can enter
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(top)
	secret := filepath.Join(top, "secret")
	data, store := filepath.Join(top, "data"), filepath.Join(top, "data", "disk", "store")
	for _, err := range []error{os.Chmod(top, 0o755), os.WriteFile(secret, nil, 0o600), os.MkdirAll(store, 0o777), os.Chmod(store, 0o777),
		os.Chown(data, broker, broker), os.Symlink(secret, filepath.Join(store, "link"))} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, uid := range []int{broker, 0} { // of the store; the directory two levels above it is the broker's
		if err := os.Chown(store, uid, uid); err != nil {
			t.Fatal(err)
		}
		command := exec.Command(os.Args[0])
		command.Env = append(os.Environ(), helperDir+"="+store)
		if out, err := command.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		made := filepath.Join(store, "new")
		if info, err := os.Stat(made); err != nil || uidOf(info) != broker {
			t.Errorf("the new file does not belong to the broker: %+v, %v", info, err)
		}
		if err := os.Remove(made); err != nil {
			t.Fatal(err)
		}
	}
}
