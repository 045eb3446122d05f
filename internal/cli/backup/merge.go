package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/base/privatefile"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/replay"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Merge carries the records of a topic that has taken a name over to the deleted topic that gets the name back. A directory has
// them and the exported fields, so that an interrupted merge continues.
type Merge struct {
	TakenID   string  `json:"takenId"`
	DeletedID string  `json:"deletedId"`
	Saved     Topic   `json:"saved"`
	SumOfEnds int64   `json:"sumOfEnds"` // of the saved partitions
	From      []int64 `json:"from"`      // by partition of the deleted topic: no appended record has a lower offset
	Folder    string  `json:"folder"`    // in the directory; it has the file of Saved
	// IsCompacted is what the plan has said of the deleted topic. A broker that lags may still describe the other one.
	IsCompacted bool `json:"compacted"`

	cluster    *Cluster
	dir, topic string
	ring       keys.Ring
	cipher     *keys.Cipher
}

// MergeResult says what has become of the saved records.
type MergeResult struct {
	Appended  int64 `json:"appended"` // also by earlier runs
	OnlySaved int64 `json:"onlySaved"`
	// Backup is the directory of a backup with all saved records. It is empty if all are appended.
	Backup string `json:"backup,omitempty"`
	// NeedsPartitioner is true if another run with a partitioner would append the rest.
	NeedsPartitioner bool `json:"needsPartitioner,omitempty"`
}

// OpenMerge returns the merge of a topic, with what an earlier run has left in dir. ring is nil for files in clear.
func OpenMerge(cluster *Cluster, dir, topic string, ring keys.Ring) (*Merge, error) {
	m := &Merge{cluster: cluster, dir: dir, topic: topic, ring: ring}
	content, err := textfile.Read(m.path(stateSuffix), maxManifestBytes, textfile.AsIs)
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	}
	if err == nil {
		content, m.cipher, err = openManifest(dir, content, ring)
	}
	if err != nil {
		return nil, err
	}
	if err = json.Unmarshal(content, m); err == nil && m.Folder == "" {
		err = errors.New("an earlier version of this program has begun the merge, and has to finish it")
	}
	return m, wrapError(err, "cannot read %s", m.path(stateSuffix))
}

const (
	stateSuffix = ".merge.json"
	recordsName = "records.json.gz"
)

// path has a checksum of the name, for long names and for file systems that ignore case.
func (m *Merge) path(suffix string) string {
	return filepath.Join(m.dir, fmt.Sprintf("%.100s-%08x%s", m.topic, crc32.ChecksumIEEE([]byte(m.topic)), suffix))
}

func (m *Merge) inFolder(name string) string { return filepath.Join(m.dir, m.Folder, name) }

// HasBegun reports whether records have been saved. m may be nil.
func (m *Merge) HasBegun() bool { return m != nil && m.TakenID != "" }

// Save writes the committed records of the live topic to the directory. ends are those of the deleted topic's partitions.
func (m *Merge) Save(ctx context.Context, takenID, deletedID string, ends []int64) error {
	what := "cannot save the records of " + m.topic
	if m.HasBegun() && m.TakenID != takenID {
		return &Error{What: what, Why: m.dir + " has an unfinished merge of another topic", Advice: "Name another directory, and finish that merge afterwards."}
	}
	described, err := m.cluster.describeTopics(ctx, nil, []string{m.topic})
	if err = cmp.Or(err, described.err()); err != nil {
		return err
	}
	live := described.topics[0]
	if live.isEncrypted() && m.ring == nil {
		return &Error{What: what + " in clear", Why: "the topic is encrypted", Advice: "Name a key with --key-file."}
	}
	ranges, gaps, err := m.cluster.committedRanges(ctx, m.topic, time.Time{}, 0)
	if err = cmp.Or(err, checkReadable(gaps, records.ErrOpenTransaction)); err != nil {
		return err
	}
	if len(gaps) > 0 {
		return &Error{What: what, Why: fmt.Sprintf("%s-%d has an open transaction at offset %d", m.topic, gaps[0].Partition, gaps[0].Start),
			Advice: "Wait until it has ended or timed out."}
	}
	if !m.HasBegun() {
		m.TakenID, m.DeletedID, m.From = takenID, deletedID, ends
	}
	// The settings are those of a topic that is restored from the saved records.
	m.Saved = Topic{Name: m.topic, Partitions: int32(len(ranges)), Replicas: -1, File: recordsName, Settings: map[string]string{"retention.ms": "-1"}}
	for _, key := range metadata.ProtectiveKeys(metadata.TopicResource) {
		if metadata.IsTrue(live.Settings[key]) {
			m.Saved.Settings[key] = "true"
		}
	}
	return m.writeFiles(ctx, ranges)
}

