package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shortTombstoneLife is the delete.retention.ms below which the plan warns: a first copy or a break can easily take
// longer.
const shortTombstoneLife = time.Hour

// creation is the plan of a new or replaced mirror.
//
// The plan and the creation run the same code, so the plan shows each rejection. Only the brokers can make it: they have
// the files of the login, and the operator's machine may have no route to the source.
type creation struct {
	*Service
	mirrorapi.Definition
	isDryRun bool
	image    *metadata.Image
	source   *source
	view     *view

	report   mirrorapi.Report
	synced   []metadata.MirrorTopicChange // the topics to create or keep
	reversed []metadata.MirrorTopicChange // those of this cluster that become mirrors
}

// create checks a mirror against its source and this cluster. It creates the mirror unless that is a dry run or a topic
// cannot be copied.
func (s *Service) create(ctx context.Context, d mirrorapi.Definition, isDryRun bool) (mirrorapi.Report, error) {
	d.Mirror.Client, d.Mirror.SourceCluster = d.Login, ""
	put := metadata.MirrorChange{Op: metadata.PutMirror, Mirror: d.Mirror, Keeps: d.Keeps, ValidateOnly: isDryRun}
	c := &creation{Service: s, Definition: d, isDryRun: isDryRun, image: s.Metadata.Image()}
	if err := c.completeDefinition(); err != nil {
		return c.report, err
	}
	if d.Mirror.ChangesOnlyPace(d.Keeps) && !d.Reverse {
		_, err := s.change(ctx, put)
		return c.report, err
	}
	c.source = s.newSource(new(c.Mirror))
	defer c.source.close()
	if err := c.plan(ctx); err != nil {
		return c.report, err
	}

	// The controller checks the topics against names, limits and tenants of this cluster. It creates none yet: the link
	// does that, as for later topics. It takes the kept options from its own image, which may be newer.
	put.Mirror.SourceCluster, put.Topics, put.ValidateOnly = c.Mirror.SourceCluster, c.synced, true
	rejected, err := s.change(ctx, put)
	if err != nil {
		return c.report, err
	}
	maps.Copy(c.report.Skipped, rejected)
	if isDryRun || len(c.report.Skipped) > 0 {
		return c.report, nil
	}
	put.ValidateOnly = false
	if _, err := s.change(ctx, put); err != nil {
		return c.report, err
	}
	return c.report, firstRejection(s.change(ctx, changeOf(metadata.ReverseTopics, c.Mirror.Name, c.reversed)))
}

func (c *creation) notef(format string, args ...any) {
	c.report.Notes = append(c.report.Notes, fmt.Sprintf(format, args...))
}

// plan asks the source, and fills report, synced and reversed. It changes nothing.
func (c *creation) plan(ctx context.Context) (err error) {
	m := &c.Mirror
	c.view, err = c.source.refresh(ctx, true)
	if err != nil {
		return fmt.Errorf("broker %d cannot reach the source: %w", c.NodeID, err)
	}
	m.SourceCluster = c.view.clusterID
	c.report.Mirror, c.report.LeftOut = *m, leftOutTopics(m, c.view)
	if err := c.planGroups(ctx); err != nil {
		return err
	}
	if err := c.planACLs(ctx); err != nil {
		return err
	}
	if err := c.planTopics(ctx); err != nil {
		return err
	}

	// The first mirror moves this cluster's producer ids to a range of their own. Ids that were handed out before stay
	// in use.
	mayHaveProducers := c.image.LowestProducerID() == 0 && c.image.TopicCount() > 0
	if mayHaveProducers && !c.Reverse {
		c.notef("producers that use this cluster now may have the same ids as the source's: restart them before they write to these topics")
	}
	return nil
}

