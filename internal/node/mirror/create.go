package mirror

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/client/mirrorctl"
	"github.com/barnabas-broker/barnabas/metadata"
)

// create checks a mirror against its source and this cluster. It creates the mirror unless that is a dry run or a topic cannot be copied.
func (s *Service) create(ctx context.Context, c mirrorctl.Command) (r mirrorapi.Report, err error) {
	image, m := s.Image(), &c.Mirror
	if image.Mirror(m.Name) != nil && !c.Replace {
		return r, fmt.Errorf("the mirror '%s' exists: add --replace to change it", m.Name)
	}
	for _, t := range topicsOf(image, m.Name) {
		if t.IsMirror() && !selects(m, t.Name) {
			return r, fmt.Errorf("the patterns leave out %s, which is being copied: promote it, fail it over, or delete it first", t.Name)
		}
	}
	m.SourceCluster = ""
	from := s.newSource(m)
	defer from.close()
	v, err := from.refresh(ctx, true)
	if errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w; it may expect TLS or a login, see --from-config", err)
	}
	if err != nil {
		return r, fmt.Errorf("broker %d cannot reach the source: %w", s.NodeID, err)
	}
	m.SourceCluster = v.clusterID
	r = mirrorapi.Report{Mirror: *m, Skipped: map[string]string{}, Notes: replacementNotes(image.Mirror(m.Name), m)}
	if err := s.checkGroupsAndACLs(ctx, from, v, &r); err != nil {
		return r, err
	}
	var reversed []metadata.MirrorTopicChange
	if c.Topics, reversed, err = s.checkTopics(ctx, from, v, c, &r); err != nil {
		return r, err
	}
	if image.LowestProducerID() == 0 && image.TopicCount() > 0 && !c.Reverse {
		r.Notes = append(r.Notes, "producers that use this cluster now may have the same ids as the source's: restart them before they write to these topics")
	}
	check := c.MirrorChange
	check.ValidateOnly = true
	refused, err := s.change(ctx, check)
	if maps.Copy(r.Skipped, refused); err != nil || c.ValidateOnly || len(r.Skipped) > 0 {
		return r, err
	}
	if _, err := s.change(ctx, c.MirrorChange); err != nil {
		return r, err
	}
	return r, firstRefusal(s.change(ctx, metadata.MirrorChange{Op: metadata.ReverseTopics, Mirror: metadata.Mirror{Name: m.Name}, Topics: reversed}))
}

// replacementNotes names what --replace changes although the command line may not mention it.
func replacementNotes(old, next *metadata.Mirror) (notes []string) {
	if old == nil {
		return nil
	}
	noteIf := func(holds bool, text string) {
		if holds {
			notes = append(notes, text)
		}
	}
	noteIf(old.ACLs && !next.ACLs, "ACLs no longer follow the source: --acls keeps that")
	noteIf(old.BytesPerSecond > 0 && next.BytesPerSecond == 0, "the rate is no longer limited: --rate keeps that")
	noteIf(!slices.Equal(old.Groups, next.Groups), fmt.Sprintf("the groups change from %q to %q", old.Groups, next.Groups))
	noteIf(old.ReplicationFactor != next.ReplicationFactor, "new topics get another replication factor")
	noteIf(len(old.Deleted) > 0, "topics that were deleted here are copied again, if they match: "+strings.Join(old.Deleted, ", "))
	noteIf(old.Closed, "new topics of the source are copied again")
	noteIf(old.Paused && !old.Closed, "it stays paused until `barnabas mirror resume`")
	return notes
}