func (m *Merge) writeFiles(ctx context.Context, ranges []records.Range) error {
	m.Folder = fmt.Sprintf("%.100s-%s", m.topic, m.TakenID)
	m.SumOfEnds = 0
	for _, r := range ranges {
		m.SumOfEnds += r.End
	}
	if m.ring != nil {
		m.cipher = keys.NewCipher(backupPurpose, keys.New())
	}
	if err := os.MkdirAll(m.inFolder(""), 0o700); err != nil {
		return err
	}
	_ = os.Remove(m.inFolder(recordsName)) // of an earlier attempt; if it stays, the next step fails
	gaps, err := m.cluster.saveRecords(ctx, m.inFolder(""), m.cipher, &recordFile{topic: &m.Saved, ranges: ranges})
	if err = cmp.Or(err, checkReadable(gaps, nil)); err != nil {
		return err
	}
	if err := platform.SyncDir(m.inFolder("")); err != nil {
		return err
	}
	return m.writeJSON(m.path(stateSuffix), m)
}

func (m *Merge) writeJSON(path string, value any) error {
	content, err := json.Marshal(value)
	if err == nil && m.cipher != nil {
		content, err = sealManifest(content, m.ring[0], m.cipher)
	}
	if err != nil {
		return err
	}
	return privatefile.Replace(path, content, privatefile.Options{})
}

// Finish appends the saved records that [MergeRule] allows, except those that an earlier run has written. If that leaves
// any, the files stay as a backup. partitioner may be empty.
func (m *Merge) Finish(ctx context.Context, partitioner replay.Partitioner) (result MergeResult, err error) {
	if m.Saved.Records > 0 {
		if result, err = m.appendSaved(ctx, partitioner); err != nil {
			return result, err
		}
	}
	if result.OnlySaved == 0 {
		err = errors.Join(os.Remove(m.path(stateSuffix)), os.Remove(m.inFolder(m.Saved.File)))
		_ = os.Remove(m.inFolder(manifestName)) // of an earlier run without a partitioner
		_ = os.Remove(m.inFolder(""))
		return result, err
	}
	result.Backup = m.inFolder("")
	err = m.writeJSON(m.inFolder(manifestName), Manifest{Version: manifestVersion, Time: time.Now().UTC(), Topics: []Topic{m.Saved}})
	if err != nil || result.NeedsPartitioner {
		return result, err
	}
	return result, os.Remove(m.path(stateSuffix))
}

// MergeRule decides which records a merge appends, and where.
type MergeRule struct {
	From, To    int32              // the numbers of partitions of the replaced topic, and of the undeleted one
	IsCompacted bool               // the undeleted topic gets no record then, because each would replace a value that its producer did not know
	Partitioner replay.Partitioner // empty unless the operator has named one
}

// NeedsPartitioner reports whether records with keys are left out only because their partitions are not known.
func (m MergeRule) NeedsPartitioner() bool {
	return !m.IsCompacted && m.movesKeys() && m.Partitioner == ""
}

func (m MergeRule) movesKeys() bool { return m.From != m.To && m.To > 1 }

// place returns the partition of a saved record in the undeleted topic.
func (m MergeRule) place(r *kgo.Record) (partition int32, isAppended bool) {
	if m.IsCompacted || (r.Key != nil && m.NeedsPartitioner()) {
		return 0, false
	}
	if p := m.Partitioner.Partition(r.Key, m.To); m.movesKeys() && p != replay.AnyPartition {
		return p, true
	}
	return r.Partition % m.To, true
}

func (m *Merge) appendSaved(ctx context.Context, partitioner replay.Partitioner) (result MergeResult, _ error) {
	dir, err := os.OpenRoot(m.inFolder(""))
	if err != nil {
		return result, err
	}
	defer dir.Close() //nolint:errcheck // read only
	// The old client may still know the other topic by this name.
	target := *m.cluster
	if target.Client, err = kgo.NewClient(m.cluster.Client.Opts()...); err != nil {
		return result, err
	}
	defer target.Client.Close()
	t := &transfer{Topic: m.Saved}
	if t.settings, err = target.topicSettings(ctx, m.topic, nil); err != nil {
		return result, err
	}
	rule := MergeRule{From: m.Saved.Partitions, To: int32(len(m.From)), IsCompacted: m.IsCompacted || t.isCompacted(), Partitioner: partitioner}
	t.source = func(ctx context.Context, each func(*kgo.Record) error) error {
		return fileRecordSource(dir, m.Saved, m.cipher)(ctx, func(r *kgo.Record) error {
			partition, isAppended := rule.place(r)
			if !isAppended {
				return nil
			}
			r.Partition = partition
			return each(r)
		})
	}
	if err := t.scanSource(ctx, m.cluster); err != nil {
		return result, err
	}
	result = MergeResult{Appended: t.summary.records, OnlySaved: m.Saved.Records - t.summary.records}
	result.NeedsPartitioner = result.OnlySaved > 0 && rule.NeedsPartitioner()
	if result.Appended == 0 {
		return result, nil
	}
	if err := checkKeepsAll(ctx, t); err != nil {
		return result, err
	}
	return result, m.writeMissing(ctx, &target, t)
}

