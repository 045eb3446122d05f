// Package mirrorctl implements the operator's commands for mirrors. A mirror copies topics from another cluster, the source; package
// mirror does that inside the brokers.
//
// A [Client] controls one mirror. [Client.Promote] makes the topics writable once they are equal to the source's. [Client.Failover] makes
// them writable as they are, and needs no response from the source. [Client.Undo] makes them follow the source again. The package prints
// nothing.
//
// A command consists of several steps. Each step can be repeated, so an interrupted command can simply be run again. Each step also names
// the version of the topics' state on which it is based, so two commands cannot mix their steps. If another command has changed the mirror
// since this one began, this one fails with [ErrConcurrentChange]; see [metadata.MirrorCommand].
package mirrorctl

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/metadata"
)

// The steps that each broker executes for the partitions that it leads, or the groups that it coordinates.
const (
	List             metadata.MirrorOp = "list"
	Sync             metadata.MirrorOp = "sync"               // copies topics, settings and ACLs now; one broker is enough
	CompareSites     metadata.MirrorOp = "compare-sites"      // lists the differences of the two clusters
	CompareLastKnown metadata.MirrorOp = "compare-last-known" // does so without asking the source
	Inspect          metadata.MirrorOp = "inspect"            // lists open transactions
	Compare          metadata.MirrorOp = "compare"            // says why partitions cannot be promoted
	Settle           metadata.MirrorOp = "settle"             // aborts open transactions, and says where the copied batches end
	CopyOffsets      metadata.MirrorOp = "copy-offsets"       // for topics that still copy, it only checks that this can be done
	LowerOffsets     metadata.MirrorOp = "lower-offsets"      // to the ends in Values
	PlanTruncations  metadata.MirrorOp = "plan-cuts"          // says what partitions must give up to follow the source again
	ApplyTruncations metadata.MirrorOp = "apply-cuts"         // truncates them, and says whether their followers have done so too
)

// Command is a step, or a change for the controller.
type Command struct {
	metadata.MirrorChange
	Replace     bool     // the mirror may exist
	Reverse     bool     // writable topics with the source's ids become mirrors
	InClear     bool     // encrypted ones too; see SaveOptions
	Accept      Accepted // for Reverse
	Truncations map[string]map[int32]mirrorapi.Truncation
}

// The methods of the commands, by the type of their requests. They never change. The other commands have types of their
// own.
var (
	MirrorChanges = map[metadata.MirrorOp]adminapi.Method[mirrorapi.Name, adminapi.None]{
		metadata.DeleteMirror: adminapi.DeleteMirror,
		metadata.PauseMirror:  adminapi.PauseMirror,
		metadata.ResumeMirror: adminapi.ResumeMirror,
	}
	TopicChanges = map[metadata.MirrorOp]adminapi.Method[mirrorapi.Topics, adminapi.None]{
		metadata.CloseMirror:    adminapi.CloseMirror,
		metadata.DrainTopics:    adminapi.DrainMirrorTopics,
		metadata.FailTopics:     adminapi.FailMirrorTopics,
		metadata.RestartTopics:  adminapi.RestartMirrorTopics,
		metadata.DropTopics:     adminapi.DropMirrorTopics,
		metadata.PromoteTopics:  adminapi.PromoteMirrorTopics,
		metadata.FailOverTopics: adminapi.FailOverMirrorTopics,
		metadata.OpenTopics:     adminapi.OpenMirrorTopics,
		metadata.ReturnTopics:   adminapi.ReturnMirrorTopics,
		metadata.RestoreWrites:  adminapi.RestoreMirrorWrites,
	}
	Steps = map[metadata.MirrorOp]adminapi.Method[mirrorapi.Topics, mirrorapi.Report]{
		Inspect:         adminapi.InspectMirror,
		Compare:         adminapi.CompareMirror,
		PlanTruncations: adminapi.PlanMirrorTruncations,
		Settle:          adminapi.SettleMirror,
		CopyOffsets:     adminapi.CopyMirrorOffsets,
		LowerOffsets:    adminapi.LowerMirrorOffsets,
	}
)

