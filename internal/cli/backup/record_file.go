package backup

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"hash"
	"io"
	"os"
	"path/filepath"

	"github.com/klauspost/compress/gzip"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/client/records"
)

// recordFile is the file of a topic while it is written.
type recordFile struct {
	topic  *Topic // gets the number of records and the checksum
	ranges []records.Range
	ids    schemaIDs

	file       *os.File
	sum        hash.Hash
	buffer     *bufio.Writer
	compressed *gzip.Writer
	encoder    *json.Encoder
}

// saveRecords writes the committed records of some topics to their files in dir, and syncs them. It returns the offsets that it
// could not read. After an error, none of the files is left.
func (c *Cluster) saveRecords(ctx context.Context, dir string, cipher *keys.Cipher, files ...*recordFile) (gaps []records.Gap, err error) {
	byTopic := map[string]*recordFile{}
	defer func() {
		for _, f := range byTopic {
			err = errors.Join(err, f.file.Close())
		}
		if err == nil {
			return
		}
		for _, f := range byTopic {
			_ = os.Remove(f.file.Name())
		}
	}()
	var ranges []records.Range
	for _, f := range files {
		if err := f.create(dir, cipher); err != nil {
			return nil, err
		}
		byTopic[f.topic.Name], ranges = f, append(ranges, f.ranges...)
	}
	gaps, err = c.readAvailable(ctx, ranges, records.ReadOptions{Committed: true}, func(r *kgo.Record) error {
		f := byTopic[r.Topic]
		c.noteProgress("saved", r.Topic, f.topic.Records+1)
		return f.add(r)
	})
	for i := 0; err == nil && i < len(files); i++ {
		err = files[i].finish()
	}
	return gaps, err
}

func (f *recordFile) create(dir string, cipher *keys.Cipher) (err error) {
	if f.file, err = createPrivate(filepath.Join(dir, f.topic.File)); err != nil {
		return err
	}
	f.sum = sha256.New()
	f.buffer = newFileWriter(io.MultiWriter(f.file, f.sum), cipher, f.topic.File)
	f.compressed, _ = gzip.NewWriterLevel(f.buffer, gzip.BestSpeed) // cannot fail: the level is valid
	f.encoder = json.NewEncoder(f.compressed)
	return nil
}

func (f *recordFile) add(r *kgo.Record) error {
	f.topic.Records++
	f.ids.add(r)
	line := records.NewJSON(r)
	line.Codec = r.Attrs.CompressionType()
	return f.encoder.Encode(line)
}

func (f *recordFile) finish() error {
	if err := f.compressed.Close(); err != nil {
		return err
	}
	if err := f.buffer.Flush(); err != nil {
		return err
	}
	f.topic.SHA256 = hex.EncodeToString(f.sum.Sum(nil))
	return f.file.Sync()
}

// createPrivate creates a new file that only its owner can read.
func createPrivate(name string) (*os.File, error) {
	return os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
}
