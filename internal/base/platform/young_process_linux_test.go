//go:build !portable

package platform

import (
	"os"
	"testing"
	"time"
)

// The process that is looked for is this test.
func TestYoungProcessIsFoundByArgumentAndAge(t *testing.T) {
	if len(os.Args) < 2 {
		t.Skip("the test was started without arguments")
	}
	if !HasYoungProcess(os.Args[1], 24*time.Hour) {
		t.Error("this process is not found")
	}
	if HasYoungProcess("another argument", 24*time.Hour) || HasYoungProcess(os.Args[1], -time.Hour) {
		t.Error("a process with another argument, or an older one, is found")
	}
}