// completeDefinition adds the options that a replaced mirror keeps, and checks what needs no response from the source.
//
// A replaced mirror must go on selecting its read-only topics. Nothing would copy them, and no plan would name them.
func (c *creation) completeDefinition() (err error) {
	m, old := &c.Mirror, c.image.Mirror(c.Mirror.Name)
	if old != nil && !c.Replace {
		return fmt.Errorf("the mirror '%s' exists: add --replace to change it", m.Name)
	}
	c.Mirror, err = m.Replacing(old, c.Keeps)
	if err != nil {
		return err
	}
	c.report = mirrorapi.Report{Mirror: *m, Skipped: map[string]string{}, Notes: replacementNotes(old, m)}
	for _, t := range topicsOf(c.image, m.Name) {
		if t.IsMirror() && !selects(m, t.Name) {
			return fmt.Errorf("the patterns leave out %s, which is being copied: promote it, fail it over, or delete it first",
				t.Name)
		}
	}
	return checkPatterns(slices.Concat(m.Topics, m.Groups, m.Positions, m.Ignored))
}

func checkPatterns(patterns []string) error {
	for _, pattern := range patterns {
		if _, err := path.Match(pattern, ""); err != nil {
			return fmt.Errorf("'%s' is not a valid pattern", pattern)
		}
	}
	return nil
}

// replacementNotes names what --replace changes.
func replacementNotes(old, next *metadata.Mirror) (notes []string) {
	if old == nil {
		return nil
	}
	noteChange := func(option string, from, to any) {
		if fmt.Sprint(from) != fmt.Sprint(to) {
			notes = append(notes, fmt.Sprintf("%s changes from %v to %v", option, from, to))
		}
	}
	noteChange("the selection of topics", old.Topics, next.Topics)
	noteChange("--group", old.Groups, next.Groups)
	noteChange("--positions", old.Positions, next.Positions)
	noteChange("--ignore", old.Ignored, next.Ignored)
	noteChange("--rate", old.BytesPerSecond, next.BytesPerSecond)
	for _, d := range old.Deleted {
		if len(next.Deleted) == 0 && selects(next, d.Name) {
			notes = append(notes, d.Name+" was deleted here, and is copied again")
		}
	}
	if old.Closed != next.Closed {
		notes = append(notes, "new topics of the source are copied again")
	} else if old.Paused {
		notes = append(notes, "it stays paused until `barnabas mirror resume`")
	}
	return notes
}

// planGroups lists the groups that read a topic of the mirror, with what they would lack.
func (c *creation) planGroups(ctx context.Context) error {
	m := &c.Mirror
	listed, err := c.source.listGroups(ctx, c.view, m.Groups)
	if hidden, ok := errors.AsType[*hiddenGroups](err); ok {
		return fmt.Errorf("cannot list the groups '%s' of the source: %w", hidden.pattern, err)
	}
	if err != nil {
		return fmt.Errorf("cannot list the groups of the source: %w", err)
	}
	if !c.isDryRun {
		return nil // the rest rejects nothing, and only the plan shows it
	}
	offsets, err := c.source.readOffsets(ctx, c.view, listed)
	if err != nil {
		c.notef("the offsets of some groups cannot be read now, so the plan may lack them: %s", describe(err))
	}
	gaps, groups := newGaps(m, c.view), map[string]mirrorapi.Group{}
	isSelected := func(o sourceOffset) bool { return c.view.topics[o.Topic] != nil && selects(m, o.Topic) }
	for name, all := range offsets {
		g := mirrorapi.Group{Name: name, IsShare: listed[name].isShare(), Lacks: gaps.lacks(name, listed[name], all)}
		if len(g.Lacks) > 0 || slices.ContainsFunc(all, isSelected) {
			groups[name] = g
		}
	}
	names := sortedKeys(groups)
	settings, err := c.source.describeGroups(ctx, c.view.from, names)
	if err != nil {
		return fmt.Errorf("cannot read the settings of groups: %w", err)
	}
	for _, name := range names {
		g := groups[name]
		g.Note = settingsNote(settings[name])
		c.report.GroupStates = append(c.report.GroupStates, g)
	}
	return nil
}

