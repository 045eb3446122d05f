package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"
)

// Marker is in a header of every record of an encrypted cluster. No four of its bytes repeat, so lz4 and Snappy leave its first
// occurrence in a batch as it is.
const Marker = "Qz7-marker-4Kx"

// marking is the hook of clients that adds the header.
type marking struct{}

func (marking) OnProduceRecordBuffered(r *kgo.Record) {
	r.Headers = append(r.Headers, kgo.RecordHeader{Key: "m", Value: []byte(Marker)})
}

// KeyFile is the key file of all nodes.
func (c *Cluster) KeyFile() string { return filepath.Join(c.Dir, "cluster.key") }

// Command runs a command of barnabas against the cluster.
func (c *Cluster) Command(ctx context.Context, args ...string) error {
	out, err := exec.CommandContext(ctx, c.Program, append(args, "-b", strings.Join(c.Addresses(), ","))...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("barnabas %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}

// SearchMarker fails if any file of the run has the [Marker]. That includes the images of file systems, with the blocks of deleted
// files. The nodes must not run.
func (c *Cluster) SearchMarker() error {
	files, size := 0, int64(0)
	err := filepath.WalkDir(c.Dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		read, err := searchMarker(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil // the object store still runs
		}
		files, size = files+1, size+read
		return err
	})
	if err == nil {
		c.Logf("   the marker is in none of %d files with %d bytes", files, size)
	}
	return err
}

// searchMarker skips the holes of a sparse file.
func searchMarker(path string) (read int64, err error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	buf := make([]byte, 1<<20)
	for pos := int64(0); ; pos += int64(len(buf) - len(Marker)) {
		if pos, err = f.Seek(pos, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
			return read, nil
		} else if err != nil {
			return read, err
		}
		n, err := f.ReadAt(buf, pos)
		if err != nil && err != io.EOF {
			return read, err
		}
		read += int64(n)
		if at := bytes.Index(buf[:n], []byte(Marker)); at >= 0 {
			return read, fmt.Errorf("%s has the marker in clear at position %d", path, pos+int64(at))
		}
	}
}
