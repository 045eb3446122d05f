package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/metadata"
)

// SaveOptions are the options of [Save].
type SaveOptions struct {
	Topics    []string  // names or patterns of the topics whose records, schemas and group offsets are saved
	NoSchemas bool      // do not ask the registry
	Keys      keys.Ring // the first one encrypts the backup; nil for a backup in clear
}

// saver is one call of Save.
type saver struct {
	source   *Cluster
	dir      string
	options  SaveOptions
	offsets  offsetReader
	warnings []string
	lacks    []Lack
	outage   error // why no further topic is tried
}

// Save writes a backup to a directory that is new or empty, and syncs it. The backup has all topics with their settings, and
// the [ClusterConfig]. What cannot be read of a topic or a group is no error: the rest is saved, and [Manifest.Lacks] names it.
func Save(ctx context.Context, source *Cluster, dir string, options SaveOptions) (_ *Manifest, warnings []string, err error) {
	if files, _ := os.ReadDir(dir); len(files) > 0 {
		return nil, nil, &Error{What: "cannot write a backup to " + dir, Why: "it is not empty"}
	}
	s := &saver{source: source, dir: dir, options: options}
	m, chosen, err := s.manifestWithoutRecords(ctx)
	if err != nil {
		return nil, nil, err
	}
	suffix := ".json.gz"
	if options.Keys != nil {
		m.OperatorKey, m.cipher, suffix = options.Keys[0].String(), keys.NewCipher(backupPurpose, keys.New()), ".json.gz.encrypted"
	}
	for _, t := range m.Topics {
		if m.cipher == nil && t.isEncrypted() && slices.Contains(chosen, t.Name) {
			return nil, nil, &Error{What: "cannot save " + t.Name + " in clear", Why: "the topic is encrypted", Advice: "Name a key for the backup with --key-file."}
		}
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, nil, err
	}
	// The registry's topic is saved last, so that it has the schemas of all saved records.
	if i := slices.Index(chosen, metadata.SchemasTopic); i >= 0 {
		chosen = append(slices.Delete(chosen, i, i+1), metadata.SchemasTopic)
	}
	for _, name := range chosen {
		i := slices.IndexFunc(m.Topics, func(t Topic) bool { return t.Name == name })
		// The number keeps names apart that differ only in case, for file systems that ignore case.
		m.Topics[i].File = fmt.Sprintf("%d-%.100s%s", i, name, suffix)
		err := s.saveTopic(ctx, &m.Topics[i], m.cipher)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return nil, nil, err
		}
	}
	m.Lacks = append(s.lacks, s.offsets.lacks...)
	err = writeSynced(filepath.Join(dir, manifestName), func(w io.Writer) error {
		content, err := json.MarshalIndent(m, "", " ")
		if err == nil && m.cipher != nil {
			content, err = sealManifest(content, options.Keys[0], m.cipher)
		}
		if err == nil {
			_, err = w.Write(append(content, '\n'))
		}
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	return m, s.warnings, errors.Join(platform.SyncDir(dir), platform.SyncDir(filepath.Dir(filepath.Clean(dir))))
}

// manifestWithoutRecords returns the manifest without anything about records, and the names of the topics whose records are wanted.
func (s *saver) manifestWithoutRecords(ctx context.Context) (m *Manifest, chosen []string, err error) {
	all, err := s.source.metadata(ctx)
	if err != nil {
		return nil, nil, err
	}
	names := nonInternalTopics(all.Topics)
	if chosen, err = chooseTopics(names, s.options.Topics); err != nil {
		return nil, nil, err
	}
	m = &Manifest{Version: manifestVersion, Cluster: all.Cluster, Time: time.Now().UTC().Truncate(time.Second)}
	described, err := s.source.describeTopics(ctx, all.Topics, names)
	if err != nil {
		return nil, nil, err
	}
	m.Topics = described.topics
	// Without its settings a topic may be encrypted, so its records are left out too.
	for _, name := range slices.Sorted(maps.Keys(described.failed)) {
		s.lacks = append(s.lacks, newLack(name, "the topic "+name, described.failed[name]))
	}
	chosen = slices.DeleteFunc(chosen, func(name string) bool { return described.failed[name] != nil })
	warnings, err := m.ClusterConfig.read(ctx, s.source)
	if err != nil {
		return nil, nil, err
	}
	s.warnings = append(described.warnings, warnings...)
	patterns := s.options.Topics
	if len(patterns) == 0 { // the user has asked only for the definitions, and so for all of them
		patterns = []string{"*"}
	}
	hidden, err := s.source.hiddenTopics(ctx, patterns)
	s.lacks = append(s.lacks, hidden...)
	return m, chosen, err
}

// saveTopic writes the file of a topic, and fills in what the manifest says about its records. What the cluster does not deliver
// becomes a lack. The error is that of the file, or of ctx.
func (s *saver) saveTopic(ctx context.Context, t *Topic, c *keys.Cipher) error {
	ranges, gaps, err := s.prepareTopic(ctx, t)
	if err != nil {
		t.File, t.Offsets = "", nil
		s.lacks = append(s.lacks, newLack(t.Name, "the records of "+t.Name, err))
		return nil
	}
	t.Partitions = max(t.Partitions, int32(len(ranges)))
	var ids schemaIDs
	unread, err := s.saveRecords(ctx, t, c, ranges, &ids)
	s.lacks = append(s.lacks, lacksOfGaps(append(unread, gaps...))...)
	if err != nil || s.options.NoSchemas {
		return err
	}
	if t.Schemas, err = s.source.exportSchemas(ctx, t.Name, ids.sorted()); err != nil {
		s.lacks = append(s.lacks, newLack(t.Name, "the schemas of "+t.Name, err))
	} else if lacking := idsWithoutSchema(ids.sorted(), t.Schemas); len(lacking) > 0 {
		s.warnings = append(s.warnings, lackingSchemaWarning(t.Name, lacking[0]))
	}
	return nil
}

// prepareTopic reads the offsets of groups into t, and then finds the ranges to save.
func (s *saver) prepareTopic(ctx context.Context, t *Topic) (ranges []records.Range, gaps []records.Gap, err error) {
	if s.outage != nil {
		return nil, nil, s.outage
	}
	if t.Offsets, err = s.offsets.read(ctx, s.source, t.Name); err != nil {
		s.lacks = append(s.lacks, newLack(t.Name, "the offsets of groups in "+t.Name, err))
	}
	if ranges, gaps, err = s.source.committedRanges(ctx, t.Name, time.Time{}, s.source.Timeout); err != nil {
		// If the whole cluster is gone, each further topic would wait for its own timeouts before the saved ones became usable.
		_, s.outage = s.source.metadata(ctx)
	}
	return ranges, gaps, err
}

// saveRecords writes the committed records of ranges to the file of a topic, and notes their number, checksum and schemas. It returns
// the offsets that it could not read.
func (s *saver) saveRecords(ctx context.Context, t *Topic, c *keys.Cipher, ranges []records.Range, ids *schemaIDs) (gaps []records.Gap, _ error) {
	sum := sha256.New()
	err := writeSynced(filepath.Join(s.dir, t.File), func(w io.Writer) (err error) {
		file := newFileWriter(io.MultiWriter(w, sum), c, t.File)
		compressed, _ := gzip.NewWriterLevel(file, gzip.BestSpeed) // cannot fail: the level is valid
		encoder := json.NewEncoder(compressed)
		gaps, err = s.source.readAvailable(ctx, ranges, records.ReadOptions{Committed: true}, func(r *kgo.Record) error {
			t.Records++
			ids.add(r)
			s.source.noteProgress("saved", t.Name, t.Records)
			line := records.NewJSON(r)
			line.Codec = r.Attrs.CompressionType()
			return encoder.Encode(line)
		})
		if err != nil {
			return err
		}
		if err := compressed.Close(); err != nil {
			return err
		}
		return file.Flush()
	})
	t.SHA256 = hex.EncodeToString(sum.Sum(nil))
	return gaps, err
}

// writeSynced creates a file that only its owner can read, and syncs it to disk. On error it removes the file.
func writeSynced(name string, write func(io.Writer) error) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	err = write(f)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		_ = os.Remove(name)
	}
	return err
}
