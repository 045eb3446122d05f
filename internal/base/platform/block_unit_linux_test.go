package platform

import (
	"testing"

	"golang.org/x/sys/unix"
)

// These are the figures of virtiofs in Docker Desktop.
func TestSpaceIsCountedInBlocksAndNotInTransfers(t *testing.T) {
	total, usable := spaceOf(&unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 10, Bavail: 3})
	if total != 10*4096 || usable != 3*4096 {
		t.Errorf("%d of %d bytes are usable", usable, total)
	}
}
