package mirror

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"
	"unicode/utf16"

	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"golang.org/x/sync/errgroup"
)

const (
	// commitsAtOnce is the number of groups that are written at the same time. Each waits for the replicas of its
	// partition.
	commitsAtOnce = 32
	// offsetsInCommit keeps the records of a commit without metadata within a batch of the default size.
	offsetsInCommit = 1000
	// maxLoweredNotes bounds the response of a step. The log has all lowered groups.
	maxLoweredNotes = 100
	// maxGroupsWithSettings and maxNameBytes bound what a source can add to the metadata through its groups. No
	// settings are copied to a further group once the cluster has so many. A group with a longer name gets no settings
	// and no ACLs.
	maxGroupsWithSettings, maxNameBytes = 10_000, 255
)

// reading has what the source has said of the groups that this broker coordinates, in one round.
//
// A round has three parts: readGroups makes the reading, awaitResults waits until it counts, and commit writes it. Each
// broker does that for its own groups, because only a coordinator can write offsets without being a member.
//
// Invariant: a reading is never updated. Newer offsets need a new wait.
type reading struct {
	atMs        int64           // before the first question
	image       *metadata.Image // the offsets are for its topics
	coordinated []int32
	groups      map[string]*readGroup
	listed      map[string]sourceGroup // all groups of this broker; nil if the source may have others
	// lacksTopic says that a group has offsets in a topic that is yet to be created here, so these are missing.
	lacksTopic bool
	failure    error // why groups or offsets may be missing
}

// readGroup is a group in a reading.
type readGroup struct {
	mirrorapi.Group // as it will be reported; the commit completes it
	offsets         []sourceOffset
	// leftOver has the offsets that the source lacks: it has deleted them, or clients have committed them here, as in a
	// rehearsal.
	leftOver []group.MirroredOffset
	settings map[string]string
}

// copiedShare is what this broker has last written for a share group, and the group's epoch afterwards.
//
// A share group has no mark on copied offsets, and each write of them resets its state. So only changes are written.
type copiedShare struct {
	offsets map[protocol.TopicPartition]copiedStart
	epoch   int32
}

// copiedStart is a start offset, and the version of its topic's state at the time. In another version the topic may
// have been deleted with the group's state, so the offset is written again.
type copiedStart struct {
	group.SharedPartition
	version int64
}

// groupLoop copies the offsets and the settings of groups; see hold.go.
//
// A round that waits is not replaced by a newer one. With a mirror that is always behind, no reading would ever count.
func (l *link) groupLoop(ctx context.Context) {
	var settingsAt time.Time
	for pace.Sleep(ctx, l.interval()) == nil {
		v, m := l.source.view.Load(), l.mirror.Load()
		if v == nil || m.Paused {
			continue
		}
		takesOffsets := func(t *metadata.Topic) bool { return l.takesOffsets(t, v) }
		if m.Closed && !slices.ContainsFunc(topicsOf(l.Metadata.Image(), l.name), takesOffsets) {
			continue // after a failover, the status keeps the times of the last offsets
		}
		if time.Since(settingsAt) >= settingsIntervals*l.interval() {
			settingsAt = time.Now()
			l.forgetGroupSettings()
		}
		l.noteRound(copyOffsets, l.copyGroups(ctx, l.readGroups(ctx, v, nil)))
	}
}

// copyGroups waits until a reading counts, and commits it.
//
// A reading with a failure is committed too. Its offsets are valid, although others are missing.
func (l *link) copyGroups(ctx context.Context, r *reading) error {
	if len(r.groups) == 0 {
		l.setHold(offsetsRank, nil)
	} else {
		l.announce(r)
		if err := l.awaitResults(ctx, offsetsRank); err != nil {
			return cmp.Or(r.failure, err)
		}
	}
	err := l.commit(ctx, r, r.failure == nil && !r.lacksTopic)
	return cmp.Or(r.failure, err)
}

// takesOffsets reports whether a topic's committed offsets follow the source's. They do after a promotion too, because
// consumers stay at the source until its brokers stop.
func (l *link) takesOffsets(t *metadata.Topic, v *view) bool {
	if !t.BelongsTo(l.name) {
		return false
	}
	isAtSource := v.topics[t.Name] != nil && v.topics[t.Name].TopicID == t.ID
	isPromoted := t.Mirror.Planned && t.Mirror.State != metadata.MirrorDraining
	return isAtSource && (t.Mirror.State == metadata.Mirroring || isPromoted)
}

