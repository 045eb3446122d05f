package simulation

import (
	"math/rand/v2"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log"
)

// disk is the storage of one broker, with its troubles.
type disk struct {
	storage  *crashfs.Disk
	process  int // counts the processes that have ended
	troubles troubles
}

func newDisk() *disk { return &disk{storage: crashfs.New(crashfs.PerDirectory)} }

// open returns the file system of a new process, which finds the disk as after a kill. The previous process has ended.
func (d *disk) open() log.FS {
	d.endProcess()
	d.storage = d.storage.AfterKill()
	process := d.process
	return crashfs.WithFaults(d.storage, func(op crashfs.Op) error {
		if process != d.process {
			return syscall.EIO
		}
		return d.troubles.injectedError(op)
	})
}

// endProcess makes all further operations of the running process fail.
func (d *disk) endProcess() { d.process++ }

// cutPower leaves what a start finds after a power cut.
func (d *disk) cutPower(r *rand.Rand) {
	d.endProcess()
	d.storage = d.storage.AfterPowerCut(r.Uint64())
}
