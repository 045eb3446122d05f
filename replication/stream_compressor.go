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

// StreamCompression says what replica streams compress. Any goroutine may call it, and each result may change.
type StreamCompression interface {
	// IsOn reports whether this broker compresses what it sends to a follower.
	IsOn(follower int32) bool
	// Allows reports whether the records of a topic may be compressed.
	Allows(topic protocol.UUID) bool
	// Histories returns for how many histories this broker has memory in each direction: on one stream with another broker, and on
	// all streams.
	Histories(broker int32) (ofStream, ofAll int)
	// IsShortOfCPU reports whether the processors that this broker can use are nearly all busy.
	IsShortOfCPU() bool
}

const (
	// maxCompressedRecords is the largest turn of a partition that is compressed. It leaves room for the rest of a frame.
	maxCompressedRecords = protocol.MaxSectionBytes - 2*streamFrameBytes
	// bulkBytes is the size from which a turn goes by sendfile under a shortage of CPU. Its partition may be at its highest rate.
	bulkBytes = streamFrameBytes / 4
	// sampleBytes is how much of a topic is compressed before the result is judged.
	sampleBytes = 32 << 10
	// maxSkipFactor bounds the bytes that go uncompressed after a sample that has not shrunk, as a multiple of that sample.
	maxSkipFactor = 256
	// trafficHalfLife is the time after which the bytes of a topic count half in the competition for histories.
	trafficHalfLife = 10 * time.Second
)

// streamCompressor turns the messages of a frame into one section for each topic. The calls for a frame are begin, any number of
// choose and add, and finish. Only the goroutine that sends uses it.
//
// Invariant: a section, and the history to which it refers, have the bytes of only one topic. Otherwise the sizes of a client's own
// records would show what other topics contain.
type streamCompressor struct {
	all      *streamSenders
	rules    StreamCompression // nil if nothing is ever compressed
	pieces   *compress.Pieces
	follower int32
	granted  atomic.Uint32 // the histories that the follower keeps; StreamSender.Receive sets it

	isShortOfCPU bool // as of the last records that might have shrunk, because the measurement takes time too

	budget    compressionBudget
	topics    map[protocol.UUID]*compressedTopic // those with recent records
	halvedAt  time.Time
	histories []*streamHistory // they count in streamSenders.histories

	// The frame that is being built.
	isOn    bool
	waiting []*compressedTopic // those that have messages
	size    int64              // of those messages
}

// compressedTopic is the state of a topic on one stream.
type compressedTopic struct {
	messages *[]byte        // from sectionBuffers; nil between frames
	history  *streamHistory // nil if it has none
	traffic  int64          // its recent bytes

	plain, compressed int   // the sizes of the present sample
	skip              int64 // so many more bytes go uncompressed
	skipFactor        int64 // grows with each sample in a row that has not shrunk
}

// streamHistory is the leader's half of a history.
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

// choose returns the topic in whose section some records belong, or nil if they go as they are.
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

// add is [StreamFrame.add] for a message in the section of a topic.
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
		// A frame can have hundreds of topics. If each kept a large buffer in use, they would add up.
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

// findHistory gives a topic a free history, a new one, or that of a topic with much less traffic, if there is any of these.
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

// newHistory returns nil if this broker or the follower has no memory for another one.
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

// appendSection appends the topic's messages to a frame: as a section, or as they are if that fails or is shorter. What a history has
// taken goes as a section at any size, because the follower's half needs it too.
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

// judge adds a section to the sample. After a sample that has not shrunk, the topic goes uncompressed for some multiple of it.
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
