package env

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// lockAsJava takes the record lock of Apache Kafka, which earlier versions of Barnabas take too.
func lockAsJava(t *testing.T, name string) (*os.File, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f, syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK})
}

// The NFS client turns a flock into a record lock, which then conflicts with another record lock of the same broker.
func TestLockIsOneRecordLock(t *testing.T) {
	lock, err := OS{}.Lock(filepath.Join(t.TempDir(), ".lock"))
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	info, err := os.ReadFile(fmt.Sprint("/proc/self/fdinfo/", lock.(*os.File).Fd()))
	if err != nil || strings.Count(string(info), "lock:") != 1 || strings.Contains(string(info), "FLOCK") {
		t.Errorf("%v\n%s", err, info)
	}
}

func TestLockKeepsOutASecondBroker(t *testing.T) {
	name := filepath.Join(t.TempDir(), ".lock")
	wantHeld := func(what string) {
		t.Helper()
		if _, err := (OS{}).Lock(name); !errors.Is(err, syscall.EWOULDBLOCK) {
			t.Errorf("%s: %v", what, err)
		}
	}
	first, err := OS{}.Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	wantHeld("a second lock in this process")
	// The failed attempt has closed a descriptor of the file. That releases a lock that belongs to the process.
	if _, err := lockAsJava(t, name); err == nil {
		t.Error("Apache Kafka gets the lock of a running broker")
	}
	first.Close()

	java, err := lockAsJava(t, name)
	if err != nil {
		t.Fatal(err)
	}
	defer java.Close()
	wantHeld("a lock beside Apache Kafka")
}