// planACLs checks that both sides can serve --acls.
func (c *creation) planACLs(ctx context.Context) error {
	if !c.Mirror.ACLs {
		return nil
	}
	authorizer := c.Security().Authorizer
	if authorizer == nil {
		return errors.New("this cluster has no authorizer, so copied ACLs would have no effect")
	}
	resources, err := c.source.describeACLs(ctx, c.view)
	if err != nil {
		return fmt.Errorf("cannot read the ACLs of the source, which needs an authorizer there and Describe on the cluster: %w", err)
	}
	c.notef("users, and ACLs on the cluster and on transactional ids, are not copied")
	if c.Reverse {
		c.notef("this cluster's own ACLs stay in force, unless the source has the same: compare `barnabas acl list` of both")
	}
	if authorizer.DryRun {
		c.report.AddACLProblems("none has an effect here: set barnabas.acl.dry.run=false")
	}
	return c.planPrincipals(ctx, resources)
}

// planPrincipals reports the ACLs that cannot have their effect here.
func (c *creation) planPrincipals(ctx context.Context, resources []kmsg.DescribeACLsResponseResource) error {
	principals, err := c.readPrincipals(ctx, sourceBroker{c.source, c.view.from}, resources, nil)
	if err != nil || principals.here == nil {
		return err
	}
	if principals.source != nil && principals.source.Authorizer != nil && len(principals.source.Authorizer.Groups) > 0 {
		c.notef("an ACL for a group of %s is copied for each member, unless the group has the same members here", metadata.PrincipalGroupsKey)
	}
	groups, err := c.source.listGroups(ctx, c.view, c.Mirror.Groups)
	if err != nil {
		return fmt.Errorf("cannot list the groups of the source: %w", err)
	}
	_, problems, err := copiedACLs(resources, map[acl.ResourceType][]string{
		acl.TopicResource: slices.DeleteFunc(sortedKeys(c.view.topics), func(name string) bool { return !selects(&c.Mirror, name) }),
		acl.GroupResource: groupsWithACLs(&c.Mirror, c.image, resources, groups, principals),
	}, *principals)
	if err != nil {
		c.report.AddACLProblems(err.Error())
	}
	for _, text := range sortedKeys(problems) {
		c.report.AddACLProblems(fmt.Sprintf("%s (such as for %.300s)", text, problems[text]))
	}
	return nil
}

// checkEachPatternSelects rejects a pattern that selects no topic, because it may be mistyped or lack a permission.
func (c *creation) checkEachPatternSelects(chosen []string) error {
	for _, pattern := range c.Mirror.Topics {
		matches := func(name string) bool { return mirrorapi.Matches([]string{pattern}, name) }
		if strings.HasPrefix(pattern, "!") || slices.ContainsFunc(chosen, matches) {
			continue
		}
		if i := slices.IndexFunc(c.report.LeftOut, matches); i >= 0 {
			return fmt.Errorf("'%s' matches only topics that are left out, such as %s: name them in full",
				pattern, c.report.LeftOut[i])
		}
		return fmt.Errorf("the source has no topic '%s' on which the mirror's user has Describe", pattern)
	}
	return nil
}

// planTopics puts each selected topic into synced, reversed or report.Skipped.
func (c *creation) planTopics(ctx context.Context) error {
	m := &c.Mirror
	names := chooseTopics(m, c.view)
	if err := c.checkEachPatternSelects(names); err != nil && !c.Keeps.Topics {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return c.image.Topic(name) == nil && !m.Creates(c.view.topics[name].TopicID) })
	descriptions, err := c.source.describeTopics(ctx, c.view.from, names)
	if err != nil {
		return err
	}
	var states map[string]mirrorapi.TopicState
	if c.Reverse {
		// A topic without a description is skipped below. The lack of a permission on it would fail the call for all topics.
		readable := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return descriptions[name].err != nil })
		if states, err = c.source.topicStates(ctx, c.view.from, readable); err != nil {
			return err
		}
	}
	for _, name := range names {
		// A topic that cannot be copied does not end the plan, so that one run names all of them.
		change, err := c.topicChange(c.view, name, descriptions[name])
		if err == nil {
			err = c.planTopic(change, states[name])
		}
		if err != nil {
			c.report.Skipped[name] = describe(err)
		}
		c.report.TopicStates = append(c.report.TopicStates, c.describePlanned(change, descriptions[name]))
	}
	if c.Reverse {
		if err := c.planReversal(ctx, states); err != nil {
			return err
		}
	}
	positions := slices.DeleteFunc(names, func(name string) bool { return rankOf(m, name) != positionsRank })
	if len(positions) > 1 {
		c.notef("%d topics count as having positions, and do not wait for each other: "+
			"if a job writes results to one, add --positions '!TOPIC'", len(positions))
	}
	return nil
}