// checkKeepsAll fails if the undeleted topic would reject a record, drop it at once, or store it in clear.
func checkKeepsAll(ctx context.Context, t *transfer) error {
	reject := func(setting, effect string, value any) error {
		return &Error{What: "cannot append to " + t.Name, Why: "its " + setting + " would " + effect,
			Advice: fmt.Sprintf("Change it, for example with %s.", suggest.Command("barnabas topic alter %s -c %s=%v", t.Name, setting, value))}
	}
	exceeds := func(setting string, value int64) bool {
		return t.limit(setting) >= 0 && value > t.limit(setting)
	}
	if t.losesEncryption() {
		return reject(metadata.EncryptionKey, "store the records in clear", true)
	}
	for _, setting := range []string{maxMessageBytes, "segment.bytes"} {
		if exceeds(setting, int64(t.summary.batchBytes)) {
			return reject(setting, "reject a record", t.summary.batchBytes)
		}
	}
	if !strings.Contains(t.settings["cleanup.policy"], "delete") {
		return nil
	}
	sizes := map[int32]int64{}
	return t.source(ctx, func(r *kgo.Record) error {
		sizes[r.Partition] += int64(records.BatchBytes(r))
		keepsTimestamp := !t.targetReplacesTimestamps() && r.Timestamp.UnixMilli() >= 0
		switch {
		case keepsTimestamp && exceeds("retention.ms", time.Since(r.Timestamp).Milliseconds()):
			return reject("retention.ms", "drop the records at once", -1)
		case exceeds("retention.bytes", sizes[r.Partition]):
			return reject("retention.bytes", "drop the records at once", -1)
		}
		return nil
	})
}

// writeMissing writes the records of t that the topic does not have from m.From on.
func (m *Merge) writeMissing(ctx context.Context, target *Cluster, t *transfer) error {
	ranges, err := m.rangesSinceExchange(ctx, target)
	if err != nil {
		return err
	}
	present := map[[sha256.Size]byte]int{}
	err = target.readRecords(ctx, ranges, records.ReadOptions{FixedEnd: true}, func(r *kgo.Record) error {
		if !r.Attrs.IsTransactional() {
			present[t.contentDigest(r)]++
		}
		return nil
	})
	if err != nil {
		return err
	}
	w, err := newWriter(target, t.Name, t.maxBatchBytes(), t.summary.codecs.mostUsed())
	if err != nil {
		return err
	}
	defer w.close()
	err = t.source(ctx, func(r *kgo.Record) error {
		if sum := t.contentDigest(r); present[sum] > 0 {
			present[sum]--
			return nil
		}
		return w.write(ctx, r)
	})
	if err != nil {
		return err
	}
	return w.flush(ctx)
}

func (m *Merge) rangesSinceExchange(ctx context.Context, target *Cluster) (ranges []records.Range, _ error) {
	starts, err := target.listPartitionOffsets(ctx, m.topic, target.admin().ListStartOffsets)
	if err != nil {
		return nil, err
	}
	ends, err := target.listPartitionOffsets(ctx, m.topic, target.admin().ListEndOffsets)
	if err != nil {
		return nil, err
	}
	if min(len(starts), len(ends)) < len(m.From) {
		return nil, &Error{What: "cannot read " + m.topic, Why: "a broker does not know all its partitions yet"}
	}
	for p, from := range m.From {
		ranges = append(ranges, records.Range{Topic: m.topic, Partition: int32(p), Start: max(starts[p], from), End: ends[p]})
	}
	return ranges, nil
}

// contentDigest covers all that an append keeps of a record.
func (t *transfer) contentDigest(r *kgo.Record) [sha256.Size]byte {
	content := kgo.Record{Key: r.Key, Value: r.Value, Headers: r.Headers}
	if !t.targetReplacesTimestamps() {
		content.Timestamp = r.Timestamp
	}
	line, _ := json.Marshal(records.NewJSON(&content)) // cannot fail: it has only strings and numbers
	return sha256.Sum256(line)
}
