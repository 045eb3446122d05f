package replication

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/fuzzcost"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/compress"
)

// testCompression implements StreamCompression.
type testCompression struct {
	isOff, isShort bool
	optedOut       protocol.UUID
	histories      int
}

func (c *testCompression) IsOn(int32) bool                 { return !c.isOff }
func (c *testCompression) Allows(topic protocol.UUID) bool { return topic != c.optedOut }
func (c *testCompression) Histories(int32) (int, int)      { return c.histories, c.histories }
func (c *testCompression) IsShortOfCPU() bool              { return c.isShort }

// compressedStream is a leader with one partition of each of some topics, and the decoder of its follower.
type compressedStream struct {
	testCompression
	t       *testing.T
	sender  *StreamSender
	decoder streamDecoder
	topics  []*Partition
	unsent  [][]byte // by topic
	now     time.Time
	step    time.Duration // passes at each look at the clock
	random  *rand.ChaCha8
	regions int    // that went by sendfile
	plain   uint32 // bytes that went through compression
}

func newCompressedStream(t *testing.T, topics, histories int) *compressedStream {
	s := &compressedStream{t: t, unsent: make([][]byte, topics), now: time.Now(), random: rand.NewChaCha8([32]byte{})}
	s.histories, s.decoder.histories = 100, make([]compress.HistoryReader, histories)
	m := NewManager(Options{BrokerID: 1, Logs: testManager(t, 1).opts.Logs, Compression: s, NoBackground: true, Now: func() time.Time {
		s.now = s.now.Add(s.step)
		return s.now
	}})
	t.Cleanup(m.Close)
	s.decoder.pieces = &m.pieces
	s.sender = m.NewStreamSender(2, -1)
	frame := (&protocol.FollowerMessage{Kind: protocol.StreamGrant, Histories: uint32(histories)}).AppendTo(nil)
	for i := range topics {
		c := command(1, 1, 0, 0, 1, 2)
		c.Topic, c.TopicID = fmt.Sprint("topic", i), protocol.UUID{1, byte(i)}
		mustApply(t, m, c)
		s.topics = append(s.topics, m.Get(c.Topic, c.Partition))
		frame = (&protocol.FollowerMessage{Kind: protocol.StreamSubscribe, Subscription: uint32(i), TopicID: c.TopicID, Partition: c.Partition,
			LastEpoch: -1, MaxBytes: 1 << 20}).AppendTo(frame)
	}
	s.must(s.sender.Receive(frame))
	s.flush()
	return s
}

func (s *compressedStream) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *compressedStream) noise(size int) string {
	b := make([]byte, size)
	s.random.Read(b)
	return string(b)
}

func (s *compressedStream) write(topic int, value string) *compressedStream {
	info := appendTo(s.t, s.topics[topic], value)
	l, _ := s.topics[topic].Log()
	data, err := l.ReadForFollower(info.LastOffset, 1, true)
	s.must(err)
	defer data.Region.Release()
	s.unsent[topic], err = data.Region.AppendStored(s.unsent[topic])
	s.must(err)
	return s
}

// flush returns the size of the next frames. The follower must get exactly what the logs have.
func (s *compressedStream) flush() (size int) {
	s.t.Helper()
	for frame := s.sender.NextFrame(); frame != nil; frame = s.sender.NextFrame() {
		for _, records := range frame.Records {
			s.regions += min(1, int(records.Region.Size()))
		}
		wire, err := flatten(frame)
		s.must(err)
		size += 4 + len(wire)
		for r := protocol.NewReader(wire); r.Remaining() > 0; {
			m, err := protocol.ReadLeaderMessage(&r)
			s.must(err)
			s.plain += m.Section.Size
		}
		s.must(s.decoder.decode(wire, func(m protocol.LeaderMessage) {
			rest, isNext := bytes.CutPrefix(s.unsent[m.Subscription], m.Batches)
			if !isNext || m.IsEnd {
				s.t.Fatalf("topic %d gets other bytes than its log has", m.Subscription)
			}
			s.unsent[m.Subscription] = rest
		}))
	}
	if left := len(bytes.Join(s.unsent, nil)); left > 0 {
		s.t.Fatalf("%d bytes are held back", left)
	}
	return size
}

