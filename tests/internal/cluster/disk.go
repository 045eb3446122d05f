package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// Disk is one of a node's data directories. On a machine of its own it has a file system of its own.
type Disk struct {
	Dir          string // for log.dirs
	image, mount string // of the file system; empty without one
}

const imageSize = 8 << 30 // sparse

func (c *Cluster) newDisk(nodeDir string, number int) (*Disk, error) {
	dir := filepath.Join(nodeDir, "data")
	if number > 0 {
		dir += fmt.Sprint("-", number+1)
	}
	if !c.Machines && !c.FileSystems {
		return &Disk{Dir: dir}, os.MkdirAll(dir, 0o755)
	}
	if c.XFS {
		return mountNewDisk(dir, "xfs", "-f")
	}
	return MountDisk(dir)
}

// MountDisk mounts a new ext4 file system at a directory, from an image beside it. Only root can.
func MountDisk(at string) (*Disk, error) {
	return mountNewDisk(at, "ext4", "-F", "-E", "lazy_itable_init=1,lazy_journal_init=1")
}

func mountNewDisk(at, fileSystem string, mkfsFlags ...string) (*Disk, error) {
	d := &Disk{Dir: filepath.Join(at, "data"), mount: at, image: at + "." + fileSystem}
	image, err := os.Create(d.image)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(image.Truncate(imageSize), image.Close(), os.MkdirAll(d.mount, 0o755)); err != nil {
		return d, err
	}
	if err := run("mkfs."+fileSystem, append(mkfsFlags, "-q", d.image)...); err != nil {
		return d, err
	}
	if err := d.attach(); err != nil {
		return d, err
	}
	return d, os.MkdirAll(d.Dir, 0o755)
}

func (d *Disk) attach() error { return run("mount", "-o", "loop", d.image, d.mount) }

// Unmount unmounts the file system, if the disk has one. Its image stays.
func (d *Disk) Unmount() {
	if d.mount != "" {
		run("umount", d.mount) // else it ends with the namespace
	}
}

func (d *Disk) empty() error {
	if err := os.RemoveAll(d.Dir); err != nil {
		return err
	}
	return os.MkdirAll(d.Dir, 0o755)
}

// Sync writes all that the file system has in memory to its image.
func (d *Disk) Sync() error { return run("sync", "--file-system", d.mount) }

// Cut has the file system fail from now on, without what was not synced.
func (d *Disk) Cut() error {
	dir, err := os.Open(d.mount)
	if err != nil {
		return err
	}
	defer dir.Close()
	withoutLog := uint32(2)
	const shutdown = 0x8004587d // EXT4_IOC_SHUTDOWN, and XFS_IOC_GOINGDOWN
	if _, _, code := syscall.Syscall(syscall.SYS_IOCTL, dir.Fd(), shutdown, uintptr(unsafe.Pointer(&withoutLog))); code != 0 {
		return code
	}
	return nil
}

// Repair brings the disk of a process that has ended back after Cut.
func (d *Disk) Repair() error {
	if err := run("umount", d.mount); err != nil {
		return err
	}
	// A mount namespace that was made while the disk was mounted has a copy of the mount. Until that namespace ends, a
	// new mount of the image would be the file system that has failed.
	isDetached := func() bool { return !d.isAttached() }
	if err := testkit.Poll(context.Background(), "other namespaces to unmount "+d.image, isDetached,
		testkit.Within(WaitTimeout), testkit.Every(50*time.Millisecond)); err != nil {
		return err
	}
	return d.attach()
}

// isAttached reports whether a loop device has the disk's image.
func (d *Disk) isAttached() bool {
	devices, _ := filepath.Glob("/sys/block/loop*/loop/backing_file") // the pattern is right
	return slices.ContainsFunc(devices, func(device string) bool {
		image, err := os.ReadFile(device)
		return err == nil && strings.TrimSpace(string(image)) == d.image
	})
}

// SyncSome syncs half of the files, as the kernel may have done before a power cut.
func (d *Disk) SyncSome(random *rand.Rand) error {
	return filepath.WalkDir(d.Dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || random.Intn(2) == 0 {
			if os.IsNotExist(err) {
				err = nil // deleted in between
			}
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return nil // the same
		}
		defer f.Close()
		return f.Sync()
	})
}

// Fill makes a file that takes all room, until free removes it.
func (d *Disk) Fill() (free func() error, err error) {
	path := filepath.Join(d.mount, "filler")
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var stat syscall.Statfs_t
	if err := syscall.Statfs(d.mount, &stat); err != nil {
		return nil, err
	}
	size := int64(0)
	for step := int64(stat.Bavail) * stat.Bsize; step >= stat.Bsize; {
		if err := syscall.Fallocate(int(f.Fd()), 0, size, step); err != nil {
			step /= 2
			continue
		}
		size += step
	}
	return func() error { return os.Remove(path) }, nil
}

// FailLog has every write to the newest segment of one of the replicas that match a pattern fail, until repair. The disk and
// all other replicas go on. A directory without segments is passed over, such as an empty log that the broker has set aside.
func (n *Node) FailLog(pattern string, random *rand.Rand) (repair func() error, err error) {
	all := n.Partitions(pattern)
	for _, i := range random.Perm(len(all)) {
		paths, err := segments(all[i])
		if err != nil {
			return nil, err
		}
		if len(paths) == 0 {
			continue
		}
		// The file stays open, because a move between data directories changes its path.
		if f, err := os.Open(paths[len(paths)-1]); err == nil {
			return func() error { return errors.Join(setImmutable(f, false), f.Close()) }, setImmutable(f, true)
		}
	}
	return nil, fmt.Errorf("broker %d has no segments", n.ID)
}

// setImmutable does what chattr +i or chattr -i does.
func setImmutable(f *os.File, on bool) error {
	const immutable = 0x10 // FS_IMMUTABLE_FL
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	if err != nil {
		return err
	}
	flags &^= immutable
	if on {
		flags |= immutable
	}
	return unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags))
}

// CutTails takes up to 4 KiB off the newest segments of about half of the replicas that match a pattern. The node does not run.
func (n *Node) CutTails(pattern string, random *rand.Rand) error {
	return n.eachTail(pattern, random, func(f *os.File, size int64) error {
		return f.Truncate(max(0, size-1-random.Int63n(4096)))
	})
}

// TearTails appends garbage to the newest segments of about half of the replicas that match a pattern, as a write that was cut short would
// leave it. The node does not run.
func (n *Node) TearTails(pattern string, random *rand.Rand) error {
	return n.eachTail(pattern, random, func(f *os.File, size int64) error {
		garbage := make([]byte, 1+random.Intn(2000))
		random.Read(garbage)
		if random.Intn(2) == 0 && size > 0 {
			// The beginning of a batch that looks right: a copy of the first one's.
			garbage = garbage[:min(len(garbage), 61+random.Intn(100))]
			f.ReadAt(garbage, 0)
		}
		_, err := f.WriteAt(garbage, size)
		return err
	})
}

func (n *Node) eachTail(pattern string, random *rand.Rand, change func(*os.File, int64) error) error {
	for _, dir := range n.Partitions(pattern) {
		paths, err := segments(dir)
		if err != nil || len(paths) == 0 || random.Intn(2) == 0 {
			continue
		}
		f, err := os.OpenFile(paths[len(paths)-1], os.O_RDWR, 0)
		if err != nil {
			return err
		}
		size, err := f.Seek(0, 2)
		if err == nil {
			err = change(f, size)
		}
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}
