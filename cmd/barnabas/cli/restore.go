package cli

import (
	"cmp"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
)

// restoring is one run of restore.
type restoring struct {
	copying // only the fields for the target cluster are used
	dir     *os.Root
	backup  manifest // the manifest, with only the topics to restore
	all     bool     // ACLs, quotas and settings are restored too
	there   kadm.TopicDetails
}

func restoreCommand() *command {
	var execute bool
	var replicas int32
	return &command{
		name: "restore", args: "DIR [TOPIC...]", minArgs: 1, maxArgs: -1, summary: "restore a backup made by `barnabas backup`, or chosen topics from it",
		detail: `
Without --execute it only checks the backup and shows what it would do. Nothing in the cluster is deleted. An existing
topic keeps its settings, and its records are restored only if it is empty. Offsets start at 0 again, and consumer
groups resume at the same records. If you name topics, ACLs, quotas and broker settings are not restored.`,
		flags: func(f *flagSet) {
			f.bool(&execute, "execute", 'x', "make the change; without it the command only shows what it would do")
			f.int32(&replicas, "replication-factor", 0, "N", "replication factor of new topics (default: as in the backup)")
		},
		run: func(e *env, args []string) (err error) {
			if replicas < 0 || replicas != int32(int16(replicas)) {
				return badUsage("a topic cannot have %d replicas", replicas)
			}
			r := &restoring{copying: copying{to: e, replicas: int16(replicas)}, all: len(args) == 1}
			if r.dir, err = os.OpenRoot(args[0]); err != nil {
				return err
			}
			defer r.dir.Close()
			if err := r.read(args[1:]); err != nil {
				return err
			}
			return r.run(execute)
		},
	}
}

// read reads the manifest, and checks the files of the chosen topics.
func (r *restoring) read(patterns []string) error {
	content, err := r.dir.ReadFile(manifestName)
	if err == nil {
		err = decodeJSON(content, &r.backup)
	}
	if err == nil && r.backup.Version != 1 {
		err = fmt.Errorf("its version is %d, not 1", r.backup.Version)
	}
	if err != nil {
		return &failure{what: r.dir.Name() + " has no complete backup", why: err.Error()}
	}
	if !r.all {
		saved := kadm.TopicDetails{}
		for _, t := range r.backup.Topics {
			saved[t.Name] = kadm.TopicDetail{Topic: t.Name}
		}
		chosen, err := chooseTopics(saved, patterns)
		if err != nil {
			return err
		}
		r.backup.Topics = slices.DeleteFunc(r.backup.Topics, func(t savedTopic) bool { return !slices.Contains(chosen, t.Name) })
	}
	// Restore the schema registry's topic first: topics that validate their records need the schemas.
	slices.SortStableFunc(r.backup.Topics, func(a, b savedTopic) int {
		return bools(b.Name == metadata.SchemasTopic) - bools(a.Name == metadata.SchemasTopic)
	})
	for _, t := range r.backup.Topics {
		if t.File == "" {
			continue
		}
		sum := sha256.New()
		f, err := r.dir.Open(t.File)
		if err == nil {
			_, err = io.Copy(sum, f)
			f.Close()
		}
		if err == nil && hex.EncodeToString(sum.Sum(nil)) != t.SHA256 {
			err = fmt.Errorf("%s has changed since it was written", t.File)
		}
		if err != nil {
			return &failure{what: "the backup of " + t.Name + " is damaged", why: err.Error(), do: "Other topics can be restored by their names."}
		}
	}
	return nil
}

func (r *restoring) run(execute bool) error {
	e := r.to
	cl, err := e.connect()
	if err != nil {
		return err
	}
	r.target = &admin{Client: kadm.NewClient(cl), raw: cl, env: e, timeoutMs: int32(min(e.timeout.Milliseconds(), 1<<31-1))}
	defer r.target.close()
	steps := []func(context.Context) error{r.listTopics}
	for i := range r.backup.Topics { // check all topics before writing anything
		steps = append(steps, func(ctx context.Context) error { return r.check(ctx, &r.backup.Topics[i]) })
	}
	if execute && r.all { // ACLs go first, so that the records are never unprotected
		steps = append(steps, r.restoreACLs, r.restoreQuotas, r.restoreSettings)
	}
	for i := 0; execute && i < len(r.backup.Topics); i++ {
		steps = append(steps, func(ctx context.Context) error { return r.restoreTopic(ctx, &r.backup.Topics[i]) })
	}
	for _, step := range steps {
		ctx, cancel := context.WithTimeout(e.ctx, e.timeout)
		err := step(ctx)
		if cancel(); err != nil {
			return err
		}
	}
	if err := e.show(r.backup, func(w io.Writer) error { return r.backup.write(w, r.all) }); err != nil {
		return err
	}
	if !execute {
		fmt.Fprintln(e.stderr, "nothing was changed: add --execute to apply")
	}
	return nil
}

