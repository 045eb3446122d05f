package network

import (
	"encoding/binary"
	"fmt"
	"io"
	"syscall"
)

// maxPartial is the largest incomplete frame that a connection copies aside while it waits for the rest. That lets it
// return its pooled buffer during the wait.
const maxPartial = 2 << 10

// readAvailable waits for at least one byte, and reads the bytes that have arrived into buf. An idle connection holds no pooled buffer
// during the wait; see tryRead and readFromTransport. If the connection has worked for a whole time slice without waiting, readAvailable
// lets other connections run before it returns.
func (c *Conn) readAvailable() error {
	received, err := c.awaitBytes()
	if err == nil {
		c.slice.Resume(received)
	}
	return err
}

// awaitBytes is like readAvailable, but does not let other connections run afterwards. It calls c.slice.Pause before the read. If it
// succeeds, the caller must call c.slice.Resume.
func (c *Conn) awaitBytes() (received int, _ error) {
	buffered := c.end - c.start
	c.slice.Pause()
	c.isReading.Store(true)
	err := c.readOnce()
	c.isReading.Store(false)
	if err != nil {
		return 0, err
	}
	received = c.end - c.start - buffered
	c.noteReceived(received)
	return received, nil
}

func (c *Conn) readOnce() error {
	if c.start == c.end {
		c.start, c.end = 0, 0
	}
	if c.raw == nil {
		return c.readFromTransport()
	}
	if err := c.raw.Read(c.readFn); err != nil {
		return err
	}
	if c.readErr != nil {
		return c.readErr
	}
	if c.readN == 0 {
		return io.EOF
	}
	c.end += c.readN
	return nil
}

// tryRead makes one read attempt for Conn.readOnce. Go's network poller calls it. It returns false if the poller must wait until
// the socket is readable and then call it again.
func (c *Conn) tryRead(fd uintptr) bool {
	if c.buf == nil {
		c.getBuffer()
		c.start, c.end = 0, copy(c.buf, c.partial)
		c.partial = c.partial[:0]
	}
	for {
		n, err := readSocket(int(fd), c.buf[c.end:])
		//nolint:errorlint // a bare errno, on the hot path
		switch err {
		case nil:
			c.readN, c.readErr = n, nil
			return true
		case syscall.EINTR:
			continue
		case syscall.EAGAIN:
			// The socket is empty, and the wait may be long. Give the buffer back, because otherwise each idle connection would keep one.
			// The next call copies the saved bytes into a new buffer.
			if have := c.end - c.start; c.buffer != nil && have <= maxPartial {
				c.partial = append(c.partial, c.buf[c.start:c.end]...)
				c.releaseBuffers()
				c.start, c.end = 0, 0
			} else if have == 0 {
				c.releaseBuffers()
			}
			return false
		default:
			c.readN, c.readErr = 0, err
			return true
		}
	}
}

// readFromTransport is like Conn.readOnce, for a transport that is not a bare socket, such as TLS. Such a transport can wait only inside
// Read, which needs a buffer. So between requests the connection waits with the small buffer c.partial, and takes a pooled buffer only when
// bytes have arrived.
func (c *Conn) readFromTransport() error {
	if c.start == c.end && c.buf != nil {
		c.releaseBuffers()
	}
	if c.buf == nil {
		if c.partial == nil {
			c.partial = make([]byte, maxPartial)
		}
		n, err := c.net.Read(c.partial)
		if n == 0 {
			return err
		}
		c.getBuffer()
		c.start, c.end = 0, copy(c.buf, c.partial[:n])
		return nil
	}
	n, err := c.net.Read(c.buf[c.end:])
	c.end += n
	if n > 0 {
		return nil
	}
	return err
}

