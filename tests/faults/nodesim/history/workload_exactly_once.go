//go:build nodesim

package history

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const copiers = "copiers"

// runExactlyOnce: two members copy a topic in transactions, and the output has one committed copy of each input.
//
// No aborted record is visible, and offsets that were sent before an abort never take effect.
func runExactlyOnce(w *world) {
	in, out := w.east.createTopic("input"), w.east.createTopic("output")
	options := append(memberOptions(copiers, in, oneIn(2)), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for _, name := range []string{"copier-1", "copier-2"} {
		w.startApplication(name, func(p *process) { copyUntilError(p, in, out, options) })
	}
	checkCopies := func() error {
		copies := map[string]position{}
		for at, each := range out.log {
			if other, isCopied := copies[string(each.key)]; isCopied {
				w.fail("the input %s has the outputs %v and %v", each.key, other, at)
			}
			copies[string(each.key)] = at
		}
		for at := range in.log {
			if _, isCopied := copies[at.String()]; !isCopied {
				return fmt.Errorf("the input %v has no output", at)
			}
		}
		return nil
	}
	w.await("exactly-once", all(in.startWriter(writer{}).checkDone, checkCopies, out.startReader().checkHasAll))
	out.audit()
	out.auditProducers()
	w.must(checkCopies())
	w.await("the aborted offsets", out.checkNoOffsets)
}

// sendOffsets adds a member's offsets to a transaction that will abort, which franz-go would do only before a commit.
//
// The next commit overwrites the offsets of the input, and would hide it if the aborted ones had taken effect. So the request also
// has an offset of the output, which no transaction commits.
func sendOffsets(c *kgo.Client, p *process, in, out *topic) {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.Group = p.name, copiers
	req.MemberID, req.Generation = c.GroupMetadata()
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	var err error
	if req.ProducerID, req.ProducerEpoch, err = c.ProducerID(ctx); err != nil {
		return
	}
	add := func(t *topic, partition int32, offset int64) {
		req.Topics = append(req.Topics, kmsg.TxnOffsetCommitRequestTopic{Topic: t.name, TopicID: t.site.image().Topic(t.name).ID,
			Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: partition, Offset: offset, LeaderEpoch: -1}}})
	}
	add(out, 0, 0)
	for partition, next := range c.UncommittedOffsets()[in.name] {
		add(in, partition, next.Offset)
	}
	if resp, err := req.RequestWith(ctx, c); err == nil && resp.Topics[0].Partitions[0].ErrorCode == 0 {
		p.world.count("aborts after offsets")
	}
}

// checkNoOffsets returns nil if the copiers have neither a committed nor a pending offset of the topic.
func (t *topic) checkNoOffsets() (problem error) {
	req := &kmsg.OffsetFetchRequest{Version: 7, Group: copiers, RequireStable: true,
		Topics: []kmsg.OffsetFetchRequestTopic{{Topic: t.name, Partitions: []int32{0}}}}
	for _, m := range t.site.brokers {
		p := m.newProbe()
		resp, err := ask(p, req, func(r *kmsg.OffsetFetchResponse) int16 { return r.ErrorCode })
		p.process.kill()
		if err != nil {
			problem = err
			continue
		}
		got := resp.Topics[0].Partitions[0]
		if got.Offset >= 0 {
			t.world.fail("%s has the offset %d of %s, which only aborted transactions have sent", m, got.Offset, t.name)
		}
		return kerr.ErrorForCode(got.ErrorCode)
	}
	return problem
}

// copyUntilError gives each output the position of its input as the key.
func copyUntilError(p *process, in, out *topic, options []kgo.Opt) {
	session, err := kgo.NewGroupTransactSession(append(in.site.clientOptions(p, options...), kgo.TransactionalID(p.name))...)
	p.world.must(err)
	defer session.Close()
	end := func(ctx context.Context, commit kgo.TransactionEndTry) (bool, error) {
		if commit == kgo.TryAbort && oneIn(2) {
			sendOffsets(session.Client(), p, in, out)
		}
		return session.End(ctx, commit)
	}
	for err == nil {
		think()
		var writes []*write
		for _, r := range p.poll(session) {
			in.observe(r)
			next := out.newWrite(rand.N(p.world.Partitions))
			next.key = []byte(positionOf(r).String())
			writes = append(writes, next)
		}
		if len(writes) > 0 {
			_, err = out.writeTransaction(p, session.Client(), writes, session.Begin, end)
		}
	}
}