func (s *Service) checkGroupsAndACLs(ctx context.Context, from *source, v *view, r *mirrorapi.Report) error {
	for _, pattern := range slices.Concat(r.Topics, r.Groups) {
		if _, err := path.Match(pattern, ""); err != nil {
			return fmt.Errorf("'%s' is not a valid pattern", pattern)
		}
	}
	groups, err := from.listGroups(ctx, v, r.Groups)
	if err != nil {
		return fmt.Errorf("cannot list the groups of the source: %w", err)
	}
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		if groups[name].isShare {
			r.Notes = append(r.Notes, "the state of the share group "+name+" is not copied")
		} else {
			r.GroupStates = append(r.GroupStates, mirrorapi.Group{Name: name})
		}
	}
	if !r.ACLs {
		return nil
	}
	if s.ACLs == nil {
		return errors.New("this cluster has no authorizer, so copied ACLs would have no effect")
	}
	if _, err := from.describeACLs(ctx, v); err != nil {
		return fmt.Errorf("cannot read the ACLs of the source, which needs an authorizer there and Describe on the cluster: %w", err)
	}
	r.Notes = append(r.Notes, "users, and ACLs on the cluster and on transactional ids, are not copied")
	return nil
}

// checkTopics returns the topics to create or keep, and those of this cluster that become mirrors. It adds the others to r.Skipped.
func (s *Service) checkTopics(ctx context.Context, from *source, v *view, c mirrorctl.Command, r *mirrorapi.Report) (synced, reversed []metadata.MirrorTopicChange, err error) {
	image, names := s.Image(), chooseTopics(&r.Mirror, v)
	for _, pattern := range r.Topics {
		if !strings.HasPrefix(pattern, "!") && !slices.ContainsFunc(names, func(name string) bool { return mirrorapi.Matches([]string{pattern}, name) }) {
			return nil, nil, fmt.Errorf("the source has no topic '%s' on which the mirror's user has Describe", pattern)
		}
	}
	descriptions, err := from.describeTopics(ctx, v.from, names)
	var states map[string]mirrorapi.TopicState
	if err == nil && c.Reverse {
		// A topic without a description is skipped below. The lack of a right on it would fail the call for all topics.
		readable := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return descriptions[name].err != nil })
		states, err = from.topicStates(ctx, v.from, readable)
	}
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		t, rights := image.Topic(name), v.topics[name].AuthorizedOperations
		change, err := s.topicChange(v, name, descriptions[name])
		state := mirrorapi.Topic{Name: name, PartitionCount: int(change.Partitions)}
		switch {
		case err != nil:
			r.Skipped[name] = describe(err)
		case rights != request.OperationsNotAsked && rights&(1<<acl.Read) == 0:
			r.Skipped[name] = "the mirror's user lacks Read on it"
		case t == nil || t.ID != change.ID || t.IsMirror() || t.BelongsTo(r.Name) && !c.Reverse:
			synced = append(synced, change)
		case !c.Reverse:
			r.Skipped[name] = "this cluster has the same topic, and takes writes for it: --reverse makes it the copy"
		case states[name].State != metadata.MirrorStopped:
			r.Skipped[name] = "the source has not promoted it or failed it over"
		case t.Mirror != nil && t.Mirror.Partitions[0].OwnEpoch > states[name].OwnEpoch:
			r.Skipped[name] = "this cluster has taken it over after the source, and has the newer records: run the command against the other site"
		case metadata.IsTrue(image.Config(metadata.TopicResource, name)["remote.storage.enable"]):
			r.Skipped[name] = "it is tiered here, and records in the object store cannot be truncated"
		case t.IsEncrypted() && !c.InClear:
			r.Skipped[name] = "it is encrypted, and the files with the records that it gives up would not be: add --save-in-clear"
		case s.isTrusted(name):
			r.Skipped[name] = "the schema registry cannot follow a truncation: use `barnabas mirror schemas`"
		default:
			reversed, state.Reason = append(reversed, change), "it becomes read-only here, and gives up the records that the source lacks"
		}
		if left := descriptions[name].left; len(left) > 0 {
			r.Notes = append(r.Notes, fmt.Sprintf("these settings of %s are not copied: %s", name, strings.Join(left, ", ")))
		}
		r.TopicStates = append(r.TopicStates, state)
	}
	return synced, reversed, nil
}
