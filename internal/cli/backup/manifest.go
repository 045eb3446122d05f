package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/client/records"
)

const (
	// manifestName is the file that describes a backup. It is written last, so a backup without it is incomplete.
	manifestName = "backup.json"
	// manifestVersion is the version of the format. Version 1 had no schemas and no metadata of offsets, and version 2 had no inherited
	// settings and no lacks. The number 3 is sealedVersion: the encrypted form, which can hold a manifest of any version. Version 4 had no
	// share groups and no settings of groups.
	manifestVersion = 5
	// maxManifestBytes is enough for ten million offsets of groups.
	maxManifestBytes = 2<<30 - 1
	// maxLineBytes is enough for the largest record, if each of its bytes needs an escape.
	maxLineBytes = 2<<30 - 1
)

// Manifest is the content of a backup, except for the records. Its checksums detect damage. They detect forgery only if
// the backup is encrypted.
type Manifest struct {
	Version int       `json:"version"`
	Cluster string    `json:"cluster"`
	Time    time.Time `json:"time"`
	ClusterConfig
	Topics []Topic `json:"topics"`
	Lacks  []Lack  `json:"lacks,omitempty"` // empty if the backup is complete
	// OperatorKey is the id of the key that opens the backup. It is empty if the backup is not encrypted.
	OperatorKey string `json:"operatorKey,omitempty"`

	cipher *keys.Cipher // with the backup's own key, or nil
}

// Topic is a topic of a backup.
type Topic struct {
	Name       string            `json:"name"`
	Partitions int32             `json:"partitions"`
	Replicas   int16             `json:"replicas"`
	Settings   map[string]string `json:"settings"` // only those that are set for the topic itself
	// Inherited has the settings of retention that the topic has from its brokers. It is nil in versions 1 and 2.
	Inherited map[string]string `json:"inherited,omitempty"`
	// File names the gzip file with one [records.JSON] on each line. It is empty if the records were not saved.
	File    string   `json:"file,omitempty"`
	SHA256  string   `json:"sha256,omitempty"`
	Records int64    `json:"records"`
	Largest int      `json:"largest,omitempty"` // not used, but version 1 has it, and an unknown field is an error
	Offsets []Offset `json:"offsets,omitempty"`
	Schemas []Schema `json:"schemas,omitempty"` // each comes after those that it refers to
}

func readManifest(dir *os.Root, ring keys.Ring) (*Manifest, error) {
	m := &Manifest{}
	content, err := readManifestFile(dir)
	if err == nil {
		content, m.cipher, err = openManifest(dir.Name(), content, ring)
	}
	if _, hasAdvice := errors.AsType[*Error](err); hasAdvice {
		return nil, err
	}
	if err == nil {
		decoder := json.NewDecoder(bytes.NewReader(content))
		decoder.DisallowUnknownFields()
		err = decoder.Decode(m)
	}
	if err == nil {
		err = m.validate()
	}
	if err != nil {
		return nil, &Error{What: dir.Name() + " has no complete backup", Why: err.Error()}
	}
	return m, nil
}

func readManifestFile(dir *os.Root) ([]byte, error) {
	f, err := dir.Open(manifestName)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // read only
	content, err := textfile.ReadOpened(f, maxManifestBytes)
	if err != nil {
		return nil, err
	}
	return textfile.Decode(content, textfile.AsIs)
}

func (m *Manifest) validate() error {
	if m.Version < 1 || m.Version > manifestVersion {
		return fmt.Errorf("its version is %d, and this program reads 1 to %d", m.Version, manifestVersion)
	}
	seen := map[string]bool{}
	for _, t := range m.Topics {
		if seen[t.Name] || t.Partitions < 1 {
			return fmt.Errorf("the topic %s is in it twice, or has no partitions", t.Name)
		}
		seen[t.Name] = true
		for _, o := range t.Offsets {
			if o.Partition < 0 || o.Partition >= t.Partitions {
				return fmt.Errorf("the group %s has an offset in %s-%d, which does not exist", o.Group, t.Name, o.Partition)
			}
		}
	}
	return nil
}

// recordSource passes the records of a topic to a function, in order within a partition, with their offsets in the source
// cluster. It can be called several times.
type recordSource func(ctx context.Context, each func(*kgo.Record) error) error

// fileRecordSource returns the records in the file of a topic. It knows only after the last one whether the file is intact.
func fileRecordSource(dir *os.Root, t Topic, c *keys.Cipher) recordSource {
	damaged := func(err error) error {
		return &Error{What: "the backup of " + t.Name + " is damaged", Why: err.Error(), Advice: "Other topics can be restored by their names."}
	}
	return func(ctx context.Context, each func(*kgo.Record) error) error {
		f, err := dir.Open(t.File)
		if err != nil {
			return damaged(err)
		}
		defer f.Close() //nolint:errcheck // read only
		sum := sha256.New()
		plain, err := gzip.NewReader(newFileReader(io.TeeReader(f, sum), c, t.File))
		if err != nil {
			return damaged(err)
		}
		var count int64
		var eachErr error
		format := records.LineFormat{End: '\n', MaxBytes: func() int { return maxLineBytes }}
		err = records.ConvertLines(ctx, plain, format, t.newLineDecoder, func(lines decodedLines) error {
			for i := range lines.records {
				if eachErr = each(&lines.records[i]); eachErr != nil {
					return eachErr
				}
				count++
			}
			return lines.err
		})
		switch {
		case eachErr != nil || ctx.Err() != nil:
			return cmp.Or(eachErr, ctx.Err())
		case err != nil:
			return damaged(fmt.Errorf("record %d of %s: %w", count+1, t.File, err))
		case count != t.Records || hex.EncodeToString(sum.Sum(nil)) != t.SHA256:
			return damaged(errors.New(t.File + " has changed since it was written"))
		}
		return nil
	}
}

// decodedLines are the records of some lines, up to the first line with an error.
type decodedLines struct {
	records []kgo.Record
	err     error
}

// newLineDecoder returns a function with which one goroutine decodes lines of the topic's file.
func (t *Topic) newLineDecoder() func(records.Lines) decodedLines {
	parser := records.NewLineParser()
	return func(lines records.Lines) decodedLines {
		all, count := make([]kgo.Record, lines.Count), 0
		for _, line := range lines.All() {
			r := &all[count]
			j, err := parser.Parse(line, r)
			if err == nil && (j.Offset == nil || r.Partition < 0 || r.Partition >= t.Partitions) {
				err = errors.New("it has no valid partition and offset")
			}
			if err != nil {
				return decodedLines{all[:count], err}
			}
			r.Offset, r.Attrs = *j.Offset, kgo.NewRecordAttrs(kgo.RecordAttrsOpts{Codec: kgo.CompressionCodecType(j.Codec)})
			count++
		}
		return decodedLines{records: all}
	}
}
