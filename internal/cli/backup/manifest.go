package backup

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/client/records"
)

const (
	// manifestName is the file that describes a backup. It is written last, so a backup without it is incomplete.
	manifestName = "backup.json"
	// manifestVersion is the version of the format. Version 1 had no schemas and no metadata of offsets, and version 2 had no inherited
	// settings and no lacks. The number 3 is sealedVersion: the encrypted form, which can hold a manifest of any version.
	manifestVersion = 4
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
	// File names the gzip file with one [savedRecord] on each line. It is empty if the records were not saved.
	File    string   `json:"file,omitempty"`
	SHA256  string   `json:"sha256,omitempty"`
	Records int64    `json:"records"`
	Largest int      `json:"largest,omitempty"` // not used, but version 1 has it, and an unknown field is an error
	Offsets []Offset `json:"offsets,omitempty"`
	Schemas []Schema `json:"schemas,omitempty"` // each comes after those that it refers to
}

func readManifest(dir *os.Root, ring keys.Ring) (*Manifest, error) {
	m := &Manifest{}
	content, err := dir.ReadFile(manifestName)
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
		decoder := json.NewDecoder(plain)
		for count := int64(0); ctx.Err() == nil; count++ {
			r, err := decodeRecord(decoder, t.Partitions)
			switch {
			case err == io.EOF && count == t.Records && hex.EncodeToString(sum.Sum(nil)) == t.SHA256: //nolint:errorlint // only a bare io.EOF is the end of the file
				return nil
			case err == io.EOF: //nolint:errorlint // only a bare io.EOF is the end of the file
				return damaged(errors.New(t.File + " has changed since it was written"))
			case err != nil:
				return damaged(fmt.Errorf("record %d of %s: %w", count+1, t.File, err))
			}
			if err := each(r); err != nil {
				return err
			}
		}
		return ctx.Err()
	}
}

// savedRecord is a line in the file of a topic.
type savedRecord struct {
	records.JSON
	Codec uint8 `json:"codec,omitempty"` // as in the attributes of its batch
}

func decodeRecord(decoder *json.Decoder, partitions int32) (*kgo.Record, error) {
	var line savedRecord
	if err := decoder.Decode(&line); err != nil {
		return nil, err
	}
	r, err := line.Record()
	if err != nil {
		return nil, err
	}
	if line.Offset == nil || r.Partition < 0 || r.Partition >= partitions {
		return nil, errors.New("it has no valid partition and offset")
	}
	r.Offset = *line.Offset
	r.Attrs = kgo.NewRecordAttrs(kgo.RecordAttrsOpts{Codec: kgo.CompressionCodecType(line.Codec)})
	return r, nil
}
