package vfs

import (
	"fmt"
	"syscall"
	"testing"
)

func TestErrorClasses(t *testing.T) {
	for _, tt := range []struct {
		err                  error
		disk, shortage, file bool
	}{
		{err: syscall.EIO, disk: true},
		{err: &SyncError{Err: syscall.ENOSPC}, disk: true},
		{err: syscall.ENOSPC, shortage: true},
		{err: syscall.EMFILE, shortage: true},
		{err: syscall.EPERM, file: true},
	} {
		err := fmt.Errorf("write: %w", tt.err)
		disk, shortage, file := IsDiskError(err), IsResourceShortage(err), IsSingleFileError(err)
		if disk != tt.disk || shortage != tt.shortage || file != tt.file {
			t.Errorf("disk %v, shortage %v, file %v; want %+v", disk, shortage, file, tt)
		}
	}
}
