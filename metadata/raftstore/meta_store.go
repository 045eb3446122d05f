package raftstore

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/hashicorp/raft-wal/types"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// metaStore keeps the state that raft-wal and Raft need in addition to the log: the list of segments, the term and the vote.
// It alternates between two small files, and writes a whole file with one fsync each time:
//
//	magic       4 bytes "BRMS"
//	generation  uint64, one higher with every write
//	size        uint32, bytes of the payload
//	crc         uint32, CRC-32C of generation, size and payload
//	payload     JSON
//
// If a crash interrupts a write, the other file still holds the previous state. raft-wal's default, a bolt database, is not
// used because it takes two fsyncs for each change and raft-wal's Close leaves it open.
type metaStore struct {
	noSync bool // see Options.NoSync

	mu         sync.Mutex
	files      [2]*os.File
	end        *os.File // see recordLastIndex
	generation uint64
	content    metaContent
	voteTerm   []byte // set by Raft but not written yet; see voteTermKey
}

type metaContent struct {
	State  types.PersistentState
	Stable map[string][]byte // by key; JSON has the values in base64
}

const (
	metaMagic      = "BRMS"
	metaHeaderSize = 20
	metaBlockSize  = 4096
	maxMetaBytes   = 16 << 20 // a larger payload is corrupt
)

var metaNames = [2]string{"meta.0", "meta.1"}

// Load implements types.MetaStore.
func (s *metaStore) Load(dir string) (types.PersistentState, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.content.Stable = map[string][]byte{}
	fresh := true
	for i, name := range metaNames {
		f, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR|os.O_CREATE, 0o644)
		if err != nil {
			return types.PersistentState{}, err
		}
		s.files[i] = f
		if i == 0 {
			if err := lockFile(f); err != nil {
				return types.PersistentState{}, fmt.Errorf("another process or store has it open: %w", err)
			}
		}
		info, err := f.Stat()
		if err != nil {
			return types.PersistentState{}, err
		}
		fresh = fresh && info.Size() == 0
		content, generation, err := readMeta(f)
		if err == nil && generation > s.generation {
			s.content, s.generation = content, generation
		}
	}
	var err error
	if s.end, err = os.OpenFile(filepath.Join(dir, endName), os.O_RDWR|os.O_CREATE, 0o644); err != nil {
		return types.PersistentState{}, err
	}
	if s.generation > 0 {
		err := s.repairAfterCrashLocked(dir)
		return s.content.State, err
	}
	if !fresh {
		// Neither file is readable. If there is no log, a crash interrupted the very first write, which is harmless.
		if segments, err := filepath.Glob(filepath.Join(dir, "*.wal")); err != nil || len(segments) > 0 {
			return types.PersistentState{}, fmt.Errorf("%w: neither %s nor %s can be read", types.ErrCorrupt, metaNames[0], metaNames[1])
		}
	}
	if s.noSync {
		return s.content.State, nil
	}
	return s.content.State, platform.SyncDir(dir)
}

// repairAfterCrashLocked repairs the state after a crash so that raft-wal can use the log, see finishSealingTail and indexSegments.
func (s *metaStore) repairAfterCrashLocked(dir string) error {
	state, indexed, err := indexSegments(dir, s.content.State)
	if err != nil {
		return err
	}
	state, changed, err := finishSealingTail(dir, state, s.recordedLastIndexLocked())
	if err != nil || (!changed && !indexed) {
		return err
	}
	return s.writeLocked(metaContent{State: state, Stable: s.content.Stable})
}

// endName is the name of the file that records the last index of the log, so that the index is known even after the process
// is killed. raft-wal treats damaged entries at the end of the log as incomplete writes and truncates them. The recorded
// index makes it possible to tell damage from an incomplete write. The file is written after each append and never synced,
// so a power cut may leave an older version.
//
//	index  uint64, of the last entry that was appended
//	crc    uint32, CRC-32C of the index and of Raft's term
//
// The file is valid only for the term in which it was written, because a later term may replace entries.
const endName = "end"

// recordLastIndex records, for the next start, that the log has an entry with this index.
func (s *metaStore) recordLastIndex(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.end != nil {
		// An error is harmless: it only weakens the check at the next start.
		_, _ = s.end.WriteAt(s.encodeLastIndexLocked(index), 0)
	}
}

// clearLastIndex clears the recorded last index. It is called before the log is shortened on purpose.
func (s *metaStore) clearLastIndex() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.end == nil {
		return os.ErrClosed
	}
	return errors.Join(s.end.Truncate(0), s.end.Sync())
}

func (s *metaStore) encodeLastIndexLocked(index uint64) []byte {
	b := binary.BigEndian.AppendUint64(nil, index)
	return binary.BigEndian.AppendUint32(b, crc32.Update(crc32.Checksum(b, castagnoli), castagnoli, s.content.Stable[string(currentTermKey)]))
}

// knownIndex returns an index that the log is known to have reached.
func (s *metaStore) knownIndex() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.recordedLastIndexLocked()
}

