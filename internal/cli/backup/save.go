package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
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
	source     *Cluster
	dir        string
	options    SaveOptions
	listed     kadm.TopicDetails // at the beginning
	warnings   []string
	unknownIDs map[string]string // by topic: the warning about an id without a schema
	lacks      []Lack
	outage     error // why no further topic is tried
}

// Save writes a backup to a directory that is new or empty, and syncs it. The backup has all topics with their settings, and
// the [ClusterConfig]. What cannot be read of a topic or a group is no error: the rest is saved, and [Manifest.Lacks] names it.
func Save(ctx context.Context, source *Cluster, dir string, options SaveOptions) (_ *Manifest, warnings []string, err error) {
	if files, _ := os.ReadDir(dir); len(files) > 0 {
		return nil, nil, &Error{What: "cannot write a backup to " + dir, Why: "it is not empty"}
	}
	s := &saver{source: source, dir: dir, options: options, unknownIDs: map[string]string{}}
	m, chosen, err := s.manifestWithoutRecords(ctx)
	if err != nil {
		return nil, nil, err
	}
	suffix := ".json.gz"
	if options.Keys != nil {
		m.OperatorKey, m.cipher, suffix = options.Keys[0].String(), keys.NewCipher(backupPurpose, keys.New()), ".json.gz.encrypted"
	}
	var topics []*Topic
	for i := range m.Topics {
		t := &m.Topics[i]
		if _, isChosen := slices.BinarySearch(chosen, t.Name); !isChosen {
			continue
		}
		if m.cipher == nil && t.isEncrypted() {
			return nil, nil, &Error{What: "cannot save " + t.Name + " in clear", Why: "the topic is encrypted", Advice: "Name a key for the backup with --key-file."}
		}
		// The number keeps names apart that differ only in case, for file systems that ignore case.
		t.File = fmt.Sprintf("%d-%.100s%s", i, t.Name, suffix)
		topics = append(topics, t)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, nil, err
	}
	groupLacks := s.readGroups(ctx, m, topics)
	saved := 0
	for _, set := range source.setsToRead(ctx, withSchemasLast(topics)) {
		err := s.saveSet(ctx, set, m.cipher)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return nil, nil, err
		}
		saved += len(set)
		source.noteTopics("saved", saved, len(topics))
	}
	s.warnings = append(s.warnings, slices.Sorted(maps.Values(s.unknownIDs))...)
	if s.outage == nil {
		groupLacks = append(groupLacks, source.rewindInRecreated(ctx, s.listed, topics)...)
	}
	m.Lacks = append(s.lacks, groupLacks...)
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
	s.listed = all.Topics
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

// readGroups reads the offsets of groups into the topics, and the settings of groups into the manifest. It returns what it cannot read.
func (s *saver) readGroups(ctx context.Context, m *Manifest, topics []*Topic) []Lack {
	lacks, warnings := s.source.readOffsets(ctx, topics)
	s.warnings = append(s.warnings, warnings...)
	settings, unread := s.source.allGroupSettings(ctx)
	m.GroupSettings = settings
	return append(lacks, unread...)
}

// withSchemasLast moves the registry's topic to the end, so that it is read when it has the schemas of all records of the others.
func withSchemasLast(topics []*Topic) []*Topic {
	if i := slices.IndexFunc(topics, func(t *Topic) bool { return t.Name == metadata.SchemasTopic }); i >= 0 {
		return slices.Concat(topics[:i], topics[i+1:], topics[i:i+1])
	}
	return topics
}