// planTopic returns why a topic cannot be copied. theirs is its state at the source, if the mirror is a failback.
//
// A topic with the source's id that takes writes here has been on both sites. It may become the copy only if the source
// has taken it over later than this cluster, because the copy gives up its own records.
func (c *creation) planTopic(change metadata.MirrorTopicChange, theirs mirrorapi.TopicState) error {
	permissions := c.view.topics[change.Name].AuthorizedOperations
	if permissions != request.OperationsNotAsked && permissions&(1<<acl.Read) == 0 {
		return errors.New("the mirror's user lacks Read on it")
	}
	t := c.image.Topic(change.Name)
	takesWrites := t != nil && t.ID == change.ID && !t.IsMirror()
	staysWritable := t.BelongsTo(c.Mirror.Name) && !c.Reverse
	switch {
	case !takesWrites || staysWritable: // the controller rejects another topic with this name
		c.synced = append(c.synced, change)
		return nil
	case !c.Reverse:
		return errors.New("this cluster has the same topic, and takes writes for it: --reverse makes it the copy")
	case theirs.State != metadata.MirrorWritable && t.BelongsTo(c.Mirror.Name):
		return errors.New("the source has not promoted it or failed it over: `barnabas mirror undo` makes it follow again")
	case theirs.State != metadata.MirrorWritable:
		return errors.New("the source has not promoted it or failed it over")
	case t.Mirror != nil && t.Mirror.Partitions[0].OwnEpoch > theirs.OwnEpoch:
		return errors.New("this cluster has taken it over after the source, and has the newer records: run the command against the other site")
	case (t.IsEncrypted() || metadata.IsTrue(change.Settings[metadata.EncryptionKey])) && !c.InClear:
		return errors.New("it is encrypted, and the files with the records that it gives up would not be: add --save-in-clear")
	}
	c.reversed = append(c.reversed, c.reversalOf(change))
	return nil
}

// describePlanned returns the row of a topic, and notes what will differ from the source. The State of the row is that
// of a topic which the mirror has already and does not change.
func (c *creation) describePlanned(change metadata.MirrorTopicChange, d described) mirrorapi.Topic {
	row := mirrorapi.Topic{Name: change.Name, PartitionCount: int(change.Partitions),
		HasPositions: rankOf(&c.Mirror, change.Name) > resultsRank,
		Replicas:     int(c.image.MirrorReplicas(&c.Mirror, change.Replicas))}
	t := c.image.Topic(change.Name)
	if t != nil {
		row.Replicas = len(t.Partitions[0].Replicas)
	}
	if t.BelongsTo(c.Mirror.Name) && !c.Reverse {
		row.State = t.Mirror.State
	}
	if row.Replicas < int(change.Replicas) {
		c.notef("%s has the replication factor %d at the source, and %d here", row.Name, change.Replicas, row.Replicas)
	}
	if len(d.left) > 0 {
		c.notef("these settings of %s are not copied: %s", row.Name, strings.Join(d.left, ", "))
	}
	if life := tombstoneLifeMs(d.settings); life < shortTombstoneLife.Milliseconds() {
		c.notef("%s has delete.retention.ms=%d: a copy that is behind for longer may keep keys that the source has deleted",
			row.Name, life)
	}
	return row
}