// readGroups reads the groups that this broker coordinates, with their offsets in the topics of only, or in all if that
// is nil.
//
// It returns what it could read, and the first error in failure. One broker of the source that does not respond then
// delays only its own groups.
func (l *link) readGroups(ctx context.Context, v *view, only map[string]map[int32]int64) *reading {
	m := l.mirror.Load()
	r := &reading{atMs: l.nowMs(), image: l.Metadata.Image(), groups: map[string]*readGroup{}}
	copied, own := l.presentOffsets(r.image, v, only)
	listed, listErr := l.source.listGroups(ctx, v, m.Groups)
	if listErr == nil {
		listErr = l.addUnlistedGroups(ctx, v, listed, sortedKeys(copied))
	}
	var topicErr error
	if len(listed) > 0 {
		topicErr = l.EnsureTopic(ctx, group.OffsetsTopic)
	}

	// Every broker lists all groups, and asks for the offsets of its own only.
	r.coordinated = l.Groups.LoadedPartitions()
	maps.DeleteFunc(listed, func(name string, _ sourceGroup) bool {
		_, code := l.Groups.Partition(name)
		return code != protocol.None
	})
	if listErr == nil {
		r.listed = listed
	}
	offsets, readErr := l.source.readOffsets(ctx, v, listed)

	// A group is kept if it has offsets in copied topics, or if the plans have to warn of it.
	gaps, absent := newGaps(m, v), map[string]bool{}
	if readErr != nil { // the source may have offsets that it has not sent
		copied, own = nil, nil
	}
	for name, all := range offsets {
		g := &readGroup{Group: mirrorapi.Group{Name: name, IsShare: listed[name].isShare(),
			Lacks: gaps.lacks(name, listed[name], all)}}
		for _, o := range all {
			t := r.image.Topic(o.Topic)
			isWanted := l.takesOffsets(t, v) && (only == nil || only[o.Topic] != nil)
			// A share group has no mark on copied offsets, so it follows only while it cannot have worked here.
			isTooLate := g.IsShare && !t.IsMirror()
			if isWanted && !isTooLate && int(o.Partition) < len(t.Mirror.Partitions) {
				g.offsets = append(g.offsets, o)
			}
			if t == nil && o.offset > 0 {
				absent[o.Topic] = true
			}
		}
		// A group that exists only here keeps the offsets that its clients have committed.
		present := copied[name]
		if isAtSource := len(all) > 0 || !listed[name].isUnlisted; isAtSource {
			present = append(present, own[name]...)
		}
		g.leftOver = withoutPartitionsOf(present, all)
		if len(g.offsets)+len(g.leftOver)+len(g.Lacks) > 0 {
			r.groups[name] = g
		} else if len(all) == 0 && readErr == nil {
			delete(r.listed, name) // so it is forgotten, even while no round is complete
		}
	}
	r.lacksTopic = slices.ContainsFunc(sortedKeys(absent), func(topic string) bool { return isAwaited(m, v, topic) })
	settingsErr := l.readGroupSettings(ctx, v, r)
	r.failure = cmp.Or(listErr, topicErr, readErr, settingsErr)
	return r
}

// presentOffsets returns, by group, the partitions of read-only topics that have a committed offset here: those that the
// mirror has copied, and those that a client has committed.
func (l *link) presentOffsets(image *metadata.Image, v *view, only map[string]map[int32]int64) (copied, own map[string][]group.MirroredOffset) {
	copied, own = map[string][]group.MirroredOffset{}, map[string][]group.MirroredOffset{}
	for o := range l.Groups.CommittedOffsets() {
		t := image.Topic(o.Topic)
		isWanted := l.takesOffsets(t, v) && (only == nil || only[o.Topic] != nil)
		if !isWanted || !t.IsMirror() {
			continue
		}
		to, tp := own, protocol.TopicPartition{Topic: o.Topic, Partition: o.Partition}
		if o.IsMirrored {
			to = copied
		}
		to[o.Group] = append(to[o.Group], group.MirroredOffset{TopicPartition: tp, SinceMs: t.Mirror.SinceMs})
	}
	return copied, own
}

