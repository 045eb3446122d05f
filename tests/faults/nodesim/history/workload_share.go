//go:build nodesim

package history

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const deliveryLimit = 10

// job is what the workers have done with a record.
type job struct {
	deliveries int
	mayBeOver  bool      // a worker has accepted or rejected it, or has had one of its last deliveries
	finished   time.Time // when the broker confirmed an acceptance or a rejection
	finishedIn int32     // the delivery count at that time
	lastEpoch  int32     // the leader epoch of its partition at that time
	isRejected bool      // the confirmation was of a rejection
	hasLetter  bool
}

// queue is the model of a share group. It has the name of its topic.
type queue struct {
	*topic
	jobs           map[*write]*job
	isInitialized  bool // a member has got a job, so the group coordinator has committed that the state exists
	hasDeadLetters bool
}

// runShareGroup: each job runs until it is finished, at most about as often as the limit says, and not after a confirmed end.
// A rejected job gets its dead letter.
func runShareGroup(w *world) {
	q := &queue{topic: w.east.createTopic("jobs"), jobs: map[*write]*job{}, hasDeadLetters: oneIn(2)}
	settings := "share.auto.offset.reset=earliest share.isolation.level=read_committed"
	if q.hasDeadLetters {
		w.east.createTopic("dlq.jobs", "errors.deadletterqueue.group.enable=true")
		settings += " errors.deadletterqueue.topic.name=dlq.jobs errors.deadletterqueue.copy.record.enable=true"
		w.startClient("reader-of-letters", q.readLetters)
	}
	w.east.command("config set group jobs " + settings)
	w.east.awaitMetadata()
	for i := range oneOf(1, 2) {
		w.startApplication(fmt.Sprint("worker-", i+1), q.work)
	}
	if oneIn(2) {
		go q.hoard()
	}
	if !oneIn(3) {
		go q.workInPairs()
	}
	w.await("the share group", all(q.startWriter(writer{isTransactional: oneIn(4)}).checkDone, q.checkJobs, q.checkStartOffsets))
}

func (q *queue) jobOf(of *write) *job {
	if q.jobs[of] == nil {
		q.jobs[of] = new(job)
	}
	return q.jobs[of]
}

func (q *queue) work(p *process) {
	results := map[int32]error{} // of the acknowledgements, by partition
	c := q.site.newClient(p, kgo.ShareGroup(q.name), kgo.ConsumeTopics(q.name), kgo.ShareAckCallback(func(_ *kgo.Client, all kgo.ShareAckResults) {
		for _, r := range all {
			results[r.Partition] = errors.Join(results[r.Partition], r.Err)
		}
	}))
	for {
		records := p.poll(c)
		var verdicts []kgo.AckStatus
		var epochs []int32
		q.isInitialized = q.isInitialized || len(records) > 0
		for _, r := range records {
			verdicts = append(verdicts, q.run(p, r, r.DeliveryCount()))
			epochs = append(epochs, q.leaderEpochOf(r))
		}
		clear(results)
		for i, r := range records {
			r.Ack(verdicts[i])
		}
		flushAcks(c)
		for i, r := range records {
			err, isKnown := results[r.Partition]
			q.world.note("%s: %v, delivery %d, verdict %v: %v", p.name, positionOf(r), r.DeliveryCount(), verdicts[i], err)
			if isKnown && err == nil && verdicts[i] != kgo.AckRelease {
				q.confirm(r, r.DeliveryCount(), epochs[i], verdicts[i])
			}
		}
	}
}

// hoard is a series of workers that hang with their first jobs, and keep their sessions. Only the end of the locks frees those jobs.
func (q *queue) hoard() {
	asked := kmsg.ShareFetchRequestTopic{TopicID: q.site.image().Topic(q.name).ID}
	for partition := range q.world.Partitions {
		asked.Partitions = append(asked.Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: partition})
	}
	for n := 0; q.world.hasFaults(); n++ {
		req := &kmsg.ShareFetchRequest{Version: 1, GroupID: &q.name, MemberID: new(fmt.Sprintf("hoarder%014dA", n)), MaxWaitMillis: 2000,
			MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: 1, BatchSize: 1, Topics: []kmsg.ShareFetchRequestTopic{asked}}
		resp, ok := oneOf(q.site.brokers...).newProbe().call(req).(*kmsg.ShareFetchResponse)
		hasJobs := func(p kmsg.ShareFetchResponseTopicPartition) bool { return len(p.AcquiredRecords) > 0 }
		if ok && len(resp.Topics) > 0 && slices.ContainsFunc(resp.Topics[0].Partitions, hasJobs) {
			q.world.count("hoarded jobs")
		}
		time.Sleep(between(2*time.Second, 8*time.Second))
	}
}

