package replication

import (
	"cmp"
	"hash/crc32"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/compress"
)

// StreamCompression decides what replica streams compress. Any goroutine may call its methods, and their results may change over
// time.
//
// The messages of one topic in a frame are compressed together, as a section. A small section compresses badly alone, so leader
// and follower can both keep a history: the recent bytes of that topic, to which the next section can refer. Histories take
// memory, so their number is limited, and the busiest topics get them.
type StreamCompression interface {
	// IsOn reports whether this broker compresses what it sends to a follower.
	IsOn(follower int32) bool
	// Allows reports whether the records of a topic may be compressed.
	Allows(topic protocol.UUID) bool
	// Histories returns how many histories this broker has memory for, in each direction. ofStream is the limit for one stream
	// with the given broker, and ofAll is the limit for all streams together.
	Histories(broker int32) (ofStream, ofAll int)
	// IsShortOfCPU reports whether the processors that this broker can use are nearly all busy.
	IsShortOfCPU() bool
}

const (
	// maxCompressedRecords limits the records of one partition in one frame that are compressed. If they are larger, they are sent
	// uncompressed. The limit leaves room in protocol.MaxSectionBytes for the rest of the frame.
	maxCompressedRecords = protocol.MaxSectionBytes - 2*streamFrameBytes
	// bulkBytes applies while CPU time is short. If a partition has at least this many bytes for one frame, they are sent uncompressed,
	// by sendfile. Such a partition may be running at its highest rate, and compression would slow it down.
	bulkBytes = streamFrameBytes / 4
	// sampleBytes is the size of a sample: after compressing this much of a topic, the stream checks whether it has shrunk.
	sampleBytes = 32 << 10
	// maxSkipFactor limits how many bytes are sent uncompressed after a sample that has not shrunk, as a multiple of the sample's
	// size.
	maxSkipFactor = 256
	// trafficHalfLife is how often the traffic counters of the topics are halved. These counters decide which topics get a
	// history.
	trafficHalfLife = 10 * time.Second
)

// streamCompressor compresses the messages of a frame into one section for each topic. For each frame, the sender calls begin,
// then choose and add for each message, and then finish. Only the sending goroutine uses it.
//
// Invariant: a section and its history contain the bytes of only one topic. Otherwise a client could learn what other topics
// contain, by observing how well its own records compress.
type streamCompressor struct {
	all      *streamSenders
	rules    StreamCompression // nil if nothing is ever compressed
	pieces   *compress.Pieces
	follower int32
	granted  atomic.Uint32 // how many histories the follower has memory for; StreamSender.Receive sets it

	// isShortOfCPU is the last result of rules.IsShortOfCPU. That method itself costs CPU time, so choose calls it only when it is
	// about to compress records.
	isShortOfCPU bool

	budget    compressionBudget
	topics    map[protocol.UUID]*compressedTopic // the topics with recent records
	halvedAt  time.Time                          // when the traffic counters were last halved
	histories []*streamHistory                   // also counted in streamSenders.histories

	// The frame that is being built.
	isOn    bool
	waiting []*compressedTopic // the topics that have messages in this frame
	size    int64              // uncompressed size of those messages
}

// compressedTopic is the state of a topic on one stream.
type compressedTopic struct {
	messages *[]byte        // from sectionBuffers; nil between frames
	history  *streamHistory // nil if it has none
	traffic  int64          // recent bytes; see trafficHalfLife

	plain, compressed int   // size of the current sample, before and after compression
	skip              int64 // bytes still to send uncompressed before the next sample
	skipFactor        int64 // grows with each consecutive sample that has not shrunk
}

// streamHistory is the leader's copy of a history. The follower's copy is in streamDecoder.histories.
type streamHistory struct {
	compress.HistoryWriter
	number  uint32
	owner   *compressedTopic // nil while it is free
	isEmpty bool
}

// sectionBuffers has memory for the content of sections.
var sectionBuffers = sync.Pool{New: func() any { return new([]byte) }}

func sectionChecksum(content []byte) uint32 {
	return crc32.Checksum(content, crc32.MakeTable(crc32.Castagnoli))
}

// begin decides whether the next frame is compressed. hasBacklog says that the last frame had no room for all records.
func (c *streamCompressor) begin(now time.Time, hasBacklog bool) {
	c.isOn = c.rules != nil && c.rules.IsOn(c.follower)
	if !c.isOn {
		return
	}
	c.budget.earn(now, hasBacklog, c.isShortOfCPU, c.all.count.Load())
	c.isOn = c.budget.left >= 0
	if now.Sub(c.halvedAt) < trafficHalfLife {
		return
	}
	c.halvedAt = now
	c.dropExcessHistories()
	for id, t := range c.topics {
		t.traffic /= 2
		if t.traffic == 0 {
			t.releaseHistory()
			delete(c.topics, id)
		}
	}
}

// choose returns the topic whose section should take the records, or nil if they are to be sent uncompressed.
func (c *streamCompressor) choose(id protocol.UUID, records *log.Region) *compressedTopic {
	size := records.Size()
	canShrink := 0 < size && size <= maxCompressedRecords && !records.IsEncrypted()
	if !c.isOn || !canShrink || !c.rules.Allows(id) {
		return nil
	}
	t := c.topics[id]
	if t == nil {
		t = new(compressedTopic)
		c.topics[id] = t
	}
	t.traffic += size
	if t.skip > 0 {
		t.skip -= size
		return nil
	}
	c.isShortOfCPU = c.rules.IsShortOfCPU()
	if c.isShortOfCPU && size >= bulkBytes {
		return nil
	}
	return t
}

