//go:build long

package sectors

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

const (
	sectorBytes = 512
	imageBytes  = 2 << 30 // sparse

	// imageVariable makes this program serve an image instead of running tests. The server is a process of its own, because a process that
	// waits for its own FUSE mount cannot be killed.
	imageVariable = "BARNABAS_TESTS_SERVED_IMAGE"
)

func TestMain(m *testing.M) {
	image := os.Getenv(imageVariable)
	if image == "" {
		os.Exit(m.Run())
	}
	if err := serveImage(image); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// device is an image that FUSE shows as a file with bad sectors. It is the file of a loop device.
type device struct {
	image     string
	requests  io.Writer
	responses *bufio.Reader
}

func servedPath(image string) string { return filepath.Join(image+".served", "device") }

func startDevice(t *testing.T, image string) *device {
	program, err := os.Executable()
	must(t, err)
	must(t, os.Mkdir(filepath.Dir(servedPath(image)), 0o700))
	server := exec.Command(program)
	server.Env, server.Stderr = append(os.Environ(), imageVariable+"="+image), os.Stderr
	requests, err := server.StdinPipe()
	must(t, err)
	responses, err := server.StdoutPipe()
	must(t, err)
	must(t, server.Start())
	t.Cleanup(func() {
		syscall.Unmount(filepath.Dir(servedPath(image)), syscall.MNT_DETACH)
		requests.Close()
		server.Wait()
	})
	d := &device{image: image, requests: requests, responses: bufio.NewReader(responses)}
	_, err = d.responses.ReadString('\n')
	must(t, err)
	return d
}

// spoil makes the sector at a position unreadable until it is written, as on a disk.
func (d *device) spoil(pos int64) error {
	fmt.Fprintln(d.requests, pos/sectorBytes)
	_, err := d.responses.ReadString('\n')
	return err
}

// flip changes one bit, and the device reports no error.
func (d *device) flip(pos int64) error {
	image, err := os.OpenFile(d.image, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer image.Close()
	b := make([]byte, 1)
	if _, err := image.ReadAt(b, pos); err != nil {
		return err
	}
	b[0] ^= 8
	_, err = image.WriteAt(b, pos)
	return err
}

// serveImage mounts the image, and spoils each sector whose number it reads. It prints a line whenever it is ready for the next one.
func serveImage(path string) error {
	image, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	file, root := &servedFile{image: image, bad: map[int64]bool{}}, new(fs.Inode)
	_, err = fs.Mount(filepath.Dir(servedPath(path)), root, &fs.Options{
		DirectMountStrict: true,
		OnAdd: func(ctx context.Context) {
			root.AddChild(filepath.Base(servedPath(path)), root.NewPersistentInode(ctx, file, fs.StableAttr{}), false)
		},
	})
	if err != nil {
		return err
	}
	for {
		fmt.Println("ready")
		var sector int64
		if _, err := fmt.Scanln(&sector); err != nil {
			return nil // the test has ended
		}
		file.mu.Lock()
		file.bad[sector] = true
		file.mu.Unlock()
	}
}

type servedFile struct {
	fs.Inode
	image *os.File

	mu  sync.Mutex
	bad map[int64]bool // by the number of the sector
}

func (f *servedFile) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size = 0o600, imageBytes
	return 0
}

func (f *servedFile) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, 0 // a cache would hide the bad sectors
}

func (f *servedFile) Read(_ context.Context, _ fs.FileHandle, p []byte, pos int64) (fuse.ReadResult, syscall.Errno) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for at := pos; at < pos+int64(len(p)); at += sectorBytes {
		if f.bad[at/sectorBytes] {
			return nil, syscall.EIO
		}
	}
	n, err := f.image.ReadAt(p, pos)
	if err == io.EOF {
		err = nil
	}
	return fuse.ReadResultData(p[:n]), fs.ToErrno(err)
}

func (f *servedFile) Write(_ context.Context, _ fs.FileHandle, p []byte, pos int64) (uint32, syscall.Errno) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for at := pos; at < pos+int64(len(p)); at += sectorBytes {
		delete(f.bad, at/sectorBytes)
	}
	n, err := f.image.WriteAt(p, pos)
	return uint32(n), fs.ToErrno(err)
}

// Fsync has nothing to do, because the test cuts no power.
func (f *servedFile) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return 0 }
