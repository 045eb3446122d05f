package checkpoint

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

var castagnoliTable = crc32.MakeTable(crc32.Castagnoli)

// OwnPrefix begins the names of the entries that Apache Kafka does not write. No topic name has a colon.
const OwnPrefix = "barnabas:"

const (
	checksumTopic         = OwnPrefix + "checksum"
	checkpointVersion     = 0
	checkpointMaxFileSize = 256 << 20 // a million partitions with the longest names
)

// ErrCorrupt says that a checkpoint file cannot be read.
var ErrCorrupt = errors.New("checkpoint file is corrupt")

var errCheckpointChecksum = fmt.Errorf("%w: wrong checksum", ErrCorrupt)

// PartitionOffset is one line of a checkpoint file.
type PartitionOffset struct {
	Partition protocol.TopicPartition
	Offset    int64
}

// File is a file in a data directory that holds one offset per partition. Its first line is the version (0) and
// its second line is the number of entries. Each further line has a topic, a partition and an offset, separated by spaces.
// The last entry is a checksum of the others. Apache Kafka ignores it, and drops it when it writes the file.
//
// It may be used by any goroutine.
type File struct {
	fs   vfs.FS
	path string
	mu   sync.Mutex // held while the file is written
}

// NewFile returns a File for path. The file need not exist.
func NewFile(fsys vfs.FS, path string) *File {
	return &File{fs: fsys, path: path}
}

// Read returns the entries; a file that does not exist, or is empty, has none. A wrong checksum is [ErrCorrupt].
func (c *File) Read() (map[protocol.TopicPartition]int64, error) {
	offsets, _, err := c.ReadVerified()
	return offsets, err
}

// ReadVerified is Read, and also reports whether the file has a checksum.
func (c *File) ReadVerified() (offsets map[protocol.TopicPartition]int64, isVerified bool, err error) {
	b, err := readCheckpointFile(c.fs, c.path)
	if err != nil {
		return nil, false, err
	}
	entries, err := ParseOffsets(b)
	if err == nil {
		entries, isVerified, err = splitChecksumEntry(entries)
	}
	if err != nil {
		return nil, false, fmt.Errorf("read %s: %w", c.path, err)
	}
	offsets = make(map[protocol.TopicPartition]int64, len(entries))
	for _, e := range entries {
		offsets[e.Partition] = e.Offset
	}
	return offsets, isVerified, nil
}

// Write durably replaces the file's contents; a crash leaves the old ones or the new ones. It sorts the entries. It needs
// no disk space if the file has these entries already.
func (c *File) Write(entries []PartitionOffset) error {
	slices.SortFunc(entries, func(a, b PartitionOffset) int {
		return cmp.Or(strings.Compare(a.Partition.Topic, b.Partition.Topic), cmp.Compare(a.Partition.Partition, b.Partition.Partition))
	})
	checksum := PartitionOffset{Partition: protocol.TopicPartition{Topic: checksumTopic}, Offset: checkpointChecksum(entries)}
	b := AppendOffsets(nil, append(entries, checksum))
	c.mu.Lock()
	defer c.mu.Unlock()
	if old, _ := readCheckpointFile(c.fs, c.path); bytes.Equal(old, b) {
		return c.fs.SyncDir(filepath.Dir(c.path)) // an earlier write may have failed after its rename
	}
	if err := vfs.ReplaceFile(c.fs, c.path, b); err != nil {
		return fmt.Errorf("write checkpoint: %w", err)
	}
	return nil
}

func checkpointChecksum(entries []PartitionOffset) int64 {
	return int64(crc32.Checksum(AppendOffsets(nil, entries), castagnoliTable))
}

// splitChecksumEntry verifies the entries of a file, and returns them without the checksum. A last entry with the right value
// is the checksum whatever its name: a damaged name must not make the file pass for one of Apache Kafka.
func splitChecksumEntry(entries []PartitionOffset) (_ []PartitionOffset, isVerified bool, err error) {
	if len(entries) == 0 {
		return nil, false, nil
	}
	i := slices.IndexFunc(entries, func(e PartitionOffset) bool { return e.Partition.Topic == checksumTopic })
	isNamed := i >= 0
	if !isNamed {
		i = len(entries) - 1
	}
	switch others := slices.Concat(entries[:i], entries[i+1:]); {
	case entries[i].Offset == checkpointChecksum(others):
		return others, true, nil
	case isNamed:
		return nil, false, errCheckpointChecksum
	}
	return entries, false, nil
}