// nextFrame returns the next complete frame without its size field. The frame points into the connection's buffer. If more bytes must be
// read first, nextFrame makes room for them and returns nil. Making room may move the buffered bytes, and may wait for memory.
func (c *Conn) nextFrame() ([]byte, error) {
	have := c.end - c.start
	if have < 4 {
		return nil, c.makeRoom(4)
	}
	// largestFrame is 0 until the first frame is complete. A misconfigured client may begin with a PROXY header or a TLS handshake. We name
	// that mistake, because an error about the size of a request would not help the operator.
	if c.largestFrame == 0 && beginsProxyHeader(c.buf[c.start:c.start+4]) {
		return nil, &badFrameError{step: stepProxy, reason: "a PROXY header is accepted only once, and only from the listener's barnabas.proxy.protocol.networks"}
	}
	if c.largestFrame == 0 && beginsTLS(c.buf[c.start:c.end]) && (c.gate == nil || c.gate.AllowsRequests()) {
		return nil, &badFrameError{step: stepTLS, reason: errUnexpectedTLS.Error()}
	}
	size := int(int32(binary.BigEndian.Uint32(c.buf[c.start:])))
	if c.gate != nil {
		if err := c.checkFrameSize(size); err != nil {
			return nil, err
		}
	} else if err := c.checkRequestSize(size); err != nil {
		return nil, err
	}
	if have >= 4+size {
		frame := c.buf[c.start+4 : c.start+4+size]
		c.start += 4 + size
		c.largestFrame = max(c.largestFrame, 4+size)
		return frame, nil
	}
	// The frame is incomplete.
	if c.isUnauthenticated() {
		return nil, c.makeRoomUnauthenticated(4 + size)
	}
	if have >= keyEnd {
		if key := keyOf(c.buf[c.start+4:]); int64(size) > c.server.maxFrameBytes(key) {
			return c.readOversized(key, size)
		}
	}
	return nil, c.makeRoom(4 + size)
}

// hasFrame reports whether the next request has arrived completely.
func (c *Conn) hasFrame() bool {
	have := c.end - c.start
	if have < 4 {
		return false
	}
	size := int(int32(binary.BigEndian.Uint32(c.buf[c.start:])))
	return size >= 0 && have-4 >= size
}

// isUnauthenticated reports whether the client must complete a SASL login before it may send requests. Such a client gets no pooled buffer.
// It gets a small buffer that grows only with the bytes that it has sent.
func (c *Conn) isUnauthenticated() bool { return c.gate != nil && !c.gate.AllowsRequests() }

// getBuffer gets a buffer for the connection to read into.
func (c *Conn) getBuffer() {
	if c.isUnauthenticated() {
		c.buf = make([]byte, maxPartial)
		return
	}
	if c.buffer = c.server.buffers.get(c.shard()); c.buffer == nil {
		c.buf = make([]byte, smallBufferSize)
		return
	}
	c.buf = c.buffer.bytes
}

// makeRoomUnauthenticated is like makeRoom, for a client that has not authenticated. It never waits for memory. If the unauthenticated
// clients of this address have reached their limit, it returns an error.
func (c *Conn) makeRoomUnauthenticated(size int) error {
	have := c.end - c.start
	if c.buf == nil || c.start+size <= len(c.buf) || c.end < len(c.buf) {
		return nil
	}
	if c.start > 0 && have+min(size-have, maxPartial/2) <= len(c.buf) {
		copy(c.buf, c.buf[c.start:c.end])
		c.start, c.end = 0, have
		return nil
	}
	room := min(size, max(2*have, maxPartial))
	if !c.server.unauthenticated.tryReserveMemory(c.address(), room) {
		return badFrame("the unauthenticated clients of this address have reached their memory limit")
	}
	bigger := make([]byte, room)
	copy(bigger, c.buf[c.start:c.end])
	c.releaseBuffers()
	c.buf = bigger
	c.start = 0
	c.end = have
	c.charged = room
	return nil
}

// checkRequestSize returns an error unless size is between 1 and socket.request.max.bytes.
func (c *Conn) checkRequestSize(size int) error {
	if size <= 0 || size > c.server.options.MaxRequestBytes {
		step := c.identifyRejected(c.buf[c.start+4 : c.end])
		return &badFrameError{step: step, reason: fmt.Sprintf("the size of a request is %d, which is not between 1 and socket.request.max.bytes=%d",
			size, c.server.options.MaxRequestBytes)}
	}
	return nil
}