// workInPairs is a series of two workers that take jobs of one partition, and acknowledge them at the same moment. Members seldom
// share a partition, so the leader would hardly ever write a second result while the first is under way.
//
// These workers are no members, so they begin only after a member has got a job. Until then, a new group coordinator may initialize the
// group's state again, which would forget the jobs that they have finished.
func (q *queue) workInPairs() {
	for !q.isInitialized && q.world.hasFaults() {
		think()
	}
	for n := 0; q.world.hasFaults(); n += 2 {
		partition := rand.N(q.world.Partitions)
		var acknowledgements []func()
		for i := range 2 {
			if acknowledge := q.takeJobs(fmt.Sprintf("partner%014dA", n+i), partition); acknowledge != nil {
				acknowledgements = append(acknowledgements, acknowledge)
			}
		}
		if len(acknowledgements) == 2 {
			q.world.count("overlapping acknowledgements")
		}
		var running sync.WaitGroup
		for _, acknowledge := range acknowledgements {
			running.Go(acknowledge)
		}
		running.Wait()
		think()
	}
}

// takeJobs begins a session, and runs the jobs of its first fetch. It returns nil if there are none, and otherwise the function that
// acknowledges them and ends the session.
func (q *queue) takeJobs(member string, partition int32) (acknowledge func()) {
	p, id := q.site.brokers[0].newProbe(), q.site.image().Topic(q.name).ID
	p.goToLeader(q.name, partition)
	resp, ok := p.call(&kmsg.ShareFetchRequest{Version: 1, GroupID: &q.name, MemberID: &member, MaxWaitMillis: 2500, MinBytes: 1, MaxBytes: 1 << 20,
		MaxRecords: 1, BatchSize: 1, Topics: []kmsg.ShareFetchRequestTopic{{TopicID: id,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: partition}}}}}).(*kmsg.ShareFetchResponse)
	if !ok {
		// A paused broker serves all abandoned fetches when it resumes. Many of them could use up the deliveries of a job that no
		// worker has seen.
		time.Sleep(15 * time.Second)
	}
	if !ok || len(resp.Topics) == 0 || len(resp.Topics[0].Partitions[0].AcquiredRecords) == 0 {
		p.process.kill()
		return nil
	}
	got := resp.Topics[0].Partitions[0]
	fetched, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Topic: q.name, Partition: partition},
		&kmsg.FetchResponseTopicPartition{Partition: partition, RecordBatches: got.Records}, kgo.DefaultDecompressor(), nil)
	asked := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: partition}
	var confirmations []func()
	for _, r := range fetched.Records {
		for _, acquired := range got.AcquiredRecords {
			if r.Offset < acquired.FirstOffset || r.Offset > acquired.LastOffset {
				continue
			}
			delivery, epoch := int32(acquired.DeliveryCount), q.leaderEpochOf(r)
			verdict := q.run(p.process, r, delivery)
			asked.AcknowledgementBatches = append(asked.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
				FirstOffset: r.Offset, LastOffset: r.Offset, AcknowledgeTypes: []int8{int8(verdict)}})
			if verdict != kgo.AckRelease {
				confirmations = append(confirmations, func() { q.confirm(r, delivery, epoch, verdict) })
			}
		}
	}
	return func() {
		defer p.process.kill()
		resp, ok := p.call(&kmsg.ShareAcknowledgeRequest{Version: 1, GroupID: &q.name, MemberID: &member, ShareSessionEpoch: 1,
			Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: id,
				Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{asked}}}}).(*kmsg.ShareAcknowledgeResponse)
		if !ok || resp.ErrorCode != 0 || len(resp.Topics) == 0 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
			return
		}
		for _, confirm := range confirmations {
			confirm()
		}
	}
}

// flushAcks returns when each acknowledgement has its result.
func flushAcks(c *kgo.Client) {
	for {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		err := c.FlushAcks(ctx)
		cancel()
		if err == nil {
			return
		}
	}
}

