package program

import (
	"errors"
	"os"
	"time"
)

var errLocked = errors.New("another process has the lock")

// lock waits until this process has the lock on a file. It calls onWait once if it has to wait. Closing the result releases the
// lock. The system also releases it when the process ends, so a test that is killed during a build does not block the next one.
func lock(path string, onWait func()) (*os.File, error) {
	for attempt := 0; ; attempt++ {
		file, err := tryLock(path)
		if !errors.Is(err, errLocked) {
			return file, err
		}
		if attempt == 0 {
			onWait()
		}
		time.Sleep(50 * time.Millisecond)
	}
}
