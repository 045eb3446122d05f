package log

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/protocol"
)

func encryptedConfig() *Config {
	return configWith(func(c *Config) { c.Cipher, c.SealedOnly = keys.NewCipher("records", keys.New()), true })
}

// consume reads as a consumer does, one batch at a time, until the end or an error.
func consume(l *Log) (batches []byte, err error) {
	for offset := int64(0); offset < l.LogEndOffset(); {
		data, err := l.ReadLocal(offset, 1, UpToLogEnd, true)
		if err != nil || data.Region.Size() == 0 {
			return batches, err
		}
		batches, err = data.Region.AppendOpened(batches)
		data.Region.Release()
		if err != nil {
			return batches, err
		}
		offset = data.NextOffset
	}
	return batches, nil
}

func storedSegments(t *testing.T, l *Log) (all []byte) {
	paths, _ := filepath.Glob(filepath.Join(l.Dir(), "*.log"))
	for _, path := range paths {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, b...)
	}
	return all
}

// appendSample appends five batches. Two of them share a write, and one is an abort marker.
func appendSample(t *testing.T, l *Log) {
	mustAppend(t, l, testBatch(t, 2, 8, 1000))
	group := []GroupAppend{{Records: testBatch(t, 3, 8, 2000)}, {Records: testBatch(t, 1, 8, 3000)}}
	l.AppendGroup(group)
	marker, err := protocol.AppendBatch(nil, protocol.BatchOptions{Control: true, Transactional: true, Producer: &protocol.Producer{ID: 7, BaseSequence: -1}},
		protocol.Record{Timestamp: 4000, Key: make([]byte, 4), Value: make([]byte, 6)})
	if err == nil {
		_, err = l.Append(marker, AppendOptions{Origin: OriginCoordinator})
	}
	if err := errors.Join(err, group[0].Err, group[1].Err); err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, testBatch(t, 2, 8, 5000))
}

func TestEncryptedLogServesWhatAPlainOneStores(t *testing.T) {
	dir, cfg := t.TempDir(), encryptedConfig()
	m := testManager(t, dir, nil)
	plain, l := testLog(t, testManager(t, t.TempDir(), nil), DefaultConfig()), testLog(t, m, cfg)
	appendSample(t, plain)
	appendSample(t, l)
	want := storedSegments(t, plain)
	if stored := storedSegments(t, l); bytes.Contains(stored, []byte("vvvv")) || len(stored) != len(want)+5*protocol.SealOverhead {
		t.Fatalf("stored: %q", stored)
	}
	kill(m)
	l = testManager(t, dir, nil).Get(testPartition) // recovery has no key
	l.SetConfig(cfg)

	if got, err := consume(l); err != nil || !bytes.Equal(got, want) {
		t.Errorf("Read: %q, %v", got, err)
	}
	var loaded []byte
	err := l.EachBatch(0, func(b []byte) error { loaded = append(loaded, b...); return nil })
	if err != nil || !bytes.Equal(loaded, want) {
		t.Errorf("EachBatch: %q, %v", loaded, err)
	}
	if found, err := offsetForTimestamp(l, 2001, UpToLogEnd); err != nil || found.Offset != 3 {
		t.Errorf("by time: %+v, %v", found, err)
	}
}

// Each bit is changed once as a disk would change it, and once by an attacker who corrects the checksum.
func TestChangedBitOfEncryptedLogIsNeverServed(t *testing.T) {
	fsys := newFaultyFS()
	l := testLog(t, testManager(t, "/d", func(o *ManagerOptions) { o.FS = fsys }), encryptedConfig())
	appendSample(t, l)
	want, _ := consume(l)
	path := filepath.Join(l.Dir(), "00000000000000000000.log")
	stored := contentOf(t, fsys, path)
	file, err := fsys.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for start, size := 0, 0; start < len(stored); start += size {
		size = mustSize(t, stored[start:])
		for i := range 16 * size {
			changed := slices.Clone(stored)
			batch := changed[start : start+size]
			batch[i/16] ^= 1 << (i % 8)
			if i&8 != 0 {
				binary.BigEndian.PutUint32(batch[17:], protocol.BatchCRC(batch))
			}
			if bytes.Equal(changed, stored) {
				continue
			}
			file.WriteAt(changed, 0)
			got, err := consume(l)
			isRejected := errors.Is(err, ErrDamaged) || errors.Is(err, protocol.ErrCorruptMessage) // the latter for an unknown key
			noError(t, filesOf(l).ClearDamage(0, l.LogEndOffset()))
			if !isRejected || !strings.Contains(err.Error(), path) || !bytes.HasPrefix(want, got) {
				t.Fatalf("byte %d of the batch at %d, bit %d: %d bytes were served, then %v", i/16, start, i%8, len(got), err)
			}
		}
	}
}

