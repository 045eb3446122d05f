package search

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"encoding/json/jsontext"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/search/condition"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/compress"
	"github.com/barnabas-broker/barnabas/protocol/fault"
)

// Query selects the records that meet all of its parts. The zero value selects all.
type Query struct {
	Key       []byte // the whole key, in any form that an output shows; nil for any
	Text      []byte // in the key, the value or a header, in any form that an output shows
	Condition *condition.Condition
	// Since and Until bound the timestamp, without Until. Each record is tested, because timestamps need not rise with the offsets.
	Since, Until time.Time
}

// Filters reports whether the query leaves out any records.
func (q *Query) Filters() bool {
	return q.Key != nil || len(q.Text) > 0 || q.Condition != nil || !q.Since.IsZero() || !q.Until.IsZero()
}

// Counts says what a search has covered.
type Counts struct {
	Searched int64  // records
	Untested int64  // those of them for which the query has no result, mostly because they cannot be decoded
	Example  string // the place of one of these, and the reason
	Deleted  int64  // offsets that were deleted before the search came to them

	Fields condition.Fields
}

// Add adds the counts of another part of the search.
func (c *Counts) Add(more Counts) {
	c.Searched += more.Searched
	c.Untested += more.Untested
	c.Deleted += more.Deleted
	c.Fields.Add(more.Fields)
	c.Example = cmp.Or(c.Example, more.Example)
}

// Record is a record that is being scanned. The scanner reuses it and its bytes.
type Record struct {
	kgo.Record
	Size         int
	LacksHeaders bool // they exceed Limits.HeaderBytes
}

// Limits bound the memory of a Scanner.
type Limits struct {
	BatchBytes  int // decompressed
	HeaderBytes int // of a record; a header takes far more memory than its encoded form
	JSONBytes   int // of a decoded key or value
}

// Scanner tests records. It is not safe for concurrent use.
type Scanner struct {
	Query
	Limits
	CodecOf func(serde.Part) (*serde.Codec, error) // nil leaves data with a schema undecoded
	File    *serde.ProtoFile                       // if set, it decodes the values
	// Pause, if set, is called before each record of a chunk.
	Pause func()

	Counts          Counts
	Reached         int64 // the offset after the last record that Scan has tested
	readBytes       int64 // of the searched records
	firstMs, lastMs int64 // the timestamps of the first and the last of these

	record    Record
	headers   []protocol.Header
	plain     []byte // for the next decompressed batch
	name      []byte // for the key of a header
	evaluator condition.Evaluator
	key, text *pasted // of the query; made when they are first needed
}

var (
	errLargeHeaders = errors.New("the headers are too large")
	errChunkEnd     = errors.New("the chunk has ended")
)

// Scan calls found with each match of a chunk, in order, until that returns an error. It tests one record even if ctx has ended.
func (s *Scanner) Scan(ctx context.Context, chunk *records.Chunk, found func(*Record) error) (err error) {
	defer fault.Recover(&err)
	if chunk.IsDeleted {
		s.Counts.Deleted += chunk.End - chunk.Start
	}
	s.record = Record{Record: kgo.Record{Topic: chunk.Topic, Partition: chunk.Partition}}
	defer func() { s.record, s.headers, s.evaluator = Record{}, nil, condition.Evaluator{} }() // they point into the chunk
	defer func() { s.key, s.text = nil, nil }()                                                // their buffers can be as large as a record
	var stop error
	visit := func(r *protocol.Record) error {
		if s.Pause != nil {
			s.Pause()
		}
		if r.Offset >= chunk.End {
			return errChunkEnd
		}
		if r.Offset < chunk.Start {
			return nil
		}
		s.Reached = r.Offset + 1
		if s.Matches(s.load(r)) {
			stop = found(&s.record)
		}
		if stop == nil && ctx.Err() != nil {
			stop = context.Cause(ctx)
		}
		return stop
	}
	for rest := chunk.Batches; len(rest) > 0; {
		h, err := protocol.ParseBatch(rest)
		if err == nil {
			s.loadBatch(&h)
			chunk.Mark(&s.record.Record, h.BaseOffset)
			err = s.walk(rest[:h.Size()], h, visit)
		}
		if stop != nil || errors.Is(err, errChunkEnd) {
			return stop
		}
		if err != nil {
			return &records.ReadError{Topic: chunk.Topic, Partition: chunk.Partition, Offset: chunk.Start,
				Err: fmt.Errorf("the batch at offset %d: %w", h.BaseOffset, err)}
		}
		rest = rest[h.Size():]
	}
	return nil
}

