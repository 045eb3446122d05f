package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The requests of ioctl that freeze and thaw a file system.
const (
	freezeRequest = 0xc0045877 // FIFREEZE
	thawRequest   = 0xc0045878 // FITHAW
)

// Freeze makes all writes to the disk hang until Thaw. The disk needs a file system of its own.
//
// A process that waits for a frozen disk cannot be killed. So thaw the disk before Node.Kill; [Cluster.Close] does.
func (d *Disk) Freeze() error { return d.control(freezeRequest) }

// Thaw ends Freeze. It does nothing to a disk that is not frozen.
func (d *Disk) Thaw() error {
	if d.mount == "" {
		return nil
	}
	if err := d.control(thawRequest); !errors.Is(err, unix.EINVAL) {
		return err
	}
	return nil
}

func (d *Disk) control(request uint) error {
	dir, err := os.Open(d.mount)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.IoctlSetInt(int(dir.Fd()), request, 0); err != nil {
		return fmt.Errorf("freeze or thaw %s: %w", d.mount, err)
	}
	return nil
}

// SlowDisk freezes a disk for 1 s in every 1.1 s, until stop is called or the cluster is closed.
func (c *Cluster) SlowDisk(d *Disk) (stop func() error) {
	return c.stallRepeatedly(d.Freeze, d.Thaw, 100*time.Millisecond)
}

// PauseRepeatedly pauses the process for 1 s in every 1.25 s, until stop is called or the cluster is closed.
func (n *Node) PauseRepeatedly() (stop func() error) { return n.cluster.pauseRepeatedly(n.Signal) }

func (c *Cluster) pauseRepeatedly(signal func(syscall.Signal) error) (stop func() error) {
	pause := func() error { return signal(syscall.SIGSTOP) }
	resume := func() error { return signal(syscall.SIGCONT) }
	return c.stallRepeatedly(pause, resume, 250*time.Millisecond)
}

// stallRepeatedly causes stalls of a second, with a given time between them. stop returns when the last stall has ended.
func (c *Cluster) stallRepeatedly(begin, end func() error, between time.Duration) (stop func() error) {
	ctx, cancel := context.WithCancel(c.ctx)
	done := make(chan struct{})
	var err error
	c.stalling.Go(func() {
		defer close(done)
		for err == nil && ctx.Err() == nil {
			if err = begin(); err != nil {
				return
			}
			time.Sleep(time.Second)
			err = end()
			time.Sleep(between)
		}
	})
	return func() error {
		cancel()
		<-done
		return err
	}
}
