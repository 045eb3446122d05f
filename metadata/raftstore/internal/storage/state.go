package storage

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// state is what a node keeps beside its entries and its snapshot. A value is never changed once it has been written.
type state struct {
	// DirectoryID is part of the node's name in Raft.
	DirectoryID protocol.UUID `json:"directoryId"`
	// Rejoins is true from [Discard] until [Log.FinishRejoin]. DiscardedID is the directory id from before.
	Rejoins     bool          `json:"rejoins,omitempty"`
	DiscardedID protocol.UUID `json:"discardedId,omitzero"`
	// First and Last are the indexes of the entries that must be on the disk. Both are 0 if the log is empty.
	First    uint64            `json:"first"`
	Last     uint64            `json:"last"`
	Snapshot snapshotRef       `json:"snapshot,omitzero"`
	Stable   map[string][]byte `json:"stable"` // Raft's term and vote
}

func (s *state) isEmpty() bool { return s.Last == 0 && s.Snapshot.ID == "" }

// A copy of the state is a file of its own:
//
//	magic       4 bytes "BRST"
//	generation  uint64, one higher with every write
//	size        uint32, bytes of the payload
//	crc         uint32, CRC-32C of generation, size and payload
//	payload     JSON
const (
	stateMagic      = "BRST"
	stateHeaderSize = 20
	stateBlockSize  = 512 // files are padded to whole sectors, so that a write seldom changes their size
	maxStateSize    = 1 << 20
	pageSize        = 4096
)

var stateNames = [2]string{"meta.0", "meta.1"}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var errChecksum = errors.New("wrong checksum")

// stateFiles are the two copies of the state, and the lock of their directory. One goroutine at a time uses them.
//
// Each write replaces the older copy, so a torn write leaves the other. Invariant: when a change has been acknowledged, the
// copies differ at most in that one has a lower Last. So damage to one copy loses no vote.
type stateFiles struct {
	lock       io.Closer
	files      [2]log.File
	generation uint64  // of the newer copy; 0 if neither is valid
	older      int     // index of the file that the next write replaces
	invalid    string  // path of a copy that could not be read, if any
	hasEmpty   bool    // a file was empty or missing
	unreadable [2]bool // a read of the file has failed, and it has not been written since
	unsynced   []byte  // the newer copy as it was read, until this process has synced it
}

// openStateFiles locks a directory, and returns the newer valid copy of its state, or the zero state.
func openStateFiles(fsys log.FS, dir string) (_ *stateFiles, newest state, err error) {
	f := &stateFiles{}
	f.lock, err = fsys.Lock(filepath.Join(dir, ".lock"))
	if err != nil {
		return nil, newest, fmt.Errorf("another process or store may have it open: %w", err)
	}
	for i, name := range stateNames {
		path := filepath.Join(dir, name)
		f.files[i], err = fsys.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
		if err != nil {
			return nil, newest, errors.Join(err, f.close())
		}
		content, readErr := io.ReadAll(io.NewSectionReader(f.files[i], 0, maxStateSize))
		f.hasEmpty = f.hasEmpty || (readErr == nil && len(content) == 0)
		f.unreadable[i] = readErr != nil
		s, generation, err := parseState(content)
		if err != nil {
			f.invalid = path
		} else if generation > f.generation {
			newest = s
			f.generation, f.older, f.unsynced = generation, 1-i, content
		}
	}
	return f, newest, nil
}

func parseState(b []byte) (s state, generation uint64, err error) {
	if len(b) < stateHeaderSize || string(b[:4]) != stateMagic {
		return s, 0, errChecksum
	}
	header, rest := b[:stateHeaderSize], b[stateHeaderSize:]
	size := int64(binary.BigEndian.Uint32(header[12:]))
	if size > int64(len(rest)) || stateCRC(header, rest[:size]) != binary.BigEndian.Uint32(header[16:]) {
		return s, 0, errChecksum
	}
	err = json.Unmarshal(rest[:size], &s)
	return s, binary.BigEndian.Uint64(header[4:]), err
}

func encodeState(s state, generation uint64) ([]byte, error) {
	payload, err := json.Marshal(s)
	if err != nil {
		return nil, err
	}
	if stateHeaderSize+len(payload) > maxStateSize {
		return nil, fmt.Errorf("the state of the metadata log is too large: %d bytes", len(payload))
	}
	header := binary.BigEndian.AppendUint64([]byte(stateMagic), generation)
	header = binary.BigEndian.AppendUint32(header, uint32(len(payload)))
	header = binary.BigEndian.AppendUint32(header, stateCRC(header, payload))
	padding := -(stateHeaderSize + len(payload)) & (stateBlockSize - 1)
	return slices.Concat(header, payload, make([]byte, padding)), nil
}

func stateCRC(header, payload []byte) uint32 {
	return crc32.Update(crc32.Checksum(header[4:16], castagnoli), castagnoli, payload)
}

// syncNewer makes the copy that was read durable. The last process may have been killed before its sync, or that sync may
// have failed.
func (f *stateFiles) syncNewer() error {
	if f.unsynced == nil {
		return nil
	}
	content := f.unsynced
	f.unsynced = nil
	return writeAndSync(f.files[1-f.older], content)
}

// writeOlder replaces the older copy. That is enough if only Last has risen: the entries themselves are its second copy.
func (f *stateFiles) writeOlder(s state) error {
	content, err := encodeState(s, f.generation+1)
	if err != nil {
		return err
	}
	if err := f.syncNewer(); err != nil {
		return err
	}
	// Before the kernel changes a part of a page, it reads that page. So an unreadable copy can be replaced only by whole pages.
	if f.unreadable[f.older] {
		content = append(content, make([]byte, -len(content)&(pageSize-1))...)
		f.unreadable[f.older] = false
	}
	if err := writeAndSync(f.files[f.older], content); err != nil {
		return err
	}
	f.generation++
	f.older = 1 - f.older
	return nil
}

func (f *stateFiles) writeBoth(s state) error {
	if err := f.writeOlder(s); err != nil {
		return err
	}
	return f.writeOlder(s)
}

// keepInPlace makes sure that a write of a copy needs no free space; see [env.KeepInPlace].
func (f *stateFiles) keepInPlace(fsys log.FS, dir string) (err error) {
	for i, name := range stateNames {
		if f.files[i], err = env.KeepInPlace(fsys, f.files[i], filepath.Join(dir, name), pageSize); err != nil {
			return err
		}
	}
	return nil
}

func writeAndSync(file log.File, content []byte) error {
	if _, err := file.WriteAt(content, 0); err != nil {
		return err
	}
	return file.Sync()
}

func (f *stateFiles) close() error {
	var errs []error
	for _, file := range f.files {
		if file != nil {
			errs = append(errs, file.Close())
		}
	}
	errs = append(errs, f.lock.Close())
	return errors.Join(errs...)
}
