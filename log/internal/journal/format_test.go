package journal

import (
	"encoding/hex"
	"reflect"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

var journalTestRecords = []Record{
	{Key: Key{protocol.UUID{1, 15: 2}, 3}, Offset: 4, Batches: []byte("batches"), sequence: 7},
	{Key: Key{protocol.UUID{5}, 6}, voids: true, Batches: []byte{}, sequence: 8},
}

// journalTestFile has blocks of 32 bytes, and a frame for each of the records.
func journalTestFile() []byte {
	const salt, blockSize = 0x1122334455667788, 32
	file := make([]byte, blockSize)
	putJournalHeader(file, salt)
	for i, r := range journalTestRecords {
		frame := append(AppendRecordHeader(make([]byte, journalFrameHeaderSize), r, int64(len(r.Batches))), r.Batches...)
		file = append(file, sealJournalFrame(frame, salt, uint64(7+i), blockSize)...)
	}
	return file
}

// A journal that this version has written must be read by every later one.
func TestJournalBytesArePinned(t *testing.T) {
	const pinned = "424e4a4f55523032112233445566778800000020f73812f70000000000000000" +
		"eb327f13000000270000000000000007000000070000000301000000000000000000000000000002000000000000000462617463686573000000000000000000" +
		"bf0d215e000000200000000000000008000000008000000605000000000000000000000000000000000000000000000000000000000000000000000000000000"
	if got := hex.EncodeToString(journalTestFile()); got != pinned {
		t.Errorf("the file is %s", got)
	}
	b, err := hex.DecodeString(pinned)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := parseJournal(b), (journalContent{first: 7, last: 8, records: journalTestRecords}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// Whatever is wrong with a file, a start reads only records that were written.
func TestDamagedJournalYieldsOnlyItsRecords(t *testing.T) {
	check := func(b []byte) {
		got := parseJournal(b).records
		if len(got) > 0 && !reflect.DeepEqual(got, journalTestRecords[:len(got)]) && !reflect.DeepEqual(got, journalTestRecords[1:]) {
			t.Errorf("%x has the records %+v", b, got)
		}
	}
	for i := range journalTestFile() {
		check(journalTestFile()[:i])
		for bit := range 8 {
			b := journalTestFile()
			b[i] ^= 1 << bit
			check(b)
		}
	}
}