func TestTopicsShareNoHistory(t *testing.T) {
	for histories := range 3 { // with one, the second topic takes it over
		s := newCompressedStream(t, 2, histories)
		secret, padding := s.noise(1000), strings.Repeat(" ", 10_000)
		if size := s.write(0, secret).write(1, secret).flush(); size < 2*len(secret) {
			t.Errorf("%d histories: two topics in one frame take %d bytes", histories, size)
		}
		secret = s.noise(1000)
		s.write(0, secret).flush()
		if size := s.write(1, secret+padding).flush(); size < len(secret) || size > 2*len(secret) {
			t.Errorf("%d histories: a guess in another topic takes %d bytes", histories, size)
		}
		if size := s.write(1, secret).flush(); (size < len(secret)/5) != (histories > 0) {
			t.Errorf("%d histories: a repetition in the busier topic takes %d bytes", histories, size)
		}
	}
}

func TestRecordsThatDoNotShrinkGoBySendfile(t *testing.T) {
	const batches, size = 400, 16 << 10
	s := newCompressedStream(t, 1, 1)
	for range batches {
		s.write(0, s.noise(size)).flush()
	}
	if s.regions < batches*98/100 {
		t.Errorf("%d of %d batches went by sendfile", s.regions, batches)
	}
	for n := 0; s.write(0, strings.Repeat("a", size)).flush() > size; n++ {
		if n*size > 2*maxSkipFactor*sampleBytes {
			t.Fatal("the topic is not tried again")
		}
	}
}

func TestSlowCompressionIsLeftOut(t *testing.T) {
	const frames = 1000
	for isShort, divisor := range map[bool]int{false: usualDivisor, true: shortageDivisor} {
		s := newCompressedStream(t, 1, 1)
		s.isShort = isShort
		began, spent := s.now, time.Duration(0)
		for range frames {
			s.now = s.now.Add(time.Millisecond)
			if size := s.write(0, strings.Repeat("a", 1000)).flush(); size < 1000 {
				const took = 5 * time.Millisecond
				s.sender.compressor.budget.spend(took)
				s.now, spent = s.now.Add(took), spent+took
			}
		}
		if want := s.now.Sub(began) / time.Duration(divisor); spent < want || spent > want+2*maxCompressionBurst {
			t.Errorf("short of CPU: %t; compression took %v, want %v", isShort, spent, want)
		}
		left := maxCompressionBurst
		s.now, s.step = s.now.Add(time.Hour), time.Microsecond
		s.write(0, "a record").sender.NextFrame()
		if s.sender.compressor.budget.left >= left {
			t.Error("a compression is not charged")
		}
	}
}

func TestLargeTurnsGoBySendfileUnderShortage(t *testing.T) {
	s := newCompressedStream(t, 1, 1)
	for _, isShort := range []bool{false, true, false} {
		s.isShort, s.regions = isShort, 0
		s.write(0, strings.Repeat("a", bulkBytes)).flush()
		if (s.regions == 1) != isShort {
			t.Errorf("short of CPU: %t; %d regions went by sendfile", isShort, s.regions)
		}
	}
}

func TestStreamThatIsBehindCountsAsShortOfCPU(t *testing.T) {
	now := time.Now()
	b := compressionBudget{earnedAt: now, backlogSince: now}
	b.earn(now.Add(behindAfter), true, false, 2)
	if want := behindAfter / shortageDivisor / 2; b.left != want {
		t.Errorf("it has earned %v, want %v", b.left, want)
	}
}

func TestFollowerGetsTheSameBytesWhileCompressionIsSwitched(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	const topics = 6
	s := newCompressedStream(t, topics, 3)
	s.histories = 2 + r.IntN(3)
	text := fmt.Sprintf("%x", s.noise(300<<10))
	for range 300 {
		s.isOff, s.optedOut = r.IntN(5) == 0, s.topics[r.IntN(topics)].TopicID
		s.now = s.now.Add(time.Duration(r.IntN(2)) * trafficHalfLife)
		plain, mayCompress := s.plain, false
		for range 1 + r.IntN(4) {
			topic, value := r.IntN(topics), text[:r.IntN(1<<r.IntN(20))]
			if r.IntN(10) == 0 {
				value = s.noise(len(value) / 8)
			}
			mayCompress = mayCompress || (!s.isOff && s.Allows(s.topics[topic].TopicID))
			s.write(topic, value)
		}
		s.flush()
		if !mayCompress && s.plain != plain {
			t.Fatal("records were compressed against the rules")
		}
	}
	// The stream forgets which topics did not shrink. Then all of them compete for histories.
	s.isOff, s.optedOut = false, protocol.UUID{}
	for range 32 {
		s.now = s.now.Add(trafficHalfLife)
		s.sender.compressor.begin(s.now, false)
	}
	for topic := range topics {
		s.write(topic, "a record").flush()
	}
	histories := &s.sender.manager.senders.histories
	used := histories.Load()
	s.sender.Close()
	if used != int64(min(s.histories, 3)) || histories.Load() != 0 {
		t.Errorf("the stream had %d histories, and has left %d", used, histories.Load())
	}
}

func TestCompressedRecordTakesOneRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDistantCluster(t, 3, 2)
		for _, m := range c.brokers[1:] {
			m.opts.Compression = &testCompression{histories: 2}
		}
		c.start()
		for n := range int32(100) {
			if took := <-c.write(n%3, "a record that has nothing in common with itself, only with others"); took != testRoundTrip {
				t.Fatalf("record %d was acknowledged after %v", n, took)
			}
		}
		plain := c.brokers[2].ReplicationBytesIn.Load()
		if sent := c.streamOf(2).bytesDown.Load(); sent > plain/2 {
			t.Errorf("%d bytes were sent as %d", plain, sent)
		}
	})
}

// sectionOf returns a frame with one section. history may be nil.
func sectionOf(content []byte, history *streamHistory) []byte {
	return (&compressedTopic{messages: &content, history: history}).appendSection(nil, new(compress.Pieces))
}

func messageOfSize(size int) []byte {
	return append(new(protocol.LeaderMessage).AppendHeader(nil, int32(size)), make([]byte, size)...)
}

func TestDecoderRejectsWrongSections(t *testing.T) {
	for _, number := range []uint32{0, 1} {
		section := func(content []byte) []byte {
			if number == 0 {
				return sectionOf(content, nil)
			}
			return sectionOf(content, &streamHistory{number: number, isEmpty: true})
		}
		changed := func(change func(*protocol.StreamSection)) []byte {
			r := protocol.NewReader(section(messageOfSize(1000)))
			m, _ := protocol.ReadLeaderMessage(&r)
			change(&m.Section)
			return append(m.Section.AppendHeader(nil, len(m.Section.Compressed)), m.Section.Compressed...)
		}
		for name, frame := range map[string][]byte{
			"":                   changed(func(*protocol.StreamSection) {}),
			"another checksum":   changed(func(s *protocol.StreamSection) { s.Checksum++ }),
			"more content":       changed(func(s *protocol.StreamSection) { s.Size-- }),
			"less content":       changed(func(s *protocol.StreamSection) { s.Size++ }),
			"an unknown history": changed(func(s *protocol.StreamSection) { s.History = 2 }),
			"too much in all":    bytes.Repeat(section(messageOfSize(protocol.MaxSectionBytes/2)), 2),
			"an inner section":   section(bytes.Repeat(sectionOf(messageOfSize(1000), nil), 10)),
		} {
			d := streamDecoder{pieces: new(compress.Pieces), histories: make([]compress.HistoryReader, 1)}
			if err := d.decode(frame, func(protocol.LeaderMessage) {}); (err == nil) != (name == "") {
				t.Errorf("history %d with %q: %v", number, name, err)
			}
		}
	}
}

func FuzzStreamDecoder(f *testing.F) {
	text := []byte(fmt.Sprint(rand.New(rand.NewPCG(1, 2)).Perm(100)))
	content := append(new(protocol.LeaderMessage).AppendHeader(nil, int32(2*len(text))), bytes.Repeat(text, 2)...)
	h := &streamHistory{number: 1, isEmpty: true}
	first := sectionOf(content, h)
	f.Add(first, sectionOf(content, h))
	f.Add(content, sectionOf(content, nil))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		defer fuzzcost.Bound(t, len(first)+len(second), 64)()
		d := streamDecoder{pieces: new(compress.Pieces), histories: make([]compress.HistoryReader, 2)}
		for _, frame := range [][]byte{first, second} {
			size := 0
			err := d.decode(frame, func(m protocol.LeaderMessage) { size += len(m.Batches) })
			if size > len(frame)+protocol.MaxSectionBytes {
				t.Fatalf("a frame of %d bytes has %d bytes of batches", len(frame), size)
			}
			if err != nil {
				return
			}
		}
	})
}

func TestStreamKeepsNoMemoryOfALargeSection(t *testing.T) {
	s := newCompressedStream(t, 1, 1)
	s.write(0, s.noise(1_000_000)).flush()
	if kept := cap(s.sender.frame.Bytes); kept > 2*streamFrameBytes {
		t.Errorf("an idle stream keeps %d bytes", kept)
	}
}

func TestHistoriesFollowTheMemory(t *testing.T) {
	s := newCompressedStream(t, 3, 3)
	for _, room := range []int{3, 1, 3, 0, 2} {
		s.histories, s.now = room, s.now.Add(trafficHalfLife)
		for topic := range 3 {
			s.write(topic, fmt.Sprintf("%0500d", room)).flush()
		}
		if count := s.sender.manager.StreamHistories(); count != int64(room) {
			t.Errorf("%d histories with room for %d", count, room)
		}
	}
}
