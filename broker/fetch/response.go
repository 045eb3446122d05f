package fetch

import (
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/reading"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// replyError responds with an error for the whole request.
func (f *fetch) replyError(code protocol.ErrorCode) {
	f.resp.ErrorCode = code
	if code == protocol.ErrUnknownServerError && f.r.Version < 13 {
		// Repeat the error for every partition, as Apache Kafka does when its handler throws an exception.
		for t := range f.req.Topics {
			f.resp.AddTopic(string(f.req.Topics[t].Name), protocol.UUID{})
			for i := range f.req.Topics[t].Partitions {
				out := f.resp.AddPartition(f.req.Topics[t].Partitions[i].Partition)
				out.ErrorCode, out.RecordsSize, out.AbortedTransactions = code, -1, []protocol.AbortedTransaction{}
			}
		}
	}
	f.encodeAndSend()
}

// addResponsePartition adds an entry for the i-th partition to the response. It begins a new topic if needed.
func (f *fetch) addResponsePartition(i int) *protocol.FetchResponsePartition {
	p := &f.partitions[i]
	last := len(f.resp.Topics) - 1
	if last < 0 || f.resp.Topics[last].Name != p.name || f.resp.Topics[last].ID != p.key.id {
		f.resp.AddTopic(p.name, p.key.id)
	}
	return f.resp.AddPartition(p.key.partition)
}

// reply sends the response, with the results of the last read.
func (f *fetch) reply() {
	// Check the quota first. The steps below record that the client has received these results, which is not true of a throttled
	// response.
	if f.chargeOrThrottle() {
		f.replyThrottled()
		return
	}
	bytes := f.addPartitionResponses()
	if f.replica {
		f.h.Metrics.ReplicationBytesOut.Add(bytes)
	} else {
		f.h.Metrics.BytesOut.Add(bytes)
		f.noteReading()
		f.resetLookupInterval()
	}
	if f.rack != "" {
		f.noteRedirections()
	}
	f.encodeAndSend()
}

// noteReading tells package reading what the consumer gets from each partition. The broker uses that to notice problems of consumer
// groups, such as a consumer that is stuck.
func (f *fetch) noteReading() {
	conn := request.ReadingOf(f.r)
	if conn == nil {
		return
	}
	response := f.h.Readings.Begin(conn, f.r.Received)
	defer response.End()
	// To save work, we record only once a second that a partition is at its end. In a session we must record it every time, because the
	// partition now becomes quiet, and later requests do not read it.
	notesEnds := response.MustNoteAll || f.session != nil
	for i := range f.results {
		res, result := &f.results[i], reading.AtEnd
		switch {
		case res.out.RecordsSize > 0 && !res.hasEmptyBatch:
			result = reading.Records
		case res.out.PreferredReadReplica >= 0 && res.source != nil:
			result = reading.Redirected
		case !notesEnds, !res.isAtEnd && !res.hasEmptyBatch:
			continue
		}
		if p := &f.partitions[i]; p.member != nil {
			response.NoteWith(&p.member.hint, res.source.TopicPartition, result, p.fetchOffset, res.nextOffset)
		} else {
			response.Note(res.source.TopicPartition, result, p.fetchOffset, res.nextOffset)
		}
	}
}

// addPartitionResponses adds the partitions to the response and records in the session which offsets the client was sent. It
// returns the total size of the records.
func (f *fetch) addPartitionResponses() (bytes int64) {
	if f.session != nil {
		f.session.mu.Lock()
		defer f.session.mu.Unlock()
		f.resp.SessionID = f.session.id
	}
	// As in Apache Kafka, partitions that are unknown or not authorized come after all other partitions.
	rejected := false
	for i := range f.results {
		if f.results[i].rejected {
			rejected = true
			continue
		}
		bytes += f.addPartitionResponse(i)
	}
	for _, unknownID := range []bool{true, false} { // first unknown topic ids, then the other errors
		for i := range f.results {
			if rejected && f.results[i].rejected && (f.results[i].out.ErrorCode == protocol.ErrUnknownTopicID) == unknownID {
				f.addPartitionResponse(i)
			}
		}
	}
	return bytes
}

// chargeOrThrottle charges the size of the response to the client's fetch quota. It returns true if the client must be throttled
// first. In that case nothing is charged, and the response must not contain any records.
func (f *fetch) chargeOrThrottle() bool {
	if f.replica || !f.h.HasFetchQuotas() {
		return false
	}
	size := 0
	for i := range f.results {
		size += max(0, f.results[i].out.RecordsSize)
	}
	request.Throttle(f.r, request.TakeFetchQuota(f.r, len(f.results), size))
	return f.r.Throttle > 0
}

// replyThrottled sends a response without partitions to a fetch that exceeds its quota. The session is not updated, so a
// later response still reports the changes. A full fetch gets no session.
func (f *fetch) replyThrottled() {
	f.dropRegions()
	switch {
	case f.session == nil:
	case f.full:
		f.h.sessions.remove(f.session.id, f.r.Session.Principal)
	default:
		f.resp.SessionID = f.session.id
	}
	f.encodeAndSend()
}

// addPartitionResponse puts the i-th partition into the response. An incremental response leaves it out if it has nothing new for
// the client. addPartitionResponse returns the size of its records.
func (f *fetch) addPartitionResponse(i int) int64 {
	res := &f.results[i]
	if f.session != nil {
		if must := f.session.updateSentOffsets(&res.out, f.partitions[i].member, f.full); !must && !f.full {
			res.region.Release()
			return 0
		}
	}
	out := f.addResponsePartition(i)
	*out = res.out
	f.owner = append(f.owner, i)
	size := int64(max(0, res.out.RecordsSize))
	if size > 0 && f.replica {
		f.h.sending.Record(res.source.TopicPartition, size, time.Now())
		res.source.Traffic.ReplicationBytesOut.Add(size)
	} else if size > 0 {
		res.source.Traffic.BytesOut.Add(size)
		f.c.Activity.CountRead(res.source.Topic, int(size))
	}
	return size
}

// encodeAndSend encodes the response and sends it.
func (f *fetch) encodeAndSend() {
	r := f.r
	f.resp.ThrottleMs = request.ThrottleMs(r)
	encoded, gaps, err := f.resp.AppendFrame(r.Encoded[:0], f.gaps[:0], r.Version, r.CorrelationID)
	if err != nil {
		f.dropRegions()
		f.release()
		r.HangUp(err)
		return
	}
	r.Encoded, f.gaps = encoded, gaps
	r.CountCode(f.resp.ErrorCode)
	for i := range f.resp.Partitions {
		r.CountCode(f.resp.Partitions[i].ErrorCode)
	}
	// The broker shows operators the recent errors of each client. Record the topic of each error for that purpose. Explain ignores the
	// errors that failPartition has already recorded.
	if len(r.Outcome.Errors) > 0 {
		rest := f.resp.Partitions
		for _, t := range f.resp.Topics {
			for i := range t.PartitionCount {
				r.Explain(rest[i].ErrorCode, network.Names{Topic: t.Name, TopicID: t.ID}, nil)
			}
			rest = rest[t.PartitionCount:]
		}
	}
	// The encoded response does not contain the records, but has a gap for the records of each partition. The connection fills the gaps
	// from the attachments while it writes. It takes over the regions, and releases them afterwards.
	for _, g := range gaps {
		res := &f.results[f.owner[g.Partition]]
		r.Attachments = append(r.Attachments, network.Attachment{At: g.Pos, Region: res.region, From: res.from, To: res.to})
		res.region = log.Region{}
	}
	f.release()
	r.ReplyEncoded()
}
