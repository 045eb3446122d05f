package compress

import (
	"errors"
	"fmt"
)

// The codecs, numbered as in the attributes of batches and messages.
const (
	None   int8 = 0
	Gzip   int8 = 1
	Snappy int8 = 2
	LZ4    int8 = 3
	Zstd   int8 = 4

	// LZ4Legacy is the lz4 variant of magic 0 messages, in which the checksum in the frame header was computed over the
	// wrong bytes. Reading ignores the checksum, and writing reproduces the mistake. This number never appears on the wire;
	// callers choose it when the message's magic is 0 and its codec is 3.
	LZ4Legacy int8 = 0x43
)

// DefaultLevel selects the codec's own default level. The value 0 is free for this purpose: it is not a valid gzip or lz4
// level in Kafka, and for zstd it already means the default.
const DefaultLevel = 0

var (
	// ErrTooLarge means that the decompressed output would exceed the caller's limit.
	ErrTooLarge = errors.New("decompressed data is larger than allowed")
	// ErrCorrupt means that the bytes are not valid for their codec. The codec's own error is wrapped along with it.
	ErrCorrupt = errors.New("compressed data is corrupt")
	// ErrCodec says that a codec number is not one of Kafka's.
	ErrCodec = errors.New("unknown compression codec")
)

func corruptError(codec int8, err error) error {
	if errors.Is(err, ErrTooLarge) {
		return err
	}
	return fmt.Errorf("%w: %s: %w", ErrCorrupt, codecName(codec), err)
}

func codecName(codec int8) string {
	switch codec {
	case None:
		return "none"
	case Gzip:
		return "gzip"
	case Snappy:
		return "snappy"
	case LZ4, LZ4Legacy:
		return "lz4"
	case Zstd:
		return "zstd"
	}
	return fmt.Sprintf("codec %d", codec)
}