// walk decompresses the whole batch before it visits a record. A visit can be slow, and a decompressor would hold memory
// for all that time which Limits do not cover.
func (s *Scanner) walk(batch []byte, h protocol.RecordBatch, visit func(*protocol.Record) error) (err error) {
	if h.Codec() == protocol.CodecNone {
		return protocol.WalkRecords(batch, &h, nil, visit)
	}
	if h.Magic < 2 {
		return s.walkMessageSet(batch, h, visit)
	}
	plain := append(s.plain[:0], batch[:protocol.BatchOverhead]...)
	if plain, err = compress.AppendDecompress(plain, int8(h.Codec()), batch[protocol.BatchOverhead:], s.BatchBytes); err != nil {
		return err
	}
	const maxKeptBytes = 3 << 20
	if cap(plain) <= maxKeptBytes {
		s.plain = plain
	}
	h.Attributes &^= int16(h.Codec())
	h.Length = int32(len(plain) - protocol.BatchLogOverhead)
	return protocol.WalkRecords(plain, &h, nil, visit)
}

func (s *Scanner) walkMessageSet(set []byte, h protocol.RecordBatch, visit func(*protocol.Record) error) error {
	var plain []byte
	err := protocol.WalkRecords(set, &h, &protocol.RecordsBuffer{MaxDecompressedBytes: s.BatchBytes}, func(r *protocol.Record) error {
		plain = protocol.AppendMessage(plain, h.Magic, r.Offset, r.Timestamp, r.Key, r.Value)
		return nil
	})
	for err == nil && len(plain) > 0 {
		h, _ = protocol.ParseBatch(plain)
		err = protocol.WalkRecords(plain, &h, nil, visit)
		plain = plain[h.Size():]
	}
	return err
}

func (s *Scanner) loadBatch(h *protocol.RecordBatch) {
	attrs := kgo.RecordAttrsOpts{Codec: kgo.CompressionCodecType(h.Codec()), TimestampType: int8(h.TimestampType()), Transactional: h.IsTransactional()}
	if h.Magic == 0 {
		attrs.TimestampType = -1
	}
	r := &s.record
	r.Attrs, r.ProducerID, r.ProducerEpoch, r.LeaderEpoch = kgo.NewRecordAttrs(attrs), h.ProducerID, h.ProducerEpoch, h.LeaderEpoch
}

func (s *Scanner) load(from *protocol.Record) *Record {
	r := &s.record
	r.Offset, r.Timestamp, r.Key, r.Value, r.Size = from.Offset, time.UnixMilli(from.Timestamp), from.Key, from.Value, int(from.SizeBytes)
	r.LacksHeaders = r.Size-len(r.Key)-len(r.Value) > s.HeaderBytes
	if s.readBytes == 0 {
		s.firstMs = from.Timestamp
	}
	s.lastMs = from.Timestamp
	s.readBytes += int64(r.Size)
	s.headers = s.headers[:0]
	if !r.LacksHeaders {
		s.headers = from.AppendHeaders(s.headers)
	}
	r.Headers = slices.Grow(r.Headers[:0], len(s.headers))[:len(s.headers)]
	for i, h := range s.headers {
		if r.Headers[i].Key != string(h.Key) { // most records have the keys of the one before
			r.Headers[i].Key = string(h.Key)
		}
		r.Headers[i].Value = h.Value
	}
	return r
}

// Matches tests one record, and counts it.
func (s *Scanner) Matches(r *Record) bool {
	s.Counts.Searched++
	if (!s.Since.IsZero() && r.Timestamp.Before(s.Since)) || (!s.Until.IsZero() && !r.Timestamp.Before(s.Until)) {
		return false
	}
	matches, err := true, error(nil)
	if s.Key != nil {
		matches, err = s.hasKey(&r.Record)
	}
	if matches && len(s.Text) > 0 {
		matches, err = s.hasText(&r.Record)
	}
	if matches && s.Condition != nil {
		if s.evaluator.Decode == nil {
			s.evaluator.Decode = s.decodeForCondition
		}
		matches, err = s.evaluator.Test(s.Condition, &r.Record)
		s.Counts.Fields.Add(s.evaluator.Fields)
	}
	if r.LacksHeaders {
		err = errLargeHeaders
	}
	if !matches && err != nil {
		s.Counts.Untested++
		if s.Counts.Example == "" {
			s.Counts.Example = fmt.Sprintf("offset %d of %s-%d: %v", r.Offset, r.Topic, r.Partition, err)
		}
	}
	return matches
}

