// Package logtest has what the tests of package log and of the packages below it share. Only tests import it.
package logtest

import (
	"archive/zip"
	"encoding/binary"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

// GoldenCases returns the file systems with golden files of a kind: the committed ones
// and, if BARNABAS_GOLDEN names a directory of freshly made ones, those.
// testdata is the path of log/testdata, where apache/README.md describes how they are made.
func GoldenCases(t *testing.T, testdata, kind string) map[string]fs.FS {
	t.Helper()
	cases := make(map[string]fs.FS)
	archives, err := filepath.Glob(filepath.Join(testdata, "apache", kind+"*.zip"))
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range archives {
		z, err := zip.OpenReader(a)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = z.Close() })
		cases[filepath.Base(a)] = z
	}
	if dir := os.Getenv("BARNABAS_GOLDEN"); dir != "" {
		fresh, _ := filepath.Glob(filepath.Join(dir, kind+"*"))
		for _, d := range fresh {
			cases[filepath.Base(d)] = os.DirFS(d)
		}
	}
	if len(cases) == 0 {
		t.Fatalf("no golden files of kind %s", kind)
	}
	return cases
}

// Bits of the attributes of a batch.
const (
	AttributeTransactional = 0x10
	attributeControl       = 0x20
)

// MarkerBatch is a control batch that ends a transaction.
func MarkerBatch(offset, producerID int64, producerEpoch int16, coordinatorEpoch int32, commit bool, timestamp int64) []byte {
	control := byte(protocol.ControlAbort)
	if commit {
		control = byte(protocol.ControlCommit)
	}
	record := []byte{0, 0, 0, 8, 0, 0, 0, control, 12, 0, 0,
		byte(coordinatorEpoch >> 24), byte(coordinatorEpoch >> 16), byte(coordinatorEpoch >> 8), byte(coordinatorEpoch), 0}
	record = append([]byte{byte(len(record) * 2)}, record...)
	h := protocol.RecordBatch{
		BaseOffset: offset, Magic: 2, ProducerID: producerID, ProducerEpoch: producerEpoch, BaseSequence: -1, RecordCount: 1,
		Attributes: attributeControl | AttributeTransactional, BaseTimestamp: timestamp, MaxTimestamp: timestamp,
		Length: int32(protocol.BatchOverhead - protocol.BatchLogOverhead + len(record)),
	}
	b := append(h.AppendHeader(nil), record...)
	binary.BigEndian.PutUint32(b[17:], protocol.BatchCRC(b))
	return b
}