// saveSet saves a set of topics. One topic can make a request fail or hang for all that share it, for example if its disk does. So each
// topic that lacks something because of a failure is saved once more, alone.
func (s *saver) saveSet(ctx context.Context, set []*Topic, c *keys.Cipher) error {
	unsaved, firstLack := map[string]Topic{}, len(s.lacks)
	for _, t := range set {
		unsaved[t.Name] = *t
	}
	if err := s.saveTopics(ctx, set, c); err != nil || len(set) == 1 {
		return err
	}
	hasFailed := map[string]bool{}
	for _, l := range s.lacks[firstLack:] {
		if !errors.Is(l.cause, records.ErrDeleted) && !errors.Is(l.cause, records.ErrOpenTransaction) {
			hasFailed[l.Topic] = true
		}
	}
	if len(hasFailed) > 0 && s.outage == nil {
		_, s.outage = s.source.metadata(ctx)
	}
	for _, t := range set {
		if !hasFailed[t.Name] || s.outage != nil { // during an outage, the part that is saved is better than nothing
			continue
		}
		*t = unsaved[t.Name]
		s.lacks = slices.DeleteFunc(s.lacks, func(l Lack) bool { return l.Topic == t.Name })
		if err := os.Remove(filepath.Join(s.dir, t.File)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := s.saveTopics(ctx, []*Topic{t}, c); err != nil {
			return err
		}
	}
	return nil
}

// saveTopics writes the files of a set of topics, and fills in what the manifest says about their records. What the cluster does not
// deliver becomes a lack. The error is that of a file, or of ctx.
func (s *saver) saveTopics(ctx context.Context, topics []*Topic, c *keys.Cipher) error {
	files := s.prepareTopics(ctx, topics)
	unread, err := s.source.saveRecords(ctx, s.dir, c, files...)
	s.lacks = append(s.lacks, lacksOfGaps(unread)...)
	if err != nil || s.options.NoSchemas {
		return err
	}
	errs := make([]error, len(files))
	ops.Concurrently(files, func(i int, f *recordFile) error {
		f.topic.Schemas, errs[i] = s.source.exportSchemas(ctx, f.topic.Name, f.ids.sorted())
		return nil // the schemas of the other topics are still wanted
	})
	for i, f := range files {
		t := f.topic
		if errs[i] != nil {
			s.lacks = append(s.lacks, newLack(t.Name, "the schemas of "+t.Name, errs[i]))
		} else if lacking := idsWithoutSchema(f.ids.sorted(), t.Schemas); len(lacking) > 0 {
			s.unknownIDs[t.Name] = lackingSchemaWarning(t.Name, lacking[0])
		}
	}
	return nil
}

// prepareTopics finds the ranges to save. It returns a file for each topic that has ranges.
func (s *saver) prepareTopics(ctx context.Context, topics []*Topic) (files []*recordFile) {
	giveUp := func(t *Topic, err error) {
		t.File, t.Offsets = "", nil
		s.lacks = append(s.lacks, newLack(t.Name, "the records of "+t.Name, err))
	}
	if s.outage != nil {
		for _, t := range topics {
			giveUp(t, s.outage)
		}
		return nil
	}
	for i, err := range s.source.addEndsTo(ctx, topics) {
		if err != nil {
			name := topics[i].Name
			s.lacks = append(s.lacks, newLack(name, "the offsets of groups in "+name, err))
		}
	}
	for i, found := range s.source.committedRangesOf(ctx, namesOf(topics), time.Time{}, s.source.Timeout) {
		t := topics[i]
		if found.err != nil {
			giveUp(t, found.err)
			continue
		}
		t.Partitions = max(t.Partitions, int32(len(found.ranges)))
		s.lacks = append(s.lacks, lacksOfGaps(found.gaps)...)
		files = append(files, &recordFile{topic: t, ranges: found.ranges})
	}
	if len(files) == 0 {
		// If the whole cluster is gone, each further set would wait for its own timeouts before the saved ones became usable.
		_, s.outage = s.source.metadata(ctx)
	}
	return files
}

// writeSynced creates a file that only its owner can read, and syncs it to disk. On error it removes the file.
func writeSynced(name string, write func(io.Writer) error) error {
	f, err := createPrivate(name)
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
