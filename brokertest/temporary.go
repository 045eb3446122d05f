package brokertest

import (
	"errors"
	"os"
	"path/filepath"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// tempDir is a directory that is removed when this process exits. A lock on a file in it shows other processes that it
// is in use. If the process is killed, the directory stays, and a later process removes it.
type tempDir struct {
	path string
	lock *os.File
}

const (
	temporaryPrefix = "barnabas-test-"
	lockName        = "lock"
	sharedMemory    = "/dev/shm"
	minSharedMemory = 1 << 30 // free bytes; containers often have only 64 MB, which a test may fill
)

// temporaryParent returns the directory for temporary directories: $TMPDIR if it is set, else one in memory if that has
// enough space, else the system's default.
func temporaryParent() string {
	_, usable, err := platform.DiskSpace(sharedMemory)
	if os.Getenv("TMPDIR") == "" && err == nil && usable >= minSharedMemory && platform.Writable(sharedMemory) {
		return sharedMemory
	}
	return os.TempDir()
}

// cleaned ensures that a process scans for abandoned directories only once. Further scans would waste time on the
// directories of the brokers that this process has started.
var cleaned sync.Once

func newTempDir() (*tempDir, error) {
	parent := temporaryParent()
	cleaned.Do(func() { removeAbandonedTempDirs(parent) })
	path, err := os.MkdirTemp(parent, temporaryPrefix)
	if err != nil {
		return nil, err
	}
	// The lock file is renamed to lockName only after it is locked. So while this process lives, no other process can find
	// the file unlocked and take the directory for abandoned.
	t := &tempDir{path: path}
	err = os.Mkdir(t.dataDir(), 0o700)
	if err == nil {
		t.lock, err = os.Create(filepath.Join(path, "new"))
	}
	if err == nil {
		err = platform.LockFile(t.lock)
	}
	if errors.Is(err, errors.ErrUnsupported) { // without file locks, the directory is left behind if this process is killed
		err = t.lock.Close()
		t.lock = nil
		return t, err
	}
	if err == nil {
		err = os.Rename(t.lock.Name(), filepath.Join(path, lockName))
	}
	if err != nil {
		return nil, errors.Join(err, t.remove())
	}
	return t, nil
}

// dataDir is the part of the directory for the broker.
func (t *tempDir) dataDir() string { return filepath.Join(t.path, "data") }

func (t *tempDir) remove() error {
	err := os.RemoveAll(t.path)
	if t.lock != nil {
		_ = t.lock.Close()
	}
	return err
}

// removeAbandonedTempDirs removes directories whose process has ended without removing them.
func removeAbandonedTempDirs(parent string) {
	locks, _ := filepath.Glob(filepath.Join(parent, temporaryPrefix+"*", lockName))
	for _, name := range locks {
		lock, err := os.OpenFile(name, os.O_RDWR, 0)
		if err != nil {
			continue // the directory belongs to another user, or has just been removed
		}
		if platform.LockFile(lock) == nil {
			_ = os.RemoveAll(filepath.Dir(name)) // the next run tries again
		}
		_ = lock.Close()
	}
}