func (r *restoring) listTopics(ctx context.Context) error {
	m, err := r.target.topics(ctx)
	r.there = m.Topics
	return err
}

// check returns an error if the records of a topic, or the offsets of its groups, cannot be restored.
func (r *restoring) check(ctx context.Context, t *savedTopic) error {
	if t.File == "" {
		return nil
	}
	if err := r.mayWrite(ctx, r.there[t.Name], int(t.Partitions), "restore", "Delete the topic first, or name the other topics."); err != nil {
		return err
	}
	if len(t.Offsets) == 0 {
		return nil
	}
	groups, err := r.target.ListGroups(ctx)
	for _, o := range t.Offsets {
		if g, known := groups[o.Group]; known && g.State != "Empty" && g.State != "Dead" {
			return &failure{what: "cannot restore " + t.Name, why: "group " + o.Group + " has members, so its offsets cannot be restored", do: "Stop the group's consumers first."}
		}
	}
	return failed(err, "cannot list groups")
}

func (r *restoring) restoreACLs(ctx context.Context) error {
	var bindings []acl.Binding
	for _, row := range r.backup.ACLs {
		bindings = append(bindings, acl.Binding{ResourceType: acl.ParseResourceType(row.ResourceType), ResourceName: row.ResourceName, PatternType: acl.ParsePatternType(row.PatternType),
			Principal: row.Principal, Host: row.Host, Operation: acl.ParseOperation(row.Operation), Permission: acl.ParsePermission(row.Permission)})
	}
	// Create the deny ACLs first, so that the intermediate states never allow more than the final state.
	slices.SortStableFunc(bindings, func(a, b acl.Binding) int { return bools(b.Permission == acl.Deny) - bools(a.Permission == acl.Deny) })
	for some := range slices.Chunk(bindings, 1000) {
		if err := r.target.createACLs(ctx, some); err != nil {
			return err
		}
	}
	return nil
}

func (r *restoring) restoreQuotas(ctx context.Context) error {
	var entries []kadm.AlterClientQuotaEntry
	for _, q := range r.backup.Quotas {
		var entry kadm.AlterClientQuotaEntry
		for kind, name := range q.Entity {
			entry.Entity = append(entry.Entity, kadm.ClientQuotaEntityComponent{Type: kind, Name: name})
		}
		for key, value := range q.Values {
			entry.Ops = append(entry.Ops, kadm.AlterClientQuotaOp{Key: key, Value: value})
		}
		entries = append(entries, entry)
	}
	if len(entries) == 0 {
		return nil
	}
	results, err := r.target.AlterClientQuotas(ctx, entries)
	errs := []error{failed(err, "cannot set quotas")}
	for _, result := range results {
		errs = append(errs, failed(result.Err, "cannot set the quota of %s", result.Entity))
	}
	return errors.Join(errs...)
}

func (r *restoring) restoreSettings(ctx context.Context) error {
	var changes []configChange
	for _, key := range slices.Sorted(maps.Keys(r.backup.Settings)) {
		changes = append(changes, configChange{kmsg.IncrementalAlterConfigOpSet, key, new(r.backup.Settings[key])})
	}
	if len(changes) == 0 {
		return nil
	}
	_, err := r.target.alterConfigs(ctx, kmsg.ConfigResourceTypeBroker, []string{""}, changes, false)
	return err
}

