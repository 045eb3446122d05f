package integration

import (
	"bytes"
	"io/fs"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// countingFS counts the bytes that are read from segments into this process.
type countingFS struct {
	log.FS
	read atomic.Int64
}

func (c *countingFS) OpenFile(name string, flag int, perm fs.FileMode) (log.File, error) {
	f, err := c.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return &countingFile{f, c}, nil
}

type countingFile struct {
	log.File
	fs *countingFS
}

func (f *countingFile) ReadAt(p []byte, at int64) (int, error) {
	n, err := f.File.ReadAt(p, at)
	f.fs.read.Add(int64(n))
	return n, err
}

// noSendfileFS gives sendfile a descriptor that it rejects with EINVAL, as it does the files of some file systems.
type noSendfileFS struct {
	log.FS
	dir *os.File
}

type noSendfileFile struct {
	log.File
	dir *os.File
}

func (n noSendfileFS) OpenFile(name string, flag int, perm fs.FileMode) (log.File, error) {
	f, err := n.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.Contains(name, "big-0") {
		return f, err
	}
	return noSendfileFile{f, n.dir}, nil
}

func (f noSendfileFile) OS() *os.File { return f.dir }

func TestRecordsAreCopiedIfSendfileFails(t *testing.T) {
	dir, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dir.Close() })
	b := fixture.StartOn(t, noSendfileFS{log.OS{}, dir})
	w := fixture.DialAddress(t, b.Addresses()["PLAINTEXT"])
	fixture.AutoCreateTopic(w, "big")
	batch := fixture.RecordsOf(t, 20_000)
	w.Call(fixture.ProduceOf("big", 1, batch))
	records := w.Call(fixture.FetchOf("big", 0, 1<<20)).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches
	if len(records) != len(batch) || !bytes.Equal(records[17:], batch[17:]) {
		t.Errorf("%d of %d bytes came back, or other ones", len(records), len(batch))
	}
	if sent := b.Sockets.Metrics.SendfileBytes.Load(); sent > 0 {
		t.Errorf("%d bytes went by sendfile", sent)
	}
}

// On a plaintext listener, the kernel copies fetched records from the file to the socket. This process reads almost
// nothing of the segments.
func TestFetchedRecordsDoNotEnterTheProcess(t *testing.T) {
	fsys := &countingFS{FS: log.OS{}}
	b := fixture.StartOn(t, fsys)
	w := fixture.DialAddress(t, b.Addresses()["PLAINTEXT"])
	fixture.AutoCreateTopic(w, "big")
	batch := fixture.RecordsOf(t, 20_000)
	const batches = 20
	for range batches {
		w.Call(fixture.ProduceOf("big", 1, batch))
	}
	before := fsys.read.Load()
	want := int64(len(batch)) * batches
	got := int64(0)
	for offset := int64(0); got < want; offset += 20_000 * (batches / 2) {
		resp := w.Call(fixture.FetchOf("big", offset, int32(want/2))).(*kmsg.FetchResponse)
		records := resp.Topics[0].Partitions[0].RecordBatches
		for i := 0; i+len(batch) <= len(records); i += len(batch) {
			// From the CRC on, a batch is as it was sent.
			if !bytes.Equal(records[i+17:i+len(batch)], batch[17:]) {
				t.Fatal("other records came back")
			}
		}
		if len(records) == 0 {
			t.Fatal("nothing came back")
		}
		got += int64(len(records))
	}
	if read := fsys.read.Load() - before; read > want/100 {
		t.Errorf("of %d bytes fetched, %d were read into the process", got, read)
	}
	if sent := b.Sockets.Metrics.SendfileBytes.Load(); sent < got {
		t.Errorf("of %d bytes fetched, %d went by sendfile", got, sent)
	}
}
