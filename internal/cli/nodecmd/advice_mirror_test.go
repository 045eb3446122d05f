package nodecmd

import (
	"errors"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
)

// newMirrored returns two clusters. West has the mirror "east", and has copied the record of the topic "orders".
func newMirrored(t *testing.T) (east, west *watched) {
	const few = "offsets.topic.num.partitions=1"
	east, west = newWatched(t, few), newWatched(t, few)
	startWatched(t, east, west)
	east.command(0, "topic create orders -p 1")
	east.command(0, "produce orders first")
	west.command(0, "mirror create east orders --refresh 1s --execute --from "+east.address())
	west.awaitEndOffset("orders", 1)
	return east, west
}

func (n *watched) awaitEndOffset(topic string, end int64) {
	n.t.Helper()
	n.await("the copy", func() bool { return n.logOf(topic).HighWatermark() == end })
}

// changeMirrorTopic makes one change of "orders", as a command does that is then interrupted.
func (n *watched) changeMirrorTopic(op metadata.MirrorOp) {
	n.t.Helper()
	store := n.server.Store()
	n.await("the change "+string(op), func() bool { // the controller rejects it if a broker has changed the version
		topic := metadata.MirrorTopicChange{Name: "orders", Version: store.Image().Topic("orders").Mirror.Version, Reason: "a test"}
		results, err := store.ChangeMirror(n.t.Context(),
			metadata.MirrorChange{Op: op, Mirror: metadata.Mirror{Name: "east"}, Topics: []metadata.MirrorTopicChange{topic}})
		return errors.Join(append(results, err)...) == nil
	})
}

func TestAdviceForAMirror(t *testing.T) {
	t.Parallel()
	east, west := newMirrored(t)
	adviceAfter := func(op metadata.MirrorOp) advice {
		west.changeMirrorTopic(op)
		return west.advice(incident.KindMirror+" east "+incident.Kind(west.server.Store().Image().Topic("orders").ID.String()), west.passMinute).
			with("undo east", "undo east --save-to "+t.TempDir())
	}
	for _, op := range []metadata.MirrorOp{metadata.FailTopics, metadata.NoteStaleKeys} {
		stopped := adviceAfter(op)
		stopped.run("mirror undo", 0, "orders")
		stopped.confirm("mirror undo")
		stopped.awaitEnd()
		west.awaitEndOffset("orders", 1)
	}

	switching := adviceAfter(metadata.FailOverTopics)
	switching.run("mirror undo", 0, "0 offsets are given up")
	switching.confirm("mirror undo")
	switching.awaitEnd()

	west.command(0, "mirror failover east --execute")
	west.command(0, "produce orders rehearsed")
	draining := adviceAfter(metadata.DrainTopics)
	draining.run("mirror failover", 0)
	draining.confirm("mirror failover")
	draining.awaitEnd()
	west.command(0, "consume orders --from-beginning --exit", "first", "rehearsed")
	draining = adviceAfter(metadata.DrainTopics)
	west.command(0, "mirror undo east", "--execute would be rejected", "needs --save-to")
	draining.run("mirror undo", 0, "1 offsets are given up", "add --execute")
	draining.confirm("mirror undo")
	draining.awaitEnd()

	west.command(0, "mirror promote east --still 0s --execute")
	east.command(0, "produce orders late")
	late := west.advice(incident.KindMirror+" "+incident.Kind(draining.Key), west.passMinute)
	late.run("mirror delete", 0)
	late.awaitEnd()

	east, west = newMirrored(t)
	east.stop()
	west.advice(incident.KindMirror+" east", west.passMinute).run("mirror describe", 0, "cannot reach the source")
}

// A topic that was failed over has records of its own, so it is kept like any other. It comes back outside the mirror.
func TestDeletedTopicOfAMirrorComesBackAndIsNotOverwritten(t *testing.T) {
	testkit.NeedRoomForDeletedTopics(t)
	t.Parallel()
	_, west := newMirrored(t)
	west.command(0, "mirror failover east --execute")
	west.command(0, "produce orders own")
	west.command(0, "topic delete orders --execute")
	west.command(0, "topic undelete orders --execute")
	west.command(0, "mirror undo east", "--execute would be rejected")
	west.command(0, "mirror promote east", "--execute would be rejected")
	west.command(1, "mirror undo east --execute", "the clusters differ", "--accept orders")
	west.command(1, "mirror promote east --execute", "the clusters differ", "--accept orders")
	west.command(0, "consume orders --from-beginning --exit", "first", "own")
}