func (s *Scanner) hasKey(r *kgo.Record) (bool, error) {
	if s.key == nil {
		s.key = newPasted(s.Key, bytes.Equal)
	}
	if s.key.matches(r.Key) {
		return true, nil
	}
	return s.matchesDecoded(s.key, r, false)
}

func (s *Scanner) hasText(r *kgo.Record) (bool, error) {
	if s.text == nil {
		s.text = newPasted(s.Text, bytes.Contains)
	}
	p := s.text
	inHeader := func(h kgo.RecordHeader) bool {
		s.name = append(s.name[:0], h.Key...)
		return p.matches(h.Value) || p.matches(s.name) || p.matchesBinary(h.Value) || p.matchesBinary(s.name)
	}
	if p.matches(r.Value) || p.matches(r.Key) || slices.ContainsFunc(r.Headers, inHeader) {
		return true, nil
	}
	inKey, keyErr := s.matchesDecoded(p, r, false)
	inValue, valueErr := s.matchesDecoded(p, r, true)
	return inKey || inValue, cmp.Or(valueErr, keyErr)
}

// matchesDecoded tests the forms in which the outputs show a key or a value that is no text.
func (s *Scanner) matchesDecoded(p *pasted, r *kgo.Record, isValue bool) (bool, error) {
	part := partOf(r, isValue)
	text, codec, err := s.decode(part, isValue)
	if text == nil {
		if err != nil && (p.isNumber || !isValue) {
			err = exceptLong(err)
		}
		return p.matchesBinary(part.Data), err
	}
	// A long can fit a schema by chance, so its number is tested too. But one key does not have two numbers.
	areNumbers := p.isNumber && jsontext.Value(text).Kind() == '0'
	if p.matches(text) || (!areNumbers && p.matchesBinary(part.Data)) {
		return true, nil
	}
	maySpanUnion := p == s.key || bytes.ContainsAny(s.Text, punctuation)
	if maySpanUnion && codec != nil && codec.Type == sr.TypeAvro {
		if text, err = codec.DecodeBare(part, s.JSONBytes); err != nil || p.matches(text) {
			return err == nil, err
		}
	}
	return text[0] == '"' && p.matches(records.AppendUnescaped([]byte{}, text[1:len(text)-1], 0)), nil
}

// Decode returns the key or the value of a record as JSON, or the zero value if it has no schema.
func (s *Scanner) Decode(r *kgo.Record, isValue bool) (records.Decoded, error) {
	part := partOf(r, isValue)
	text, _, err := s.decode(part, isValue)
	return records.Decoded{JSON: text, SchemaID: part.Schema.ID, SchemaGUID: part.Schema.GUID}, err
}

func (s *Scanner) decodeForCondition(r *kgo.Record, isValue bool) ([]byte, document.Type, error) {
	part := partOf(r, isValue)
	switch text, codec, err := s.decode(part, isValue); {
	case text == nil:
		return nil, nil, exceptLong(err)
	case codec == nil:
		return text, s.File.TypeOf(part), nil
	default:
		return text, codec.TypeOf(part), nil
	}
}

// decode returns no codec if it has used s.File.
func (s *Scanner) decode(part serde.Part, isValue bool) ([]byte, *serde.Codec, error) {
	if isValue && s.File != nil && part.Data != nil {
		text, err := s.File.Decode(part, s.JSONBytes)
		return text, nil, err
	}
	if s.CodecOf == nil || !part.HasSchema() {
		return nil, nil, nil
	}
	codec, err := s.CodecOf(part)
	if err != nil {
		return nil, nil, err
	}
	text, err := codec.Decode(part, s.JSONBytes)
	if err != nil && part.MayBeLong() {
		err = serde.ErrLong
	}
	return text, codec, err
}

// exceptLong drops the error for data that can be tested as an integer.
func exceptLong(err error) error {
	if errors.Is(err, serde.ErrLong) {
		return nil
	}
	return err
}

func partOf(r *kgo.Record, isValue bool) serde.Part {
	if isValue {
		return serde.ValueOf(r)
	}
	return serde.KeyOf(r)
}
