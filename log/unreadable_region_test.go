package log

import (
	"errors"
	"path"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Batches that were written a moment ago are sent without a check. If the disk cannot deliver them, the client's next attempt has to find
// the damage, and must not get the same region again.
func TestUnreadableTrustedRegionBecomesDamage(t *testing.T) {
	for name, read := range map[string]func(*Region) error{
		"copied into the response": func(r *Region) error { _, err := r.AppendStored(nil); return err },
		"copied to the socket":     func(r *Region) error { _, err := r.ReadAt(make([]byte, r.Size()), 0); return err },
	} {
		t.Run(name, func(t *testing.T) {
			disk := crashfs.New(crashfs.PerDirectory)
			m, logs := openPartitions(t, disk, 1, nil)
			defer kill(m)
			l := logs[0]
			for range 3 {
				mustAppend(t, l, testBatch(t, 1, 100_000, 1))
			}
			noError(t, l.Flush(), disk.MakeUnreadable(path.Join(l.Dir(), segment.FileName(0, segment.LogSuffix)), 150_000, 512))
			data, err := l.ReadLocal(1, 1<<20, UpToLogEnd, true)
			noError(t, err)
			if err := read(&data.Region); !errors.Is(err, protocol.ErrKafkaStorageError) {
				t.Errorf("the read of the region returns %v, which a client does not retry", err)
			}
			data.Region.Release()
			if _, err := l.ReadLocal(1, 1<<20, UpToLogEnd, true); !errors.Is(err, ErrDamaged) {
				t.Fatalf("the next read returns %v", err)
			}
			wantHoles(t, l, 3, OffsetRange{From: 1, To: 2})
		})
	}
}