// ParseOffsets reads the contents of a checkpoint file.
func ParseOffsets(b []byte) ([]PartitionOffset, error) {
	var entries []PartitionOffset
	topic := ""
	err := parseCheckpoint(b, 3, func(fields [][]byte) error {
		partition, err := parseInt(fields[1], 32)
		if err != nil {
			return fmt.Errorf("%q is not a partition", fields[1])
		}
		offset, err := parseInt(fields[2], 64)
		if err != nil {
			return fmt.Errorf("%q is not an offset", fields[2])
		}
		if string(fields[0]) != topic {
			topic = string(fields[0]) // consecutive entries of a topic share one string
		}
		entries = append(entries, PartitionOffset{Partition: protocol.TopicPartition{Topic: topic, Partition: int32(partition)}, Offset: offset})
		return nil
	})
	return entries, err
}

// AppendOffsets appends the contents of a checkpoint file to dst.
func AppendOffsets(dst []byte, entries []PartitionOffset) []byte {
	dst = fmt.Appendf(dst, "%d\n%d\n", checkpointVersion, len(entries))
	for i := range entries {
		e := &entries[i]
		dst = append(dst, e.Partition.Topic...)
		dst = append(dst, ' ')
		dst = strconv.AppendInt(dst, int64(e.Partition.Partition), 10)
		dst = append(dst, ' ')
		dst = strconv.AppendInt(dst, e.Offset, 10)
		dst = append(dst, '\n')
	}
	return dst
}

// readCheckpointFile returns the contents of a checkpoint file, or nil if the file does not exist.
func readCheckpointFile(fsys vfs.FS, path string) ([]byte, error) {
	b, err := vfs.ReadFile(fsys, path, checkpointMaxFileSize)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("read checkpoint: %w", err)
	}
	return b, nil
}

// parseCheckpoint reads the version and count of a checkpoint file and passes the fields of each further line to entry.
// Like Apache Kafka, it treats an empty file, or one with only a version, as having no entries. Errors wrap
// [ErrCorrupt] and name the line.
func parseCheckpoint(b []byte, fieldCount int, entry func(fields [][]byte) error) error {
	line, rest := splitLine(b)
	if len(b) == 0 {
		return nil
	}
	version, err := parseInt(line, 32)
	if err != nil {
		return fmt.Errorf("%w: line 1: %.40q is not a version", ErrCorrupt, line)
	}
	if version != checkpointVersion {
		return fmt.Errorf("%w: line 1: version %d is unknown", ErrCorrupt, version)
	}
	if len(rest) == 0 {
		return nil
	}
	line, rest = splitLine(rest)
	count, err := parseInt(line, 32)
	if err != nil || count < 0 {
		return fmt.Errorf("%w: line 2: %.40q is not a number of entries", ErrCorrupt, line)
	}
	read := int64(0)
	for ; len(rest) > 0; read++ {
		line, rest = splitLine(rest)
		fields := bytes.Fields(line)
		if len(fields) != fieldCount || len(bytes.TrimSpace(line)) < len(line) {
			return fmt.Errorf("%w: line %d: %.300q does not have %d fields", ErrCorrupt, read+3, line, fieldCount)
		}
		if err := entry(fields); err != nil {
			return fmt.Errorf("%w: line %d: %.300q: %w", ErrCorrupt, read+3, line, err)
		}
	}
	if read != count {
		return fmt.Errorf("%w: %d entries instead of %d", ErrCorrupt, read, count)
	}
	return nil
}

// splitLine splits b after its first line. The returned line has no line terminator.
func splitLine(b []byte) (line, rest []byte) {
	line, rest, _ = bytes.Cut(b, []byte{'\n'})
	return bytes.TrimSuffix(line, []byte{'\r'}), rest
}

// parseInt reads a whole decimal number; it allocates only for an error.
func parseInt(b []byte, bits int) (int64, error) { return strconv.ParseInt(string(b), 10, bits) }