// restoreTopic creates a topic and writes its records. ctx bounds the requests before the first record.
func (r *restoring) restoreTopic(ctx context.Context, t *savedTopic) error {
	var lifted map[string]string
	if !r.there.Has(t.Name) {
		settings, replicas := map[string]*string{}, t.Replicas
		for key, value := range t.Settings {
			settings[key] = &value
		}
		lifted = r.liftedLimits(t)
		for key, value := range lifted {
			settings[key] = &value
		}
		if r.replicas > 0 {
			replicas = r.replicas
		}
		if _, err := r.target.CreateTopic(ctx, t.Partitions, replicas, settings, t.Name); err != nil {
			return failed(err, "cannot create %s", t.Name)
		}
	}
	if t.File == "" {
		return nil
	}
	var groups positions
	for _, o := range t.Offsets {
		groups = append(groups, &position{group: o.Group, partition: o.Partition, at: o.Offset, to: -1})
	}
	own, err := r.write(ctx, t.Name, groups, func(send func(*kgo.Record) error) error { return r.readRecords(t, send) })
	if err == nil {
		err = r.restoreLimits(t, lifted)
	}
	if err == nil {
		// Other producers may have written to the topic since the check. No group has read their records, so no group may
		// resume past the first of them.
		var inOrder int64
		for _, n := range own {
			inOrder += n
		}
		if inOrder < t.Records {
			fmt.Fprintf(r.to.stderr, "barnabas: warning: other producers have written to %s during the restore; groups resume no later than the first such record, and may read records twice\n", printable(t.Name))
		}
		for _, g := range groups {
			if g.to < 0 || g.to > own[g.partition] {
				g.to = own[g.partition]
			}
		}
		_, err = r.commit(t.Name, groups)
	}
	if err != nil {
		return errors.Join(err, &failure{what: t.Name + " is not restored completely", do: "Delete this topic. Then run the restore again, naming this topic and the topics that have not been restored yet."})
	}
	return nil
}

// liftedLimits returns the relaxed limits that a new topic needs while its records are restored. The records met the topic's
// limits when they were first produced, but they are older now, and they may have been compressed then.
func (r *restoring) liftedLimits(t *savedTopic) map[string]string {
	const batchOverhead = 256 // bytes, more than the headers of a batch and of a record
	lifted := map[string]string{}
	most, _ := strconv.Atoi(cmp.Or(t.Settings["max.message.bytes"], r.backup.Settings["message.max.bytes"], "1000000"))
	if t.Records > 0 && t.Largest+batchOverhead > most {
		lifted["max.message.bytes"] = strconv.Itoa(max(t.Largest+batchOverhead, 1<<20))
	}
	for _, key := range []string{"message.timestamp.before.max.ms", "message.timestamp.difference.max.ms"} {
		if t.Records > 0 && cmp.Or(t.Settings[key], r.backup.Settings["log."+key]) != "" {
			lifted[key] = strconv.FormatInt(1<<62, 10)
		}
	}
	return lifted
}

// restoreLimits resets the settings that liftedLimits relaxed to their values in the backup.
func (r *restoring) restoreLimits(t *savedTopic, lifted map[string]string) error {
	var changes []configChange
	for key := range lifted {
		if value, ok := t.Settings[key]; ok {
			changes = append(changes, configChange{kmsg.IncrementalAlterConfigOpSet, key, &value})
		} else {
			changes = append(changes, configChange{kmsg.IncrementalAlterConfigOpDelete, key, nil})
		}
	}
	if len(changes) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.to.ctx, r.to.timeout)
	defer cancel()
	_, err := r.target.alterConfigs(ctx, kmsg.ConfigResourceTypeTopic, []string{t.Name}, changes, false)
	return err
}

// readRecords reads the file of a topic.
func (r *restoring) readRecords(t *savedTopic, send func(*kgo.Record) error) error {
	f, err := r.dir.Open(t.File)
	if err != nil {
		return err
	}
	defer f.Close()
	plain, err := gzip.NewReader(f)
	if err != nil {
		return err
	}
	for decoder := json.NewDecoder(plain); ; {
		var line recordJSON
		if err := decoder.Decode(&line); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		record, err := line.record()
		if err != nil || line.Offset == nil {
			return errors.Join(errors.New(t.File+" has a line that is not a valid record"), err)
		}
		record.Topic, record.Offset = t.Name, *line.Offset
		if err := send(record); err != nil {
			return err
		}
	}
}
