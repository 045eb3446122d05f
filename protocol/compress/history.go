package compress

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/protocol/fault"
)

// This file has the compression of Barnabas's own formats, which is zstd at its fastest level. The reader of a piece knows its
// size, so it decompresses into memory that it has bounded before. A piece is either a frame of its own, or the next blocks of an
// endless frame. The earlier pieces of that frame are its history.

const (
	// pieceWindow is how far a piece without a history refers back within itself.
	pieceWindow = 256 << 10
	// historyWindow is how far a piece can refer back into its history.
	historyWindow = 32 << 10
	// HistoryBytes bounds the memory of a [HistoryWriter] and a [HistoryReader] together.
	HistoryBytes = 1 << 20
)

var errPieceSize = errors.New("the content does not have the stated size")

// Shrinks reports whether a compression has saved enough to be worth its CPU time.
func Shrinks(plainSize, compressedSize int) bool { return compressedSize < plainSize-plainSize/8 }

// Pieces compresses without a history. Any goroutine may use it, and the zero value is ready. Its lists are no package state, because
// the library's coders have channels, which must not pass from one bubble of testing/synctest to another.
type Pieces struct {
	encoders freelist.List[*zstd.Encoder]
	decoders freelist.List[*zstd.Decoder]
}

func newPieceEncoder(out io.Writer, window int, codesLiterals bool) (*zstd.Encoder, error) {
	return zstd.NewWriter(out, zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true), zstd.WithNoEntropyCompression(!codesLiterals),
		zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderCRC(false), zstd.WithWindowSize(window))
}

// AppendPiece appends src to dst, compressed.
func (p *Pieces) AppendPiece(dst, src []byte) (_ []byte, err error) {
	defer fault.Recover(&err)
	e := p.encoders.Get()
	if e == nil {
		e, err = newPieceEncoder(nil, pieceWindow, true)
		if err != nil {
			return nil, err
		}
	}
	dst = e.EncodeAll(src, dst)
	p.encoders.Put(e)
	return dst, nil
}

// ReadPiece reverses AppendPiece. It fails unless the content fills dst exactly.
func (p *Pieces) ReadPiece(dst, piece []byte) (err error) {
	defer fault.Recover(&err)
	d := p.decoders.Get()
	if d == nil {
		d, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true))
		if err != nil {
			return err
		}
	}
	content, err := d.DecodeAll(piece, slices.Clip(dst)[:0])
	p.decoders.Put(d)
	if err != nil {
		return err
	}
	if len(content) != len(dst) {
		return errPieceSize
	}
	copy(dst, content) // the library does not promise to decode in place
	return nil
}

// HistoryWriter compresses each piece with the help of the earlier ones. The zero value has an empty history. One goroutine uses it.
type HistoryWriter struct {
	encoder *zstd.Encoder
	out     bytes.Buffer
}

// Forget empties the history. It must be called after an error.
func (w *HistoryWriter) Forget() {
	if w.encoder != nil {
		w.encoder.Reset(&w.out)
	}
}

// AppendPiece appends src to dst, compressed. A [HistoryReader] must get all pieces, in their order.
func (w *HistoryWriter) AppendPiece(dst, src []byte) (_ []byte, err error) {
	defer fault.Recover(&err)
	if w.encoder == nil {
		// A Huffman table for each small piece would save a sixth of the bytes, for a third more of the compression's CPU time.
		w.encoder, err = newPieceEncoder(&w.out, historyWindow, false)
		if err != nil {
			return nil, err
		}
	}
	w.out = *bytes.NewBuffer(dst)
	defer func() { w.out = bytes.Buffer{} }()
	if _, err := w.encoder.Write(src); err != nil {
		return nil, err
	}
	err = w.encoder.Flush()
	return w.out.Bytes(), err
}

// HistoryReader decompresses the pieces of a [HistoryWriter]. The zero value has an empty history. One goroutine uses it.
type HistoryReader struct {
	decoder *zstd.Decoder
	in      bytes.Reader
}

// Forget empties the history.
func (r *HistoryReader) Forget() {
	if r.decoder != nil {
		_ = r.decoder.Reset(&r.in) // it fails only after Close
	}
}

// ReadPiece fills dst with the content of the next piece. After an error the history is of no use.
func (r *HistoryReader) ReadPiece(dst, piece []byte) (err error) {
	defer fault.Recover(&err)
	if r.decoder == nil {
		r.decoder, err = zstd.NewReader(&r.in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
			zstd.WithDecodeBuffersBelow(0), zstd.WithDecoderMaxMemory(historyWindow))
		if err != nil {
			return err
		}
	}
	r.in.Reset(piece)
	defer r.in.Reset(nil)
	if _, err := io.ReadFull(r.decoder, dst); err != nil {
		return err
	}
	if r.in.Len() > 0 {
		return errPieceSize
	}
	return nil
}
