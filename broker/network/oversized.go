package network

import (
	"encoding/binary"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// The errors of [Request.OmittedBatches].
var (
	errBatchTooLarge = protocol.Errorf(protocol.ErrMessageTooLarge, "The record batch is larger than the memory limit of the broker allows.")
	// Replicas have nothing to do with this error. We use NOT_ENOUGH_REPLICAS because all clients retry after it. Each attempt stores at
	// least one batch, so the retries make progress.
	errRequestTooLarge = protocol.Errorf(protocol.ErrNotEnoughReplicas, "The batches of the request do not fit the memory of the broker together.")
)

// maxFrameBytes returns the size of the largest request with this API key that the broker's memory allows.
func (s *Server) maxFrameBytes(key int16) int64 {
	if key == protocol.KeyProduce {
		return s.maxBatchBytes + s.maxBatchBytes/32
	}
	return min(s.maxBatchBytes, s.maxWorkBytes)
}

// readOversized reads the frame at c.start, which has size bytes after its size field and exceeds maxFrameBytes. It returns an error unless
// the frame is a Produce request.
//
// For a Produce request it returns a shortened copy. Each batch that does not fit the memory is reduced to its header, and its error is
// recorded in c.omitted. The handler can then reject these batches and store the others. If we closed the connection instead, the producer
// would repeat the request until its timeout, and all records behind the request would fail too.
func (c *Conn) readOversized(key int16, size int) ([]byte, error) {
	most := int(c.server.maxFrameBytes(key))
	tooLarge := badFrame("a request has %d bytes, and the broker's memory limit allows %d; give the broker more memory", size, most)
	if key != protocol.KeyProduce || c.frames != nil {
		return nil, tooLarge
	}
	if err := c.flush(); err != nil {
		return nil, err
	}
	c.start += 4
	s := shortener{conn: c, left: size, maxBytes: most, tooLarge: tooLarge, omitted: map[int]error{}}
	s.copyRequest()
	c.receiveRate.markComplete()
	c.readAt = time.Now()
	c.arrivedAt = c.readAt
	c.omitted, c.omittedBytes = s.omitted, size-len(s.out)
	return s.out, s.err
}

// shortener copies a Produce request from a connection, field by field. After an error its methods do nothing. The handler decodes and
// checks the copy like any other request.
type shortener struct {
	conn       *Conn
	maxBytes   int   // the limit on the length of out
	tooLarge   error // the error for a request that cannot be shortened
	isFlexible bool

	left      int // bytes of the frame that have not been read
	out       []byte
	batches   int   // the number of batches so far
	keptBytes int64 // the total size of the batches that were copied completely
	omitted   map[int]error
	err       error
}

func (s *shortener) copyRequest() {
	s.copyBytes(2) // the key
	version := s.copyInt(2)
	if api := s.conn.handler.API(protocol.KeyProduce); api == nil || !api.Serves(int16(version)) {
		s.fail()
	}
	s.copyBytes(4)               // the correlation id
	s.copyBytes(s.copyLength(2)) // the client id, which is never compact
	s.isFlexible = version >= 9
	s.copyTags()
	if version >= 3 {
		s.copyBytes(s.copyLength(2)) // the transactional id
	}
	s.copyBytes(6) // acks and the timeout
	for topics := s.copyLength(4); topics > 0 && s.err == nil; topics-- {
		if version >= 13 {
			s.copyBytes(len(protocol.UUID{}))
		} else {
			s.copyBytes(s.copyLength(2))
		}
		for partitions := s.copyLength(4); partitions > 0 && s.err == nil; partitions-- {
			s.copyBytes(4)
			s.copyBatch()
			s.copyTags()
		}
		s.copyTags()
	}
	s.copyBytes(s.left)
}

// copyBatch copies the records of one partition. If they do not fit, it copies only the batch header, and skips the rest.
func (s *shortener) copyBatch() {
	number, lengthPos, most := s.batches, len(s.out), s.conn.server.maxBatchBytes
	s.batches++
	size := s.copyLength(4)
	if size <= protocol.BatchOverhead || s.keptBytes+int64(size) <= most {
		s.keptBytes += int64(size)
		s.copyBytes(size)
		return
	}
	s.omitted[number] = errRequestTooLarge
	if int64(size) > most {
		s.omitted[number] = errBatchTooLarge
	}
	// Replace the length that we have just copied by the length of a batch header.
	if s.isFlexible {
		s.out = append(s.out[:lengthPos], protocol.BatchOverhead+1)
	} else {
		s.out = binary.BigEndian.AppendUint32(s.out[:lengthPos], protocol.BatchOverhead)
	}
	s.copyBytes(protocol.BatchOverhead)
	for rest := size - protocol.BatchOverhead; rest > 0 && s.err == nil; {
		rest -= len(s.next(rest))
	}
}

func (s *shortener) copyTags() {
	if !s.isFlexible {
		return
	}
	for tags := s.copyUvarint(); tags > 0 && s.err == nil; tags-- {
		s.copyUvarint()
		s.copyBytes(s.copyUvarint())
	}
}

// copyLength copies the length of a string or array, which has width bytes unless it is compact. It returns 0 for null.
func (s *shortener) copyLength(width int) int {
	if s.isFlexible {
		return max(0, s.copyUvarint()-1)
	}
	return max(0, s.copyInt(width))
}

// copyInt copies a signed number of up to four bytes.
func (s *shortener) copyInt(width int) int {
	s.copyBytes(width)
	if s.err != nil {
		return 0
	}
	var padded [4]byte
	copy(padded[:], s.out[len(s.out)-width:])
	return int(int32(binary.BigEndian.Uint32(padded[:])) >> (32 - 8*width))
}

func (s *shortener) copyUvarint() (value int) {
	for i := range binary.MaxVarintLen32 {
		b := byte(s.copyInt(1))
		value |= int(b&0x7f) << (7 * i)
		if b < 0x80 {
			return value
		}
	}
	s.fail()
	return 0
}

func (s *shortener) copyBytes(count int) {
	if count > s.maxBytes-len(s.out) {
		s.fail()
	}
	for count > 0 && s.err == nil {
		if len(s.out) == cap(s.out) {
			s.grow()
		}
		part := s.next(min(count, cap(s.out)-len(s.out)))
		s.out = append(s.out, part...)
		count -= len(part)
	}
}

func (s *shortener) grow() {
	room := nextBufferSize(len(s.out), s.maxBytes)
	if room > smallBufferSize {
		s.err = s.conn.reserveIncomingMemory(protocol.KeyProduce, s.maxBytes, room)
	}
	s.out = append(make([]byte, 0, room), s.out...)
}

// next consumes and returns up to count bytes of the frame. It waits if none have arrived. The bytes are valid until the next call.
func (s *shortener) next(count int) []byte {
	c := s.conn
	if count > s.left {
		s.fail()
	}
	if s.err == nil && c.start == c.end {
		s.err = c.readRestOfRequest()
	}
	if s.err != nil {
		return nil
	}
	part := c.buf[c.start:min(c.start+count, c.end)]
	c.start += len(part)
	s.left -= len(part)
	return part
}

func (s *shortener) fail() {
	if s.err == nil {
		s.err = s.tooLarge
	}
}
