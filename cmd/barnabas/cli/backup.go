package cli

import (
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/platform"
)

// manifestName is the file that describes a backup. It is written last, so a backup without it is incomplete.
const manifestName = "backup.json"

// manifest holds the contents of a backup, except for the records.
type manifest struct {
	Version  int               `json:"version"` // the version of the backup format; always 1
	Cluster  string            `json:"cluster"`
	Time     time.Time         `json:"time"`
	Settings map[string]string `json:"settings"` // dynamic settings that apply to all brokers
	ACLs     []aclRow          `json:"acls"`
	Quotas   []savedQuota      `json:"quotas"`
	Users    []scramCredential `json:"users"` // without passwords, which brokers never return
	Topics   []savedTopic      `json:"topics"`
}

type savedQuota struct {
	Entity map[string]*string `json:"entity"` // keys: user, client-id, ip; a null value means the default entity
	Values map[string]float64 `json:"values"`
}

type savedTopic struct {
	Name       string            `json:"name"`
	Partitions int32             `json:"partitions"`
	Replicas   int16             `json:"replicas"`
	Settings   map[string]string `json:"settings"`
	// File names the gzip file that holds the records, in the format of `consume -o json`. It is empty if the records were
	// not saved.
	File    string        `json:"file,omitempty"`
	SHA256  string        `json:"sha256,omitempty"`
	Records int64         `json:"records"`
	Largest int           `json:"largest,omitempty"` // uncompressed size of the largest record, in bytes
	Offsets []savedOffset `json:"offsets,omitempty"`
}