// makeRoom makes room in buf for more bytes of the frame that begins at c.start. The argument size is the length of the whole frame.
//
// A client must not be able to make the broker allocate memory just by announcing a large frame. So the buffer grows in steps, as the
// bytes arrive. There is one shortcut: while memory is plentiful, the buffer grows at once to the size of the connection's largest
// earlier frame. Before the buffer grows, makeRoom may wait for memory; see incomingPool.
func (c *Conn) makeRoom(size int) error {
	if c.buf == nil || c.start+size <= len(c.buf) {
		return nil
	}
	if size > bufferSize {
		c.markBulkSender()
	}
	have := c.end - c.start
	// Move the incomplete frame to the front of the buffer if that frees enough room. Also do so if the API key has not arrived yet,
	// because we need the key to choose the pool for a larger buffer.
	if c.start > 0 && (have < keyEnd || have+min(size-have, bufferSize/2) <= len(c.buf)) {
		copy(c.buf, c.buf[c.start:c.end])
		c.start, c.end = 0, have
		return nil
	}
	if c.end < len(c.buf) {
		return nil // fill the existing buffer first
	}
	// The buffer is full, so the frame needs a larger one.
	room := nextBufferSize(have, size)
	isPooled := size > bufferSize && !c.server.buffers.isExhausted(c.shard())
	if isPooled {
		if expected := min(size, c.largestFrame); expected > room && c.server.incoming[clientWork].hasPlenty(expected) {
			room = expected
		}
		room = bufferCapacity(room)
	}
	if err := c.reserveIncomingMemory(keyOf(c.buf[c.start+4:]), size, room); err != nil {
		return err
	}
	var bigger []byte
	if isPooled {
		// Shorten the slice to the size of this frame, so that no bytes of the next request are read into it. Such bytes would keep this
		// large buffer in use while the next request waits for its own memory.
		bigger = GetBuffer(room)[:min(size, room)]
	} else {
		bigger = make([]byte, room)
	}
	copy(bigger, c.buf[c.start:c.end])
	c.releaseBuffers()
	c.buf, c.start, c.end = bigger, 0, have
	return nil
}

// nextBufferSize returns the size of the next buffer when the current buffer is full. The argument have is the number of bytes that have
// arrived, and size is the length of the whole frame.
//
// The buffer normally doubles. But if the doubled buffer would hold more than half of the frame, it gets the size of the whole frame.
// Otherwise the last step could copy an almost complete frame, and the old and the new buffer together would take nearly twice the
// frame's size.
func nextBufferSize(have, size int) int {
	if have > size/4 {
		return size
	}
	return min(size, max(2*have, smallBufferSize))
}

// dropLargeBuffer is called when a frame has been handled. The frame may have been read into a separately allocated buffer, because it
// was large or because the bufferPool was exhausted. dropLargeBuffer then switches back to a buffer from the bufferPool, and releases the
// frame's reservation in the incomingPool. If the bufferPool is still exhausted, it allocates a smaller buffer instead.
func (c *Conn) dropLargeBuffer() {
	if c.omitted != nil {
		c.omitted, c.omittedBytes = nil, 0
		c.releaseIncomingMemory()
	}
	if c.buffer != nil || c.buf == nil {
		return
	}
	defer c.releaseIncomingMemory()
	// The buffer may already contain the beginning of the next frames. Those bytes must move to the new buffer.
	rest := c.buf[c.start:c.end]
	if len(rest) > bufferSize/2 {
		return
	}
	if len(rest) == 0 {
		c.releaseBuffers()
		c.start, c.end = 0, 0
		return
	}
	next, smaller := c.server.buffers.get(c.shard()), []byte(nil)
	switch {
	case next != nil:
		smaller = next.bytes
	case len(c.buf) <= smallBufferSize || len(rest) > len(c.buf)/2:
		return
	default:
		smaller = make([]byte, max(len(rest), smallBufferSize))
	}
	copy(smaller, rest)
	c.releaseBuffers()
	c.buffer = next
	c.buf = smaller
	c.start = 0
	c.end = len(rest)
}

// releaseBuffers gives up the read buffer. Another connection may reuse it at once, so no request may still point into it.
func (c *Conn) releaseBuffers() {
	if c.buffer != nil {
		c.buffer.put()
		c.buffer = nil
	} else if c.buf != nil {
		PutBuffer(c.buf)
	}
	if c.charged > 0 {
		c.server.unauthenticated.releaseMemory(c.address(), c.charged)
		c.charged = 0
	}
	c.buf = nil
}

// HasNextRequest reports whether the next request has arrived completely. If so, the handler may hold the current request back and
// process both together. HasNextRequest always returns false if the current request is in a separately allocated buffer. Such a buffer is
// released when the handler returns, so the request must not be held back.
func (c *Conn) HasNextRequest() bool { return c.buffer != nil && c.omitted == nil && c.hasFrame() }