// run decides on a job. Some jobs always fail.
func (q *queue) run(p *process, r *kgo.Record, delivery int32) kgo.AckStatus {
	of := q.observe(r)
	j := q.jobOf(of)
	j.deliveries++
	// A delivery is stored only with its result, so each new leader can repeat one.
	if j.deliveries > 2*deliveryLimit || delivery > deliveryLimit {
		q.world.fail("%s gets the job %v as delivery %d, which is its run %d", p.name, positionOf(r), delivery, j.deliveries)
	}
	verdict := kgo.AckAccept
	switch {
	case of.id%41 == 7, j.deliveries == 1 && oneIn(10):
		verdict = kgo.AckRelease
	case of.id%10 == 3:
		verdict = kgo.AckReject
	}
	// A delivery whose response is lost counts too.
	j.mayBeOver = j.mayBeOver || verdict != kgo.AckRelease || delivery > deliveryLimit/2
	return verdict
}

// leaderEpochOf returns the present leader epoch of a record's partition.
func (q *queue) leaderEpochOf(r *kgo.Record) int32 {
	return q.site.image().Topic(q.name).Partitions[r.Partition].LeaderEpoch
}

// confirm checks that no job ends twice. A delivery alone proves nothing, because its response can have been under way for long.
// leaderEpoch is the epoch in which the worker has received the job.
func (q *queue) confirm(r *kgo.Record, delivery, leaderEpoch int32, verdict kgo.AckStatus) {
	j := q.jobOf(q.writeOf(r))
	// The lock of this delivery has ended, by its timeout or with a leadership, and another worker has finished the job since. The broker
	// ignores an acknowledgement below the start offset, and reports no error, as Apache Kafka does.
	if delivery < j.finishedIn || leaderEpoch < j.lastEpoch {
		return
	}
	if !j.finished.IsZero() {
		q.world.fail("the job %v was finished after %v, and is finished again", positionOf(r), j.finished.Sub(q.world.began))
	}
	q.world.count("finished jobs")
	j.finished, j.finishedIn, j.isRejected = time.Now(), delivery, verdict == kgo.AckReject
	j.lastEpoch = q.leaderEpochOf(r)
}

func (q *queue) readLetters(p *process) {
	c := q.site.newClient(p, kgo.ConsumeTopics("dlq.jobs"))
	for {
		for _, r := range p.poll(c) {
			var id int
			if _, err := fmt.Sscan(string(r.Value), &id); err != nil {
				q.world.fail("the dead letter %v has no copy of its job: %q", positionOf(r), r.Headers)
			}
			q.world.count("dead letters")
			q.jobOf(q.writes[id]).hasLetter = true
		}
	}
}

func (q *queue) checkJobs() error {
	for at, each := range q.log {
		switch j := q.jobOf(each); {
		case !j.mayBeOver:
			return fmt.Errorf("the job %v is unfinished after %d runs", at, j.deliveries)
		case q.hasDeadLetters && j.isRejected && !j.hasLetter:
			return fmt.Errorf("the rejected job %v has no dead letter", at)
		}
	}
	return nil
}

// checkStartOffsets returns nil if the cluster has no job left.
func (q *queue) checkStartOffsets() error {
	p := oneOf(q.site.brokers...).newProbe()
	defer p.process.kill()
	found, ok := p.call(&kmsg.FindCoordinatorRequest{CoordinatorKey: q.name}).(*kmsg.FindCoordinatorResponse)
	if !ok || found.ErrorCode != 0 {
		return errors.New("the share group has no coordinator")
	}
	p = q.site.machine(found.NodeID).newProbe()
	defer p.process.kill()
	req := &kmsg.DescribeShareGroupOffsetsRequest{Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: q.name}}}
	resp, ok := p.call(req).(*kmsg.DescribeShareGroupOffsetsResponse)
	if !ok || len(resp.Groups[0].Topics) == 0 {
		return fmt.Errorf("the offsets of the share group: %+v", resp)
	}
	for _, got := range resp.Groups[0].Topics[0].Partitions {
		if got.ErrorCode != 0 || (got.StartOffset < q.end(got.Partition) && got.Lag != 0) {
			return fmt.Errorf("the share group has jobs left: %+v", got)
		}
	}
	return nil
}
