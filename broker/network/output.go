package network

import (
	"errors"
	"math/bits"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/base/timeslice"
	"github.com/barnabas-broker/barnabas/log"
)

// sendfileSlice is how many bytes one sendfile call may send. It is large enough that the cost of the calls does not matter,
// and small enough that a fast client does not block the poller's callback for long. Smaller slices cost up to a third more
// CPU time, and writing from a memory-mapped file instead costs up to 50% more.
const sendfileSlice = 256 << 10

// errRegionShort means that a log file ended before the end of a region that it should contain.
var errRegionShort = errors.New("a log file is shorter than its index says")

// outputBuffer is a sequence of responses waiting to be written to a socket: encoded bytes, interleaved with regions of log files.
type outputBuffer struct {
	bytes     []byte
	buffer    *buffer      // the pooled buffer that backs the slice above, or nil
	regions   []Attachment // their At fields are positions in the slice above
	size      int          // total size, including regions
	converted int64        // memory reserved for down-converted records; see Request.ReserveConverted
	hangUp    bool         // close the connection after this output has been sent

	reserved  []*responseReservation // the memory of the large responses; reset releases it
	responses []unsentResponses      // for the metrics; one entry for each API and each value of Request.countedIn
}

func (o *outputBuffer) empty() bool { return o.size == 0 && !o.hangUp }

// maxKeptOutput is the size up to which a connection keeps its output buffer while there are no responses. Larger outputs
// use a pooled buffer.
const maxKeptOutput = 4 << 10

// add appends the response of r, taking over its regions, and returns its size.
func (o *outputBuffer) add(r *Request) (size int) {
	o.converted += r.converted
	if r.reserved != nil {
		o.reserved = append(o.reserved, r.reserved)
	}
	if len(r.Encoded) > bufferSize && len(r.Attachments) == 0 && o.size == 0 {
		// Take over the buffer of a large response, because a copy would double its memory. This is safe because Request.reset does not
		// keep a buffer of this size.
		o.bytes, o.size = r.Encoded, len(r.Encoded)
		return o.size
	}
	o.makeRoom(r.heldBytes(), r.Conn)
	done := 0
	size = len(r.Encoded)
	for i := range r.Attachments {
		a := &r.Attachments[i]
		size += a.Size()
		o.bytes = append(o.bytes, r.Encoded[done:a.At]...)
		done = a.At
		if a.Region.Size() == 0 {
			o.bytes = append(o.bytes, r.Scratch[a.From:a.To]...)
			continue
		}
		o.regions = append(o.regions, Attachment{At: len(o.bytes), Region: a.Region})
		a.Region = log.Region{} // so that it is released only once
	}
	o.bytes = append(o.bytes, r.Encoded[done:]...)
	o.size += size
	return size
}

// makeRoom makes room for n more bytes. Unlike growing by append, it returns the old buffers to their pools.
func (o *outputBuffer) makeRoom(n int, c *Conn) {
	stock := &c.server.buffers
	need := len(o.bytes) + n
	switch {
	case need <= cap(o.bytes):
	case need <= maxKeptOutput:
		o.bytes = append(make([]byte, 0, max(maxKeptOutput/8, 1<<bits.Len(uint(need-1)))), o.bytes...)
	case need <= bufferSize:
		if o.buffer = stock.get(c.shard()); o.buffer != nil {
			o.bytes = append(o.buffer.bytes[:0], o.bytes...)
		} else {
			o.bytes = append(make([]byte, 0, min(max(need, 2*cap(o.bytes)), bufferSize)), o.bytes...)
		}
	default:
		var bigger []byte
		// GetBuffer rounds up to a power of two, so its buffer can be twice as large as the memory that was reserved. Avoid that if the
		// output has a reservation, or if buffers are scarce.
		if len(o.reserved) > 0 || stock.isExhausted(c.shard()) {
			bigger = append(make([]byte, 0, max(need, len(o.bytes)*3/2)), o.bytes...)
		} else {
			bigger = append(GetBuffer(need)[:0], o.bytes...)
		}
		o.recycleBuffer()
		o.bytes = bigger
	}
}

// recycleBuffer returns the buffer to its pool, or empties it if it is small enough to be kept.
func (o *outputBuffer) recycleBuffer() {
	switch {
	case o.buffer != nil:
		o.buffer.put()
	case cap(o.bytes) <= maxKeptOutput:
		o.bytes = o.bytes[:0]
		return
	default:
		PutBuffer(o.bytes)
	}
	o.buffer, o.bytes = nil, nil
}

// release drops the output without sending it.
func (o *outputBuffer) release() {
	for i := range o.regions {
		o.regions[i].Region.Release()
	}
	o.regions = o.regions[:0]
	o.reset()
}

// reset empties an output that writeTo has sent. It does not keep large buffers.
func (o *outputBuffer) reset() {
	clear(o.regions)
	o.regions = o.regions[:0]
	o.recycleBuffer()
	if cap(o.regions) > 64 {
		o.regions = nil
	}
	for _, v := range o.reserved {
		v.release()
	}
	o.reserved = nil
	o.responses = o.responses[:0]
	o.size, o.converted, o.hangUp = 0, 0, false
}