// call calls the method of the command.
func (c Command) call(ctx context.Context, to kmsg.Requestor) (r mirrorapi.Report, err error) {
	name := mirrorapi.Name{Mirror: c.Mirror.Name}
	topics := mirrorapi.Topics{Mirror: c.Mirror.Name, Topics: c.Topics, Command: c.Command}
	switch {
	case c.Op == metadata.PutMirror:
		return c.put(ctx, to)
	case c.ValidateOnly:
		return r, fmt.Errorf("the command '%s' has no dry run", c.Op)
	case c.Op == List:
		return oneReport(adminapi.ListMirror.All(ctx, to, name))
	case c.Op == Sync:
		return oneReport(adminapi.SyncMirror.All(ctx, to, name))
	case c.Op == CompareSites, c.Op == CompareLastKnown:
		return oneReport(adminapi.CompareMirrorSites.All(ctx, to, mirrorapi.Comparison{Mirror: c.Mirror.Name, LastKnown: c.Op == CompareLastKnown}))
	case c.Op == ApplyTruncations:
		return adminapi.ApplyMirrorTruncations.Call(ctx, to, mirrorapi.Truncations{Topics: topics, Truncations: c.Truncations})
	case Steps[c.Op].Info != nil:
		return Steps[c.Op].Call(ctx, to, topics)
	case MirrorChanges[c.Op].Info != nil:
		_, err = MirrorChanges[c.Op].Call(ctx, to, name)
	case TopicChanges[c.Op].Info != nil:
		_, err = TopicChanges[c.Op].Call(ctx, to, topics)
	default:
		err = fmt.Errorf("there is no command '%s'", c.Op)
	}
	return r, err
}

// put returns what the mirror would copy. It creates the mirror unless that is a dry run, a topic cannot be copied, or a
// difference is not accepted.
//
// The plan is asked for first even with --execute, because only its response has pages.
func (c Command) put(ctx context.Context, to kmsg.Requestor) (mirrorapi.Report, error) {
	d := mirrorapi.Definition{Mirror: c.Mirror, Login: c.Mirror.Client,
		Replace: c.Replace, Reverse: c.Reverse, InClear: c.InClear, Keeps: c.Keeps}
	r, err := oneReport(adminapi.CheckMirror.All(ctx, to, d))
	if err != nil {
		return r, err
	}
	r.Differences = policy(reversalPolicy).judge(r, r.Differences, nil, c.Accept)
	if c.ValidateOnly || len(r.Skipped) > 0 {
		return r, nil
	}
	if err := CheckAccepted(r.Differences); err != nil {
		return r, err
	}
	_, err = adminapi.PutMirror.Call(ctx, to, d)
	return r, err
}

func oneReport(parts []mirrorapi.Part, err error) (mirrorapi.Report, error) {
	if err != nil {
		return mirrorapi.Report{}, err
	}
	reports := mirrorapi.Join(parts)
	if len(reports) != 1 {
		return mirrorapi.Report{}, fmt.Errorf("the broker has responded for %d mirrors instead of one", len(reports))
	}
	return reports[0], nil
}

// pages splits a step into commands of at most [adminapi.MaxTopics] topics, so that each response is short. The steps for
// offsets stay whole, because the offsets of a group are changed together.
func (c Command) pages() (pages []Command) {
	if c.Op == CopyOffsets || c.Op == LowerOffsets {
		return []Command{c}
	}
	for topics := range slices.Chunk(c.Topics, adminapi.MaxTopics) {
		page := c
		page.Topics, page.Truncations = topics, map[string]map[int32]mirrorapi.Truncation{}
		for _, t := range topics {
			page.Truncations[t.Name] = c.Truncations[t.Name]
		}
		pages = append(pages, page)
	}
	return pages
}

// Ask asks a broker for its view of all mirrors. It needs DescribeConfigs on the cluster, and shows the topics and
// groups on which the client has that permission too.
func Ask(ctx context.Context, broker kmsg.Requestor) ([]mirrorapi.Report, error) {
	parts, err := adminapi.MirrorStatus.All(ctx, broker, adminapi.None{})
	return mirrorapi.Join(parts), err
}