func TestEncryptedLogRejectsForeignBatches(t *testing.T) {
	cfg := encryptedConfig()
	batch := testBatch(t, 1, 8, 1000)
	for name, foreign := range map[string][]byte{
		"in clear":             batch,
		"of another partition": protocol.AppendSealed(nil, batch, testPartition.Partition+1, cfg.Cipher),
		"of another topic":     protocol.AppendSealed(nil, batch, testPartition.Partition, encryptedConfig().Cipher),
	} {
		if got, err := cfg.AppendOpened(nil, foreign, testPartition.Partition); err == nil || len(got) > 0 {
			t.Errorf("a batch %s is served", name)
		}
	}
	l := testLog(t, testManager(t, t.TempDir(), nil), cfg)
	for _, version := range []int16{2, 3, 9} {
		if _, err := appendAsLeader(l, protocol.AppendSealed(nil, batch, testPartition.Partition, cfg.Cipher), AppendOptions{RequestVersion: version}); err == nil {
			t.Errorf("Produce v%d can write a sealed batch", version)
		}
	}
}

func TestFollowerWaitsForTheKey(t *testing.T) {
	cfg := encryptedConfig()
	leader, follower := testLog(t, testManager(t, t.TempDir(), nil), cfg), testLog(t, testManager(t, t.TempDir(), nil), DefaultConfig())
	appendSample(t, leader)
	follower.BecomeFollower(0)
	stored := storedSegments(t, leader)
	for _, stale := range []*Config{DefaultConfig(), encryptedConfig()} {
		follower.SetConfig(stale)
		if _, err := follower.AppendAsFollower(stored, 0); err == nil || follower.LogEndOffset() != 0 {
			t.Fatal("the follower has taken batches that it cannot open")
		}
	}
	follower.SetConfig(cfg)
	if _, err := follower.AppendAsFollower(stored, 0); err != nil || !bytes.Equal(storedSegments(t, follower), stored) {
		t.Fatalf("the replicas differ: %v", err)
	}
}

func TestCompactionSealsOlderRecordsToo(t *testing.T) {
	var results [2][]byte
	for i, cipher := range []*keys.Cipher{nil, encryptedConfig().Cipher} {
		m := testManager(t, t.TempDir(), func(o *ManagerOptions) { o.Cleaner = &CleanerOptions{DedupeBufferSize: 1 << 20} })
		cfg := configWith(func(c *Config) { c.Compact, c.Delete = true, false })
		l := testLog(t, m, cfg)
		mustAppend(t, l, testBatch(t, 5, 8, 1000))
		cfg = new(*cfg)
		cfg.Cipher = cipher
		l.SetConfig(cfg)
		mustAppend(t, l, testBatch(t, 3, 8, 2000))
		mustAppend(t, l, testBatch(t, 1, 8, 3000))
		err := m.RunCompaction(t.Context())
		if err == nil {
			results[i], err = consume(l)
		}
		if err != nil || bytes.Contains(storedSegments(t, l), []byte("vvvv")) != (cipher == nil) {
			t.Fatalf("%q, %v", storedSegments(t, l), err)
		}
	}
	if !bytes.Equal(results[0], results[1]) || bytes.Count(results[1], []byte("vvvvvvvv")) != 5 {
		t.Errorf("plain and encrypted: %q", results)
	}
}

func TestSealAndOpenAllocateNothing(t *testing.T) {
	cfg, batch, buf := encryptedConfig(), testBatch(t, 10, 100, 1000), make([]byte, 0, 4096)
	if n := testing.AllocsPerRun(100, func() {
		if _, err := cfg.AppendOpened(buf, protocol.AppendSealed(buf, batch, 0, cfg.Cipher), 0); err != nil {
			t.Fatal(err)
		}
	}); n > 0 && !raceEnabled {
		t.Errorf("%v allocations", n)
	}
}

// The log has a batch in clear, from before the topic was encrypted, and five sealed ones.
func TestClientReadOfEncryptedLogHasTheBatchesOfAPlainOne(t *testing.T) {
	plain, l := testLog(t, testManager(t, t.TempDir(), nil), DefaultConfig()), testLog(t, testManager(t, t.TempDir(), nil), DefaultConfig())
	mustAppend(t, plain, testBatch(t, 1, 8, 500))
	mustAppend(t, l, testBatch(t, 1, 8, 500))
	cfg := encryptedConfig()
	cfg.SealedOnly = false
	l.SetConfig(cfg)
	appendSample(t, plain)
	appendSample(t, l)
	read := func(l *Log, offset int64, maxBytes int, minOneBatch bool) (batches []byte, next int64) {
		data, err := l.ReadForClient(offset, maxBytes, UpToLogEnd, minOneBatch, "")
		if err == nil && !data.FirstBatchTooBig {
			batches, err = data.Region.AppendOpened(nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		data.Region.Release()
		return batches, data.NextOffset
	}
	for offset := range l.LogEndOffset() {
		for maxBytes := 1; maxBytes <= int(l.Size()); maxBytes++ {
			for _, minOneBatch := range []bool{false, true} {
				want, wantNext := read(plain, offset, maxBytes, minOneBatch)
				if got, next := read(l, offset, maxBytes, minOneBatch); !bytes.Equal(got, want) || next != wantNext {
					t.Fatalf("%d bytes from offset %d: got %d up to offset %d, want %d up to %d", maxBytes, offset, len(got), next, len(want), wantNext)
				}
			}
		}
	}
}
