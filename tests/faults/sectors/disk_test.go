//go:build long

package sectors

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

const blockBytes = 4096

// disk is a file system on a device with bad sectors.
type disk struct {
	*device
	fileSystem, mountPoint string
}

func mountDisk(t *testing.T, fileSystem, at string) *disk {
	image := at + "." + fileSystem
	must(t, errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, imageBytes)))
	_, err := run("mkfs."+fileSystem, "-q", image)
	must(t, err)
	d := &disk{device: startDevice(t, image), fileSystem: fileSystem, mountPoint: at}
	must(t, d.mount())
	t.Cleanup(func() { syscall.Unmount(at, syscall.MNT_DETACH) })
	return d
}

func run(program string, args ...string) ([]byte, error) {
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("%s %v: %w: %s", program, args, err, out)
	}
	return out, nil
}

func (d *disk) mount() error {
	options := "loop"
	if d.fileSystem == "btrfs" {
		options += ",max_inline=0" // a small file would otherwise be a part of the metadata, of which btrfs has a second copy
	}
	_, err := run("mount", "-t", d.fileSystem, "-o", options, servedPath(d.image), d.mountPoint)
	return err
}

// remount empties all caches, as a reboot does.
func (d *disk) remount() error {
	if _, err := run("umount", d.mountPoint); err != nil {
		return err
	}
	return d.mount()
}

var errStillReadable = errors.New("the range can still be read")

// makeUnreadable spoils a sector in each block of a file's range, and drops the file from the page cache. On btrfs it flips bits instead,
// which the checksums turn into failed reads. The error is errStillReadable if a running broker has written the range in between.
func (d *disk) makeUnreadable(f *os.File, pos, size int64) error {
	if err := unix.Syncfs(int(f.Fd())); err != nil {
		return err
	}
	const noCopyOnWrite = 0x800000 // FS_NOCOW_FL; btrfs has no checksums for such a file
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	if err != nil {
		return err
	}
	var e extent
	for at := pos; at < pos+size; at += blockBytes {
		if at >= e.logical+e.length {
			e, err = d.extentAt(f, at)
		}
		if err != nil {
			return err
		}
		if d.fileSystem == "btrfs" && flags&noCopyOnWrite == 0 {
			err = d.flip(e.physical + at - e.logical)
		} else {
			err = d.spoil(e.physical + at - e.logical)
		}
		if err != nil {
			return err
		}
	}
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return err
	}
	switch _, err := f.ReadAt(make([]byte, 1), pos); {
	case errors.Is(err, syscall.EIO):
		return nil
	case err == nil, err == io.EOF:
		return errStillReadable
	default:
		return err
	}
}

// extent is Linux's struct fiemap_extent.
type extent struct {
	logical, physical, length int64
	_                         [2]uint64
	flags                     uint32
	_                         [3]uint32
}

var btrfsPosition = regexp.MustCompile(`physical (\d+)`)

// extentAt returns where the device has the bytes around a position of a file.
func (d *disk) extentAt(f *os.File, pos int64) (extent, error) {
	const fiemap, delayed, unwritten = 0xc020660b, 0x4, 0x800
	request := struct {
		start, length          int64
		flags, found, count, _ uint32
		extent
	}{start: pos, length: 1, count: 1}
	if _, _, code := syscall.Syscall(syscall.SYS_IOCTL, f.Fd(), fiemap, uintptr(unsafe.Pointer(&request))); code != 0 {
		return extent{}, code
	}
	e := request.extent
	if request.found == 0 || e.flags&(delayed|unwritten) != 0 {
		return e, errStillReadable
	}
	if d.fileSystem != "btrfs" {
		return e, nil
	}
	// btrfs reports an address of its own, which its chunks map to the device.
	out, err := run("btrfs-map-logical", "-l", fmt.Sprint(e.physical), "-b", fmt.Sprint(blockBytes), d.image)
	match := btrfsPosition.FindSubmatch(out)
	if match == nil {
		return e, fmt.Errorf("no position in %q: %w", out, err)
	}
	e.physical, err = strconv.ParseInt(string(match[1]), 10, 64)
	return e, err
}
