package index

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/fuzzcost"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

func TestTransactionIndex(t *testing.T) {
	path := filepath.Join(t.TempDir(), "00000000000000000000.txnindex")
	x := OpenTxn(vfs.OS{}, path)
	if all, err := x.All(); err != nil || len(all) != 0 {
		t.Fatalf("without a file: %v, %v", all, err)
	}
	if err := errors.Join(x.TruncateTo(0), x.Reset(), x.SanityCheck(0)); err != nil {
		t.Fatalf("without a file: %v", err)
	}
	if _, err := os.Stat(path); err == nil {
		t.Fatal("a file was made for nothing")
	}
	var txns []AbortedTxn
	for i := range int64(200) { // more than one buffer
		txns = append(txns, AbortedTxn{ProducerID: i, FirstOffset: 10 * i, LastOffset: 10*i + 15, LastStableOffset: 10*i + 10})
		if err := x.Append(txns[i]); err != nil {
			t.Fatal(err)
		}
	}
	if err := x.Append(txns[0]); err == nil {
		t.Error("a marker below the last one was taken")
	}
	again := OpenTxn(vfs.OS{}, path)
	if all, err := again.All(); err != nil || !slices.Equal(all, txns) {
		t.Fatalf("read %v, %v", all, err)
	}
	if err := again.Append(txns[3]); err == nil {
		t.Error("a marker below the last one was taken after reopening")
	}
	for _, tt := range []struct {
		from, to int64
		want     []AbortedTxn
		done     bool
	}{
		{0, 1, txns[:1], true},
		{16, 31, txns[1:4], true},
		{15, 30, txns[:3], true},
		{1990, 3000, txns[198:], false},
		{3000, 4000, nil, false},
	} {
		got, done, err := x.CollectAbortedTxns(nil, tt.from, tt.to)
		if err != nil || done != tt.done || !slices.Equal(got, tt.want) {
			t.Errorf("%d to %d: %v, %v, %v", tt.from, tt.to, got, done, err)
		}
	}
	if err := x.SanityCheck(15); err != nil {
		t.Error(err)
	}
	if err := x.SanityCheck(16); !errors.Is(err, ErrCorruptTxnIndex) {
		t.Errorf("transaction before the segment: %v", err)
	}
	if err := x.TruncateTo(55); err != nil {
		t.Fatal(err)
	}
	if err := x.Append(txns[4]); err != nil {
		t.Error(err)
	}
	if all, err := x.All(); err != nil || !slices.Equal(all, txns[:5]) {
		t.Errorf("truncated and appended: %v, %v", all, err)
	}
	// A cut-off entry is overwritten by the next one.
	b, _ := os.ReadFile(path)
	os.WriteFile(path, b[:len(b)-1], 0o644)
	x = OpenTxn(vfs.OS{}, path)
	if err := x.Append(txns[7]); err != nil {
		t.Fatal(err)
	}
	if all, err := x.All(); err != nil || !slices.Equal(all, append(txns[:4:4], txns[7])) {
		t.Errorf("after a cut: %v, %v", all, err)
	}
	os.WriteFile(path, append([]byte{0, 1}, make([]byte, 32)...), 0o644)
	if _, err := x.All(); !errors.Is(err, ErrCorruptTxnIndex) {
		t.Errorf("version 1: %v", err)
	}
}

func FuzzTxnIndex(f *testing.F) {
	f.Add(AppendAbortedTxn(nil, AbortedTxn{ProducerID: 1, FirstOffset: 2, LastOffset: 3, LastStableOffset: 4}))
	f.Fuzz(func(t *testing.T, b []byte) {
		defer fuzzcost.Bound(t, len(b), 64)()
		txns, err := ParseTxns(b)
		if err != nil {
			return
		}
		var again []byte
		for _, txn := range txns {
			again = AppendAbortedTxn(again, txn)
		}
		reread, err := ParseTxns(again)
		if err != nil || !slices.Equal(txns, reread) {
			t.Fatalf("%v came back as %v, %v", txns, reread, err)
		}
	})
}
