package log

import (
	"bufio"
	"bytes"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/logtest"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// TestGoldenStateFiles reads each small file of Apache's log directories and writes it
// again.
func TestGoldenStateFiles(t *testing.T) {
	read := make(map[string]int)
	for _, kind := range []string{"compact", "legacy", "producers"} {
		for name, fsys := range logtest.GoldenCases(t, "testdata", kind) {
			err := fs.WalkDir(fsys, ".", func(path string, d fs.DirEntry, err error) error {
				if err != nil || d.IsDir() {
					return err
				}
				b, err := fs.ReadFile(fsys, path)
				if err != nil {
					return err
				}
				var again []byte
				switch base := filepath.Base(path); {
				case base == checkpoint.LeaderEpochsName:
					entries, err := checkpoint.ParseEpochs(b)
					if err != nil {
						return err
					}
					again = checkpoint.AppendEpochs(nil, entries)
				case base == PartitionMetadataName:
					id, err := checkpoint.ParsePartitionMetadata(b)
					if err != nil {
						return err
					}
					again, _, _ = bytes.Cut(checkpoint.AppendPartitionMetadata(nil, id), []byte("\nbarnabas_checksum: "))
				case strings.HasSuffix(base, producer.SnapshotSuffix):
					entries, err := ParseProducerSnapshot(b)
					if err != nil {
						return err
					}
					again = producer.AppendSnapshot(nil, entries)
				case strings.HasSuffix(base, segment.TxnIndexSuffix):
					txns, err := ParseTxnIndex(b)
					if err != nil {
						return err
					}
					for _, txn := range txns {
						again = index.AppendAbortedTxn(again, txn)
					}
				default:
					return nil
				}
				read[filepath.Ext(path)]++
				if !bytes.Equal(b, again) {
					t.Errorf("%s: %s came back as %q, was %q", name, path, again, b)
				}
				return nil
			})
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
	for _, ext := range []string{"", ".metadata", ".snapshot", ".txnindex"} {
		if read[ext] == 0 {
			t.Errorf("no file with extension %q was read", ext)
		}
	}
}

// TestGoldenDirectoryFiles is the same for the files of a data directory.
func TestGoldenDirectoryFiles(t *testing.T) {
	for name, fsys := range logtest.GoldenCases(t, "testdata", "files") {
		for _, file := range []string{"recovery-point-offset-checkpoint", "cleaner-offset-checkpoint"} {
			b, err := fs.ReadFile(fsys, file)
			if err != nil {
				t.Fatal(err)
			}
			entries, err := checkpoint.ParseOffsets(b)
			if err != nil {
				t.Fatal(err)
			}
			if again := checkpoint.AppendOffsets(nil, entries); !bytes.Equal(b, again) {
				t.Errorf("%s: %s came back as %q, was %q", name, file, again, b)
			}
		}
		for _, tt := range []struct {
			file string
			want MetaProperties
		}{
			{"meta.properties.v0", MetaProperties{Version: 0, ClusterID: "z0Yy1Xx2Ww3Vv4Uu5Tt6Ss", NodeID: 7}},
			{"meta.properties.v0-directory",
				MetaProperties{Version: 0, ClusterID: "z0Yy1Xx2Ww3Vv4Uu5Tt6Ss", NodeID: 7, DirectoryID: mustUUID(t, "JTGg2i9kTU-RxKQ0x8E6Gw")}},
			{"meta.properties.v1", MetaProperties{Version: 1, ClusterID: "z0Yy1Xx2Ww3Vv4Uu5Tt6Ss", NodeID: 7}},
			{"meta.properties.v1-directory",
				MetaProperties{Version: 1, ClusterID: "z0Yy1Xx2Ww3Vv4Uu5Tt6Ss", NodeID: 7, DirectoryID: mustUUID(t, "JTGg2i9kTU-RxKQ0x8E6Gw")}},
			{"meta.properties.v1-odd", MetaProperties{Version: 1, ClusterID: " odd: cluster=id\\ #!é", NodeID: 7}},
		} {
			b, err := fs.ReadFile(fsys, tt.file)
			if err != nil {
				t.Fatal(err)
			}
			got, err := ParseMetaProperties(b)
			if err != nil || got != tt.want {
				t.Errorf("%s: %+v, %v; want %+v", tt.file, got, err, tt.want)
			}
			lines := bufio.NewScanner(bytes.NewReader(b))
			lines.Scan()
			lines.Scan()
			at, err := time.Parse("#Mon Jan 02 15:04:05 MST 2006", lines.Text())
			if err != nil {
				t.Fatal(err)
			}
			if again := AppendMetaProperties(nil, tt.want, at); !bytes.Equal(b, again) {
				t.Errorf("%s came back as %q, was %q", tt.file, again, b)
			}
		}
	}
}

func mustUUID(t *testing.T, s string) protocol.UUID {
	t.Helper()
	id, err := protocol.ParseUUID(s)
	if err != nil {
		t.Fatal(err)
	}
	return id
}