// writeTo sends the output. It releases all regions, also after an error.
func (o *outputBuffer) writeTo(c *Conn) error {
	c.send.slice = c.server.options.Scheduler.Begin()
	sent := 0
	for i := range o.regions {
		if i > 0 {
			c.send.slice.Yield()
		}
		a := &o.regions[i]
		if err := c.write(o.bytes[sent:a.At], true); err != nil {
			o.releaseFrom(i)
			return err
		}
		sent = a.At
		err := c.writeRegion(&a.Region)
		a.Region.Release()
		if err != nil {
			o.releaseFrom(i + 1)
			return err
		}
	}
	return c.write(o.bytes[sent:], false)
}

func (o *outputBuffer) releaseFrom(i int) {
	for ; i < len(o.regions); i++ {
		o.regions[i].Region.Release()
	}
}

// writerState is the state of a connection's writer, of which there is only one at a time. The functions for the socket's
// poller are created once, so that writing allocates nothing.
type writerState struct {
	conn     *Conn
	bytesFn  func(fd uintptr) bool
	regionFn func(fd uintptr) bool
	bytes    []byte // left to send
	src      int    // the descriptor of the log file being sent
	pos      int64  // position in that file
	left     int    // bytes of the region left to send
	err      error
	slice    timeslice.Slice // lets the writer pause between two writes, so that other connections can run
}

func (s *writerState) init(c *Conn) {
	s.conn = c
	s.bytesFn, s.regionFn = s.trySendBytes, s.trySendRegion
}

// write sends b. If more is true, other data follows at once, so the kernel should not send a packet for a response
// header alone.
func (c *Conn) write(b []byte, more bool) error {
	if len(b) == 0 {
		return nil
	}
	if c.raw == nil || !more {
		for len(b) > bufferSize {
			if _, err := c.net.Write(b[:bufferSize]); err != nil {
				return err
			}
			b = b[bufferSize:]
			c.noteWriteProgress()
			c.send.slice.Yield()
		}
		_, err := c.net.Write(b)
		return err
	}
	s := &c.send
	s.bytes, s.err = b, nil
	err := c.raw.Write(s.bytesFn)
	s.bytes = nil
	if err != nil {
		return err
	}
	return s.err
}

// trySendBytes sends as many bytes as the socket accepts. It returns false if Go's network poller must wait until the socket is
// writable again.
func (s *writerState) trySendBytes(fd uintptr) bool {
	for len(s.bytes) > 0 {
		n, err := sendMore(int(fd), s.bytes)
		//nolint:errorlint // a bare errno, on the hot path
		switch err {
		case nil:
			s.bytes = s.bytes[n:]
		case syscall.EINTR:
		case syscall.EAGAIN:
			s.conn.noteWriteProgress()
			return false
		default:
			s.err = err
			return true
		}
	}
	return true
}

// writeRegion sends a region of a log file. If the transport is a bare socket and the region has a file, it uses sendfile, so that the
// bytes are not copied into this process. Otherwise it uses copyRegion.
func (c *Conn) writeRegion(region *log.Region) error {
	if c.raw == nil {
		return c.copyRegion(region, 0)
	}
	file := region.File()
	if file == nil {
		return c.copyRegion(region, 0)
	}
	s := &c.send
	s.src = int(file.Fd())
	s.pos = region.Pos()
	s.left = int(region.Size())
	s.err = nil
	// Each call sends at most sendfileSlice bytes, so that other connections can run between the calls.
	err := c.raw.Write(s.regionFn)
	for err == nil && s.err == nil && s.left > 0 {
		s.slice.Yield()
		err = c.raw.Write(s.regionFn)
	}
	sent := region.Size() - int64(s.left)
	c.server.Metrics.SendfileBytes.Add(sent)
	if err != nil || s.err == nil {
		return err
	}
	// Some file systems and sandboxes have no sendfile, so the rest is copied. That also tells the other causes apart: a broken socket fails
	// again, and if the file cannot be read, the log learns of it.
	return c.copyRegion(region, sent)
}

// trySendRegion is like trySendBytes, but sends up to sendfileSlice bytes of a region of a log file.
func (s *writerState) trySendRegion(fd uintptr) bool {
	for s.left > 0 {
		n, err := sendFile(int(fd), s.src, &s.pos, min(s.left, sendfileSlice))
		//nolint:errorlint // a bare errno, on the hot path
		switch {
		case err == syscall.EINTR:
		case err == syscall.EAGAIN:
			s.conn.noteWriteProgress()
			return false
		case err != nil:
			s.err = err
			return true
		case n == 0:
			s.err = errRegionShort
			return true
		default:
			s.left -= n
			return true
		}
	}
	return true
}

// copyRegion sends a region from the position from on without sendfile, for example over TLS. Unless the region is in memory already, it is
// read through a buffer.
func (c *Conn) copyRegion(region *log.Region, from int64) error {
	if stored, _ := region.InMemory(); stored != nil {
		return c.write(stored[from:], false)
	}
	var buf []byte
	if buffer := c.server.buffers.get(c.shard()); buffer != nil {
		defer buffer.put()
		buf = buffer.bytes
	} else {
		buf = make([]byte, smallBufferSize)
	}
	for at := from; at < region.Size(); {
		if at > from {
			c.send.slice.Yield()
		}
		n, err := region.ReadAt(buf[:min(int64(len(buf)), region.Size()-at)], at)
		if n == 0 && err != nil {
			return err
		}
		if _, err := c.net.Write(buf[:n]); err != nil {
			return err
		}
		c.noteWriteProgress()
		at += int64(n)
	}
	return nil
}