// withoutPartitionsOf removes those of own in whose partitions the source has an offset.
func withoutPartitionsOf(own []group.MirroredOffset, theirs []sourceOffset) []group.MirroredOffset {
	if len(own) == 0 {
		return nil
	}
	has := map[protocol.TopicPartition]bool{}
	for _, o := range theirs {
		has[o.TopicPartition] = true
	}
	return slices.DeleteFunc(own, func(o group.MirroredOffset) bool { return has[o.TopicPartition] })
}

// isAwaited reports whether a topic that this cluster lacks will be created, and offsets wait for it.
func isAwaited(m *metadata.Mirror, v *view, topic string) bool {
	isSelected := v.topics[topic] != nil && selects(m, topic)
	return isSelected && willGetRecords(m, nil, v, topic) && !mirrorapi.Matches(m.Ignored, topic)
}

// addUnlistedGroups adds the groups that no broker of the source has listed, if they were in the last round or are among
// those that have copied offsets here.
//
// Such a group may only be on its way to another coordinator. It is forgotten when its coordinator says that it has no
// offsets. Until then it holds the log start offsets back.
func (l *link) addUnlistedGroups(ctx context.Context, v *view, listed map[string]sourceGroup, copied []string) error {
	l.mu.Lock()
	known := l.groups
	l.mu.Unlock()
	patterns := l.mirror.Load().Groups
	names := slices.Compact(slices.Sorted(slices.Values(append(sortedKeys(known), copied...))))
	unlisted := slices.DeleteFunc(names, func(name string) bool {
		_, isListed := listed[name]
		return isListed || !mirrorapi.Matches(patterns, name)
	})
	addresses, err := l.source.findGroups(ctx, v, unlisted)
	for name, address := range addresses {
		g := sourceGroup{coordinator: address, isUnlisted: true}
		if known[name].IsShare {
			g.protocolType = shareProtocol
		}
		listed[name] = g
	}
	return err
}

// forgetGroupSettings makes the next reading ask the source for all settings again.
func (l *link) forgetGroupSettings() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.groupSettings = nil
}