func (s *metaStore) recordedLastIndexLocked() uint64 {
	noted := uint64(0)
	if b := s.content.Stable[string(lastIndexKey)]; len(b) == 8 {
		noted = binary.BigEndian.Uint64(b)
	}
	b := make([]byte, 12)
	if _, err := s.end.ReadAt(b, 0); err != nil {
		return noted
	}
	if index := binary.BigEndian.Uint64(b); bytes.Equal(b, s.encodeLastIndexLocked(index)) {
		noted = max(noted, index)
	}
	return noted
}

func readMeta(f io.ReaderAt) (content metaContent, generation uint64, err error) {
	var head [metaHeaderSize]byte
	if _, err := f.ReadAt(head[:], 0); err != nil {
		return content, 0, err
	}
	size := binary.BigEndian.Uint32(head[12:])
	if string(head[:4]) != metaMagic || size > maxMetaBytes {
		return content, 0, types.ErrCorrupt
	}
	payload, err := io.ReadAll(io.NewSectionReader(f, metaHeaderSize, int64(size)))
	if err != nil || len(payload) != int(size) || metaCRC(&head, payload) != binary.BigEndian.Uint32(head[16:]) {
		return content, 0, types.ErrCorrupt
	}
	if err := json.Unmarshal(payload, &content); err != nil {
		return content, 0, err
	}
	if content.Stable == nil {
		content.Stable = map[string][]byte{}
	}
	return content, binary.BigEndian.Uint64(head[4:]), nil
}

func metaCRC(head *[metaHeaderSize]byte, payload []byte) uint32 {
	return crc32.Update(crc32.Checksum(head[4:16], castagnoli), castagnoli, payload)
}

// writeLocked writes content durably, and only then makes it the in-memory state of the store.
func (s *metaStore) writeLocked(content metaContent) error {
	payload, err := json.Marshal(content)
	if err != nil {
		return err
	}
	if len(payload) > maxMetaBytes {
		return fmt.Errorf("the state of the metadata log is too large: %d bytes", len(payload))
	}
	generation := s.generation + 1
	var head [metaHeaderSize]byte
	copy(head[:], metaMagic)
	binary.BigEndian.PutUint64(head[4:], generation)
	binary.BigEndian.PutUint32(head[12:], uint32(len(payload)))
	binary.BigEndian.PutUint32(head[16:], metaCRC(&head, payload))
	f := s.files[generation%2]
	if f == nil {
		return os.ErrClosed
	}
	// Pad to whole blocks, so that later writes go to blocks that already exist. The type disk explains why that matters.
	padding := -(metaHeaderSize + len(payload)) & (metaBlockSize - 1)
	if s.noSync {
		padding = 0
	}
	if _, err := f.WriteAt(slices.Concat(head[:], payload, make([]byte, padding)), 0); err != nil {
		return err
	}
	if !s.noSync {
		if err := platform.SyncData(f); err != nil {
			return err
		}
	}
	s.content, s.generation = content, generation
	return nil
}

// CommitState implements types.MetaStore.
func (s *metaStore) CommitState(state types.PersistentState) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.writeLocked(metaContent{State: state, Stable: s.content.Stable})
}

// GetStable implements types.MetaStore.
func (s *metaStore) GetStable(key []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if string(key) == string(voteTermKey) && s.voteTerm != nil {
		return s.voteTerm, nil
	}
	return s.content.Stable[string(key)], nil
}

// SetStable implements types.MetaStore. A value that is stored already is not written again, because Raft sets the term
// at each start.
func (s *metaStore) SetStable(key, value []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if string(key) == string(voteTermKey) && value != nil {
		s.voteTerm = bytes.Clone(value)
		return nil
	}
	withTerm := s.voteTerm != nil && string(key) == string(voteCandidateKey)
	if had, ok := s.content.Stable[string(key)]; !withTerm && ok == (value != nil) && bytes.Equal(had, value) {
		return nil
	}
	stable := maps.Clone(s.content.Stable)
	if value == nil {
		delete(stable, string(key))
	} else {
		stable[string(key)] = append([]byte{}, value...)
	}
	if withTerm {
		stable[string(voteTermKey)] = s.voteTerm
	}
	if err := s.writeLocked(metaContent{State: s.content.State, Stable: stable}); err != nil {
		return err
	}
	if withTerm {
		s.voteTerm = nil
	}
	return nil
}

// Raft sets both keys before it votes, the term first. SetStable holds the term back and writes it together with the
// candidate. So a vote takes one write, and a crash cannot leave the new term paired with the candidate of an earlier term.
var (
	voteTermKey      = []byte("LastVoteTerm")
	voteCandidateKey = []byte("LastVoteCand")
)

// Close implements io.Closer.
func (s *metaStore) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs []error
	for i, f := range s.files {
		if f != nil {
			errs = append(errs, f.Close())
			s.files[i] = nil
		}
	}
	if s.end != nil {
		errs = append(errs, s.end.Close())
		s.end = nil
	}
	return errors.Join(errs...)
}
