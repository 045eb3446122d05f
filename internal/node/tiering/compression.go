package tiering

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/protocol/compress"
)

// maxPlainSize bounds the batches in the compressed blocks of one object, and so what a forged object can make a reader allocate.
const maxPlainSize = 2 * maxObjectSize

// blockCompressor has the buffers for the compression of blocks.
type blockCompressor struct{ compressed, restored []byte }

// shrink returns the compressed form of a block, which is valid until the next call, or nil if the block is better stored as it is.
// It decompresses the result once, because the object will be the only copy of the records.
func (c *blockCompressor) shrink(pieces *compress.Pieces, block []byte) []byte {
	var err error
	c.compressed, err = pieces.AppendPiece(c.compressed[:0], block)
	if err != nil || !compress.Shrinks(len(block), len(c.compressed)+keys.Overhead) {
		return nil
	}
	c.restored = slices.Grow(c.restored[:0], len(block))[:len(block)]
	err = pieces.ReadPiece(c.restored, c.compressed)
	if err != nil || !bytes.Equal(c.restored, block) {
		return nil
	}
	return c.compressed
}

// batchesOf returns the batches of a block from the content of its frame. If they are compressed, it puts them into buf as far as that
// has room. The content may lie in buf.
func (s partitionStore) batchesOf(e blockEntry, content, buf []byte) ([]byte, error) {
	if e.PlainSize == 0 {
		return content, nil
	}
	compressed := append(freelist.GetBytes(len(content)), content...)
	defer freelist.PutBytes(compressed)
	buf = slices.Grow(buf[:0], int(e.PlainSize))[:e.PlainSize]
	if err := s.pieces.ReadPiece(buf, compressed); err != nil {
		return nil, fmt.Errorf("the block at position %d: %w: %v", e.Pos, errDamaged, err)
	}
	return buf, nil
}