// readGroupSettings adds the settings to a reading. It asks the source only for groups whose settings it does not
// remember.
//
// Settings change rarely, and a request for thousands of groups is large. groupLoop makes it forget them in every sixth
// round.
func (l *link) readGroupSettings(ctx context.Context, v *view, r *reading) error {
	all := map[string]described{}
	l.mu.Lock()
	maps.Copy(all, l.groupSettings)
	l.mu.Unlock()
	maps.DeleteFunc(all, func(name string, _ described) bool { return r.groups[name] == nil })
	unknown := slices.DeleteFunc(sortedKeys(r.groups), func(name string) bool {
		_, isKnown := all[name]
		return isKnown || name == "" // the group without a name can have offsets, but no settings
	})
	read, err := l.source.describeGroups(ctx, v.from, unknown)
	maps.Copy(all, read)
	for name, g := range r.groups {
		g.settings, g.Note = all[name].settings, settingsNote(all[name])
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.groupSettings = all
	return err
}

// announce adds the new groups of a reading to the status, so that the plan of a failover can say that they have no
// offsets yet.
//
// The first wait of a new mirror lasts as long as the first copy, which can be hours.
func (l *link) announce(r *reading) {
	l.committing.Lock()
	defer l.committing.Unlock()
	reports := l.keptReports(r)
	for name, g := range r.groups {
		if _, isKnown := reports[name]; !isKnown {
			reports[name] = g.Group
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.groups = reports
}

// keptReports returns the earlier reports that still matter, and forgets the other groups. Rounds can stay incomplete
// for days, while groups come and go. The caller holds link.committing.
func (l *link) keptReports(r *reading) map[string]mirrorapi.Group {
	kept := map[string]mirrorapi.Group{}
	for name, g := range l.groups {
		_, isListed := r.listed[name]
		mayExist := r.listed == nil && len(kept) < maxGroups
		if isListed || mayExist {
			kept[name] = g
		}
	}
	maps.DeleteFunc(l.shares, func(name string, _ copiedShare) bool {
		_, isListed := r.listed[name]
		return !isListed && (r.listed != nil || len(l.shares) > maxGroups)
	})
	return kept
}

// errMetadataTooLarge is the problem of a group that the source allows more than this cluster does.
var errMetadataTooLarge = errors.New("the metadata of an offset is longer than offset.metadata.max.bytes: raise that here, " +
	"or leave the group out with `barnabas mirror create --replace --group '*' --group '!NAME'`")

// hasTooLargeMetadata reports whether the coordinator would reject an offset of the group.
func (l *link) hasTooLargeMetadata(g *readGroup) bool {
	most := l.Config().Broker().Group.OffsetMetadataMaxBytes
	return slices.ContainsFunc(g.offsets, func(o sourceOffset) bool {
		return len(o.metadata) > most && len(utf16.Encode([]rune(o.metadata))) > most // Kafka counts Java's characters
	})
}

// commit writes the offsets and the settings of a reading. isAll says that it has every group and every topic.
//
// Only such a reading, with all its groups written, is a complete round. Log start offsets follow complete rounds only:
// a group that was left out may still need the records.
func (l *link) commit(ctx context.Context, r *reading, isAll bool) error {
	// No offset may lie beyond the copy. The wait has not made sure of that for ignored topics, nor for an offset
	// beyond the source's own end. The ends are listed before the lock is taken, because that asks other brokers.
	needed := map[protocol.TopicPartition]bool{}
	for _, g := range r.groups {
		for _, o := range g.offsets {
			if r.image.Topic(o.Topic).IsMirror() {
				needed[o.TopicPartition] = true
			}
		}
	}
	ends := l.localOffsets(ctx, r.image, needed, readUncommitted)

	l.committing.Lock()
	defer l.committing.Unlock()

	// Each group is written by one goroutine, which has its own entries of errs and shares.
	groups := slices.Collect(maps.Values(r.groups))
	errs, shares := make([]error, len(groups)), make([]copiedShare, len(groups))
	inParallel(len(groups), commitsAtOnce, func(i int) {
		shares[i] = l.shares[groups[i].Name]
		errs[i] = l.commitGroup(ctx, r, groups[i], ends, &shares[i])
	})
	settingsErr := l.copyGroupSettings(ctx, groups)
	l.rememberOffsets(r)

	// A group that could not be written keeps its earlier report.
	failure := cmp.Or(errs...)
	reports := l.keptReports(r)
	if isAll && failure == nil {
		clear(reports)
	}
	for i, g := range groups {
		if errs[i] != nil {
			continue
		}
		if g.CopiedMs == 0 {
			g.CopiedMs = l.groups[g.Name].CopiedMs
		}
		reports[g.Name] = g.Group
		if g.IsShare {
			l.shares[g.Name] = shares[i]
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.groups = reports
	if isAll && failure == nil {
		l.lastRound = completeRound{r.atMs, r.coordinated}
	}
	return cmp.Or(failure, settingsErr)
}

// commitGroup writes the offsets of one group, and puts the outcome into g. ends has the high watermarks of this
// cluster.
//
// A group is written as a whole or not at all, because its offsets in several topics belong to one moment of its job.
// An offset in a topic that is writable here is limited to the end of the copied batches: the records after that are
// not the source's.
func (l *link) commitGroup(ctx context.Context, r *reading, g *readGroup, ends map[protocol.TopicPartition]int64,
	share *copiedShare) error {
	if l.hasTooLargeMetadata(g) {
		g.Problem = errMetadataTooLarge.Error()
		return nil
	}
	image, ignored := l.Metadata.Image(), l.mirror.Load().Ignored
	var offsets []group.MirroredOffset
	isCopying := false
	for _, o := range g.offsets {
		t := r.image.Topic(o.Topic)
		end, ok := ends[o.TopicPartition]
		if !t.IsMirror() {
			end, ok = t.Mirror.Partitions[o.Partition].End, true
		}

		// The lock is held, and the topic is in the state of the reading. So a switch lowers its offsets only after
		// this commit.
		now := image.TopicByID(t.ID)
		isUnchanged := now.BelongsTo(l.name) && now.Mirror.Version == t.Mirror.Version
		if !ok || !isUnchanged || ctx.Err() != nil {
			return errors.New("a partition of this cluster has no leader, or has just changed")
		}
		// Metadata can name finished offsets after the committed one. New records would get those that the copy lacks.
		isMirroring := t.Mirror.State == metadata.Mirroring
		mayLackRecords := isMirroring && mirrorapi.Matches(ignored, o.Topic)
		if o.offset > end || mayLackRecords {
			o.offset, o.metadata = min(o.offset, end), ""
		}
		isCopying = isCopying || isMirroring
		offsets = append(offsets, group.MirroredOffset{TopicPartition: o.TopicPartition, TopicID: t.ID, Offset: o.offset,
			Metadata: o.metadata, SinceMs: t.Mirror.SinceMs, OnlyForward: !t.IsMirror()})
	}
	var err error
	if g.IsShare {
		g.InUse, err = l.commitShareOffsets(g.Name, offsets, share)
	} else {
		g.InUse, err = l.commitOffsets(g.Name, offsets)
	}
	// The group would skip the records below a left-over offset. A source that deletes or hides a whole topic also sends no
	// offsets for it, and these stay with the copy. The wait for the results has read a view that is newer than the offsets.
	v := l.source.view.Load()
	g.leftOver = slices.DeleteFunc(g.leftOver, func(o group.MirroredOffset) bool { return !l.takesOffsets(image.Topic(o.Topic), v) })
	if len(g.leftOver) > 0 && !g.InUse && err == nil {
		g.InUse, err = l.Groups.DeleteMirrored(g.Name, g.leftOver)
	}

	// A group that runs here is expected after a switch. Before it, that is a mistake which would show only at the
	// failover.
	g.Detached = g.InUse && (isCopying || len(g.leftOver) > 0)
	if g.InUse {
		g.Topics = map[string]bool{}
		for _, o := range slices.Concat(offsets, g.leftOver) {
			g.Topics[o.Topic] = true
		}
	}
	if !g.InUse && err == nil {
		g.CopiedMs = r.atMs
	}
	return err
}

// commitOffsets writes the offsets of a consumer group in parts that fit into a batch. Each offset is valid by itself,
// so a failure between two parts only leaves some of them older.
func (l *link) commitOffsets(name string, offsets []group.MirroredOffset) (inUse bool, err error) {
	for part := range slices.Chunk(offsets, offsetsInCommit) {
		isPartInUse, err := l.Groups.CommitMirrored(name, part)
		if err != nil {
			return false, err
		}
		inUse = inUse || isPartInUse
	}
	return inUse, nil
}

// commitShareOffsets writes the start offsets that have changed since last. It writes all if the group has had members
// since then.
func (l *link) commitShareOffsets(name string, offsets []group.MirroredOffset,
	last *copiedShare) (inUse bool, err error) {
	next := copiedShare{offsets: map[protocol.TopicPartition]copiedStart{}, epoch: l.Groups.ShareGroupEpoch(name)}
	if next.epoch == last.epoch {
		maps.Copy(next.offsets, last.offsets) // a failed topic is not in the reading, and the plan of a failover needs its offsets
	}
	image := l.Metadata.Image()
	maps.DeleteFunc(next.offsets, func(_ protocol.TopicPartition, c copiedStart) bool {
		return !image.TopicByID(c.TopicID).IsMirror()
	})
	var changed []group.SharedPartition
	for _, o := range offsets {
		t := image.TopicByID(o.TopicID)
		if !t.IsMirror() {
			continue
		}
		p := group.SharedPartition{Topic: o.Topic, TopicID: o.TopicID, Partition: o.Partition, StartOffset: o.Offset}
		if start := (copiedStart{p, t.Mirror.Version}); start != next.offsets[o.TopicPartition] {
			next.offsets[o.TopicPartition] = start
			changed = append(changed, p)
		}
	}
	if len(changed) > 0 {
		next.epoch, inUse, err = l.Groups.MirrorShareOffsets(name, changed)
	}
	if inUse || err != nil {
		next = copiedShare{}
	}
	*last = next
	return inUse, err
}

// copyGroupSettings gives the groups that follow the source its settings. A key that only this cluster has stays. A
// setting that this cluster rejects becomes the problem of its group.
//
// Settings come after the offsets and only with them. A group that is in use here, or whose offsets the coordinator has
// rejected, gets none.
func (l *link) copyGroupSettings(ctx context.Context, groups []*readGroup) error {
	image, byName := l.Metadata.Image(), map[string]*readGroup{}
	room := maxGroupsWithSettings - len(image.ConfigNames(metadata.GroupResource))
	var alterations []metadata.ConfigAlteration
	for _, g := range groups {
		if g.CopiedMs == 0 || len(g.offsets) == 0 || len(g.settings) == 0 {
			continue
		}
		a := metadata.ConfigAlteration{Resource: metadata.ConfigResource{Type: metadata.GroupResource, Name: g.Name}}
		here := image.Config(metadata.GroupResource, g.Name)
		if len(here) == 0 {
			if room <= 0 || len(g.Name) > maxNameBytes {
				g.Problem = "its settings are not copied: its name is too long, or too many groups have settings"
				continue
			}
			room--
		}
		settings := allowedGroupSettings(image, l.name, g.settings, here)
		if g.settings[deadLetterTopicKey] != "" && g.Problem == "" {
			g.Problem = l.deadLetterProblem(image, cmp.Or(settings[deadLetterTopicKey], here[deadLetterTopicKey]))
		}
		for _, key := range sortedKeys(settings) {
			if here[key] != settings[key] {
				a.Changes = append(a.Changes, metadata.ConfigChange{Name: key, Value: new(settings[key])})
			}
		}
		if len(a.Changes) > 0 {
			byName[g.Name] = g
			alterations = append(alterations, a)
		}
	}
	if len(byName) == 0 {
		return nil
	}
	results, err := l.alterGroups(ctx, alterations)
	for _, result := range results {
		if g := byName[result.Resource.Name]; g != nil && result.Err != nil {
			g.Problem = "this cluster rejects its settings: " + describe(result.Err)
		}
	}
	return err
}

// inspectGroups returns the groups that this broker coordinates, with what they would read up to the given ends. It
// goes by the committed offsets, so it also knows them after a restart without the source.
//
// Unread is how much a group can repeat: it may have processed all these records at the source since its offsets were
// read.
func (l *link) inspectGroups(image *metadata.Image, ends map[string]map[int32]int64) []mirrorapi.Group {
	l.committing.Lock()
	defer l.committing.Unlock()
	groups := map[string]mirrorapi.Group{}
	isAsked := func(topic string) bool { return ends[topic] != nil }
	for name, g := range l.groups {
		if !slices.ContainsFunc(sortedKeys(g.Topics), isAsked) {
			g.InUse, g.Detached = false, false // the offsets that it keeps are in other topics
		}
		groups[name] = g
	}

	// filled counts, by group and topic, the partitions that have both an offset and records.
	filled := map[string]map[string]int{}
	add := func(g mirrorapi.Group, topic string, end, offset int64) {
		g.Unread += max(0, end-offset)
		groups[g.Name] = g
		count := filled[g.Name][topic]
		if end > 0 {
			count++
		}
		putNested(filled, g.Name, topic, count)
	}
	for o := range l.Groups.CommittedOffsets() {
		if end, ok := ends[o.Topic][o.Partition]; ok {
			g := groups[o.Group]
			g.Name, g.InUse = o.Group, g.InUse || !o.IsMirrored
			add(g, o.Topic, end, o.Offset)
		}
	}
	for name, share := range l.shares {
		for _, p := range share.offsets {
			if end, ok := ends[p.Topic][p.Partition]; ok {
				g := groups[name]
				g.Name, g.IsShare = name, true
				add(g, p.Topic, end, p.StartOffset)
			}
		}
	}

	withRecords := map[string]int{}
	for topic, partitions := range ends {
		for _, end := range partitions {
			if end > 0 {
				withRecords[topic]++
			}
		}
	}
	aheadUntilMs := l.aheadUntilMs(image)
	for name, g := range groups {
		untilMs := aheadUntilMs
		for topic, count := range filled[name] {
			g.LacksOffsets = g.LacksOffsets || count < withRecords[topic]
			// The group may have put the records of a hole into a changelog, for which its other changelogs do not
			// wait.
			untilMs = max(untilMs, image.Topic(topic).Mirror.HoleMs)
		}
		g.MayBeAhead = g.CopiedMs > 0 && g.CopiedMs <= untilMs
		groups[name] = g
	}
	return slices.Collect(maps.Values(groups))
}

// aheadUntilMs returns the last time at which a topic has begun to copy, has given up records or has stopped being
// ignored. Offsets that were read before have not waited for its results.
func (l *link) aheadUntilMs(image *metadata.Image) int64 {
	m := image.Mirror(l.name)
	latest := m.AheadUntilMs
	for _, t := range topicsOf(image, l.name) {
		if !mirrorapi.Matches(m.Ignored, t.Name) {
			latest = max(latest, t.Mirror.SinceMs)
		}
	}
	return latest
}

// inParallel calls f for each number below count, with at most so many calls at a time.
func inParallel(count, most int, f func(i int)) {
	var g errgroup.Group
	g.SetLimit(most)
	for i := range count {
		g.Go(func() error {
			f(i)
			return nil
		})
	}
	_ = g.Wait() // no call returns an error
}
