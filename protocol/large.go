package protocol

// decompressionAllowance returns how much memory the decompressed records of a batch may take without acquiring the semaphore
// largeTurns: 8 MiB or eight times the size of the batch, whichever is larger. The allowance grows with the batch because
// the broker has already counted the batch's own size against its memory limit for requests.
func decompressionAllowance(batchSize int) int { return max(8<<20, 8*batchSize) }

// largeTurns is a semaphore with one slot (a "turn") for each batch whose records need more than decompressionAllowance. A few kilobytes
// can decompress to 100 MiB, so at most two such batches are in memory at a time, across all produce and fetch requests.
//
// A goroutine that holds a slot waits for no other resource: if it needs a slot in package compress, it takes that first.
var largeTurns = make(chan struct{}, 2)

// acquireSlotIfLarge is called when the records of the current compressed batch, or the data built from them, have grown to size bytes.
// If that exceeds decompressionAllowance, it waits for a slot in largeTurns, which is held until releaseLargeSlot.
func (buf *RecordsBuffer) acquireSlotIfLarge(size int) {
	h := &buf.reader.header
	if !buf.turn && h.Codec() != CodecNone && size > decompressionAllowance(h.Size()) {
		largeTurns <- struct{}{}
		buf.turn = true
	}
}

func (buf *RecordsBuffer) releaseLargeSlot() {
	if buf.turn {
		buf.turn = false
		<-largeTurns
	}
}