type savedOffset struct {
	Group     string `json:"group"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

func backupCommand() *command {
	return &command{
		name: "backup", args: "DIR [TOPIC...]", minArgs: 1, maxArgs: -1, summary: "save the metadata of a cluster, and the records of chosen topics, in a directory",
		detail: `
It saves all topics with their settings, the ACLs, the quotas and the cluster-wide broker settings. For each TOPIC,
which is a name or a pattern such as 'orders*', it also saves the committed records and the consumer group offsets.
Topics are read one after another while clients keep running. Passwords cannot be saved. DIR must be new or empty.`,
		complete: []string{"", "topic"},
		run:      func(e *env, args []string) error { return e.backup(args[0], args[1:]) },
	}
}

func (e *env) backup(dir string, patterns []string) error {
	if files, _ := os.ReadDir(dir); len(files) > 0 {
		return &failure{what: "cannot write a backup to " + dir, why: "it is not empty"}
	}
	m := &manifest{Version: 1, Time: time.Now().UTC().Truncate(time.Second)}
	var chosen []string
	err := e.asking(func(ctx context.Context, a *admin) error {
		all, err := a.topics(ctx)
		if err != nil {
			return err
		}
		if chosen, err = chooseTopics(all.Topics, patterns); err != nil {
			return err
		}
		m.Cluster = all.Cluster
		return errors.Join(m.readTopics(ctx, a, all.Topics), m.readRights(ctx, a))
	})
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for i := range m.Topics {
		if t := &m.Topics[i]; slices.Contains(chosen, t.Name) {
			// The number prevents collisions between topic names that differ only in case on case-insensitive file systems.
			t.File = fmt.Sprintf("%d-%.100s.json.gz", i, t.Name)
			if err := e.saveRecords(dir, t); err != nil {
				return err
			}
		}
	}
	err = writeSynced(filepath.Join(dir, manifestName), func(w io.Writer) error {
		encoder := json.NewEncoder(w)
		encoder.SetIndent("", " ")
		return encoder.Encode(m)
	})
	if err == nil {
		err = errors.Join(platform.SyncDir(dir), platform.SyncDir(filepath.Dir(filepath.Clean(dir))))
	}
	if err != nil {
		return err
	}
	return e.show(m, func(w io.Writer) error { return m.write(w, true) })
}

// readTopics reads the topics and their settings, and the settings for all brokers.
func (m *manifest) readTopics(ctx context.Context, a *admin, topics kadm.TopicDetails) error {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker}}
	for _, t := range topics.Sorted() {
		if t.Err != nil {
			return failed(t.Err, "cannot read topic %s", t.Topic)
		}
		if t.IsInternal {
			continue
		}
		// A partition that is being reassigned temporarily has extra replicas, so use the smallest count as the replication
		// factor.
		fewest := slices.MinFunc(t.Partitions.Sorted(), func(p, q kadm.PartitionDetail) int { return len(p.Replicas) - len(q.Replicas) })
		m.Topics = append(m.Topics, savedTopic{Name: t.Topic, Partitions: int32(len(t.Partitions)), Replicas: int16(len(fewest.Replicas))})
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.Topic})
	}
	resources, err := a.describeConfigs(ctx, req)
	if err != nil {
		return err
	}
	settings := map[string]map[string]string{} // keyed by topic name; the key "" holds the cluster-wide settings
	for _, r := range resources {
		own, source := map[string]string{}, kmsg.ConfigSourceDynamicTopicConfig
		if r.ResourceType == kmsg.ConfigResourceTypeBroker {
			source = kmsg.ConfigSourceDynamicDefaultBrokerConfig
		}
		for _, c := range r.Configs {
			switch {
			case c.Source != source:
			// These settings refer to the brokers of this particular cluster, so they are not saved.
			case c.Name == metadata.DrainedBrokersKey, c.Name == metadata.UsedScramSeedsKey, strings.Contains(c.Name, ".replication.throttled."):
			case c.Value == nil:
				fmt.Fprintf(a.env.stderr, "barnabas: warning: %s is not saved, because brokers do not show its value\n", printable(c.Name))
			default:
				own[c.Name] = *c.Value
			}
		}
		settings[r.ResourceName] = own
	}
	m.Settings = settings[""]
	for i := range m.Topics {
		m.Topics[i].Settings = settings[m.Topics[i].Name]
	}
	return nil
}

// readRights reads ACLs, quotas and the names of users.
func (m *manifest) readRights(ctx context.Context, a *admin) error {
	bindings, err := a.describeACLs(ctx, &acl.Everything)
	if err != nil && !errors.Is(err, kerr.SecurityDisabled) {
		return err
	}
	for i := range bindings {
		m.ACLs = append(m.ACLs, newACLRow(&bindings[i]))
	}
	quotas, err := a.DescribeClientQuotas(ctx, false, nil)
	if err != nil {
		return failed(err, "cannot read quotas")
	}
	for _, q := range quotas {
		saved := savedQuota{Entity: map[string]*string{}, Values: map[string]float64{}}
		for _, part := range q.Entity {
			saved.Entity[part.Type] = part.Name
		}
		for _, v := range q.Values {
			saved.Values[v.Key] = v.Value
		}
		m.Quotas = append(m.Quotas, saved)
	}
	m.Users, err = a.scramUsers(ctx)
	return err
}

// saveRecords writes the file of a topic. It reads the offsets of groups before the records, so a restored group may read a
// record twice but never skips one.
func (e *env) saveRecords(dir string, t *savedTopic) error {
	err := e.asking(func(ctx context.Context, a *admin) error {
		committed, err := (&copying{source: a}).committed(ctx, t.Name)
		for _, p := range committed {
			t.Offsets = append(t.Offsets, savedOffset{p.group, p.partition, p.at})
		}
		if err != nil {
			return err
		}
		return a.warnOfOpenTransactions(ctx, t.Name)
	})
	if err != nil {
		return err
	}
	return writeSynced(filepath.Join(dir, t.File), func(w io.Writer) error {
		sum := sha256.New()
		compressed, _ := gzip.NewWriterLevel(io.MultiWriter(w, sum), gzip.BestSpeed) // cannot fail: the level is valid
		encoder := json.NewEncoder(compressed)
		o := consumeOptions{topics: []string{t.Name}, fromBeginning: true, tail: -1, max: -1, exit: true, readCommitted: true}
		t.Records, err = e.consume(o, func(b []byte, r *kgo.Record) ([]byte, error) {
			bytes := len(r.Key) + len(r.Value)
			for _, h := range r.Headers {
				bytes += len(h.Key) + len(h.Value) + 2*binary.MaxVarintLen32
			}
			t.Largest = max(t.Largest, bytes)
			return b, encoder.Encode(newRecordJSON(r))
		})
		err = errors.Join(err, e.ctx.Err(), compressed.Close()) // consume returns no error when it is interrupted, so check e.ctx too
		t.SHA256 = hex.EncodeToString(sum.Sum(nil))
		return err
	})
}

// warnOfOpenTransactions warns about partitions in which an open transaction stops a read_committed consumer before the end.
// Other producers' records after that offset have been acknowledged, but cannot be saved yet.
func (a *admin) warnOfOpenTransactions(ctx context.Context, topic string) error {
	ends, err := a.offsetsAt(ctx, "latest", []string{topic})
	if err != nil {
		return err
	}
	stable, err := a.ListCommittedOffsets(ctx, topic)
	for _, end := range sortedOffsets(ends) {
		if s, ok := stable.Lookup(topic, end.Partition); ok && s.Err == nil && end.Err == nil && s.Offset < end.Offset {
			fmt.Fprintf(a.env.stderr, "barnabas: warning: %s-%d has an open transaction at offset %d, so the backup may lack the %s from there on\n",
				topic, end.Partition, s.Offset, count(int(end.Offset-s.Offset), "record"))
		}
	}
	return failed(err, "cannot list offsets")
}

// writeSynced creates a file that only its owner can read, and syncs it to disk. On error it removes the file.
func writeSynced(name string, write func(io.Writer) error) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err = errors.Join(write(f), f.Sync(), f.Close()); err != nil {
		os.Remove(name)
	}
	return err
}

// write prints a summary of the backup. It lists the topics that have records; if all is set, it also counts the ACLs,
// quotas and settings and names the users.
func (m *manifest) write(w io.Writer, all bool) error {
	t := newTable("TOPIC", ">PARTITIONS", ">RECORDS", ">GROUPS")
	for _, topic := range m.Topics {
		groups := map[string]bool{}
		for _, o := range topic.Offsets {
			groups[o.Group] = true
		}
		if topic.File != "" {
			t.row(topic.Name, number(topic.Partitions), number(topic.Records), number(len(groups)))
		}
	}
	if len(t.rows) > 0 {
		if err := t.writeTo(w); err != nil {
			return err
		}
	}
	text := fmt.Sprintf("%s, %d of them with records", count(len(m.Topics), "topic"), len(t.rows))
	if all {
		text += fmt.Sprintf("; %s, %s, %s for all brokers", count(len(m.ACLs), "ACL"), count(len(m.Quotas), "quota"), count(len(m.Settings), "setting"))
	}
	users := map[string]bool{}
	for _, u := range m.Users {
		users[u.User] = true
	}
	if all && len(users) > 0 {
		text += "\nthe backup has no passwords of these users: " + printable(strings.Join(slices.Sorted(maps.Keys(users)), ", "))
	}
	_, err := fmt.Fprintln(w, text)
	return err
}