// add is like [StreamFrame.add], but puts the message into the section of topic t. It releases the region.
func (c *streamCompressor) add(f *StreamFrame, t *compressedTopic, m protocol.LeaderMessage, p *Partition, region log.Region) error {
	defer region.Release()
	buffer := t.messages
	if buffer == nil {
		buffer = sectionBuffers.Get().(*[]byte)
		*buffer = (*buffer)[:0]
	}
	longer, err := region.AppendStored(m.AppendHeader(*buffer, int32(region.Size())))
	if err != nil {
		return err
	}
	if t.messages == nil {
		c.waiting = append(c.waiting, t)
	}
	c.size += int64(len(longer) - len(*buffer))
	*buffer, t.messages = longer, buffer
	f.Records = append(f.Records, StreamRecords{Partition: p, Size: region.Size()})
	return nil
}

// finish adds the sections to the frame.
func (c *streamCompressor) finish(f *StreamFrame, now func() time.Time) {
	began, start := now(), len(f.Bytes)
	for _, t := range c.waiting {
		before := len(f.Bytes)
		if t.history == nil {
			c.findHistory(t)
		}
		f.Bytes = t.appendSection(f.Bytes, c.pieces)
		t.judge(len(*t.messages), len(f.Bytes)-before)
		// Do not reuse a buffer that is much larger than its content. A frame can have hundreds of topics, and if each of them
		// got a large buffer from the pool, the memory would add up.
		if cap(*t.messages) <= max(sampleBytes, 8*len(*t.messages)) {
			sectionBuffers.Put(t.messages)
		}
		t.messages = nil
	}
	f.size += int64(len(f.Bytes) - start)
	clear(c.waiting)
	c.waiting, c.size = c.waiting[:0], 0
	c.budget.spend(now().Sub(began))
}

// findHistory tries to give a topic a history. It prefers a free history, then a new history, and last takes the history of a
// topic with much less traffic.
func (c *streamCompressor) findHistory(t *compressedTopic) {
	var h *streamHistory
	if len(c.histories) > 0 {
		h = slices.MinFunc(c.histories, func(a, b *streamHistory) int { return cmp.Compare(a.traffic(), b.traffic()) })
	}
	if h == nil || h.owner != nil {
		h = cmp.Or(c.newHistory(), h)
	}
	if h == nil {
		return
	}
	if h.owner != nil {
		if t.traffic <= 2*h.traffic()+sampleBytes/8 {
			return
		}
		h.owner.releaseHistory()
	}
	h.Forget()
	h.owner, h.isEmpty, t.history = t, true, h
}

// newHistory adds a history to the stream. It returns nil if this broker or the follower has no memory for it.
func (c *streamCompressor) newHistory() *streamHistory {
	count := len(c.histories)
	if uint32(count) >= c.granted.Load() {
		return nil
	}
	ofStream, ofAll := c.rules.Histories(c.follower)
	if count >= ofStream {
		return nil
	}
	if c.all.histories.Add(1) > int64(ofAll) {
		c.all.histories.Add(-1)
		return nil
	}
	c.histories = append(c.histories, &streamHistory{number: uint32(count + 1)})
	return c.histories[count]
}

// dropExcessHistories gives memory back if the broker now has room for fewer histories.
func (c *streamCompressor) dropExcessHistories() {
	_, ofAll := c.rules.Histories(c.follower)
	for last := len(c.histories) - 1; last >= 0 && c.all.histories.Load() > int64(ofAll); last-- {
		if owner := c.histories[last].owner; owner != nil {
			owner.releaseHistory()
		}
		c.histories = slices.Delete(c.histories, last, last+1)
		c.all.histories.Add(-1)
	}
}

// StreamHistories returns how many histories the streams to followers have.
func (m *Manager) StreamHistories() int64 { return m.senders.histories.Load() }

func (h *streamHistory) traffic() int64 {
	if h.owner == nil {
		return 0
	}
	return h.owner.traffic
}

func (t *compressedTopic) releaseHistory() {
	if t.history != nil {
		t.history.owner = nil
		t.history = nil
	}
}

// appendSection appends the topic's messages to a frame as a compressed section. If compression fails, it appends them uncompressed.
//
// It does the same if compression does not make them shorter, unless the topic has a history. Compressing has added the messages to the
// leader's copy of that history, and only a section adds them to the follower's copy too.
func (t *compressedTopic) appendSection(frame []byte, pieces *compress.Pieces) []byte {
	content := *t.messages
	section := protocol.StreamSection{Size: uint32(len(content)), Checksum: sectionChecksum(content)}
	var longer []byte
	var err error
	if h := t.history; h != nil {
		section.History, section.IsFirst = h.number, h.isEmpty
		h.isEmpty = false
		longer, err = h.AppendPiece(frame, content)
	} else {
		longer, err = pieces.AppendPiece(frame, content)
	}
	if err != nil {
		t.releaseHistory()
		return append(frame, content...)
	}
	header := section.AppendHeader(make([]byte, 0, 32), len(longer)-len(frame))
	longer = slices.Insert(longer, len(frame), header...)
	if t.history == nil && len(longer)-len(frame) >= len(content) {
		return append(longer[:len(frame)], content...)
	}
	return longer
}

// judge adds the sizes of a section to the current sample. If the sample is complete and has not shrunk, the topic loses its
// history, and its next records are sent uncompressed, up to a multiple of the sample's size.
func (t *compressedTopic) judge(plain, compressed int) {
	t.plain += plain
	t.compressed += compressed
	if t.plain < sampleBytes {
		return
	}
	if compress.Shrinks(t.plain, t.compressed) {
		t.skipFactor = 0
	} else {
		t.skipFactor = min(max(16, 16*t.skipFactor), maxSkipFactor)
		t.skip = t.skipFactor * int64(t.plain)
		t.releaseHistory()
	}
	t.plain, t.compressed = 0, 0
}
