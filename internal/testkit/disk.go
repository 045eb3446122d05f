package testkit

import (
	"os"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// NeedRoomForDeletedTopics skips a test if the disk of the temporary files is so full that a broker would not keep a deleted topic.
func NeedRoomForDeletedTopics(t testing.TB) {
	t.Helper()
	if total, usable, err := platform.DiskSpace(os.TempDir()); err == nil && usable < min(total/6, 22<<30) {
		t.Skip("the disk is nearly full, so brokers keep no deleted topics")
	}
}
