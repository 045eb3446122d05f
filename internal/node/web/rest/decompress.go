package rest

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/protocol/compress"
)

const (
	// A compressed batch is read only if it needs at most batchMemory bytes when decompressed, and the earlier batches of
	// the same fetch needed less than fetchMemory in total.
	batchMemory = 32 << 20
	fetchMemory = 4 << 20
	// Approximate memory that the Kafka client needs for each record and for each header, in addition to their contents.
	recordMemory = 200
	headerMemory = 40
)

var (
	errLargeBatch = fmt.Errorf("a batch takes more than %d MiB when it is decompressed", batchMemory>>20)
	errNoMemory   = errors.New("the consumers of this user buffer too many records")
	errNextFetch  = errors.New("the batch is left for a later fetch")
)

// Decompress implements [kgo.Decompressor]. It bounds the memory that the records of one fetch take: a few kilobytes of a batch can
// become 100 MiB. After an error the client fetches the batch again.
func (a *memoryAccount) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if a.decompressed.Load() >= fetchMemory {
		return nil, errNextFetch
	}
	most := batchMemory
	for !a.tryCharge(most) {
		most /= 2
		if most <= len(src) {
			return nil, errNoMemory
		}
	}
	records, err := compress.AppendDecompress(nil, int8(codec), src, most)
	a.tryCharge(-most)
	memory, isCut := decompressedBatchMemory(records), errors.Is(err, compress.ErrTooLarge)
	a.decompressed.Add(memory)
	switch {
	case memory > batchMemory || (isCut && most == batchMemory):
		return nil, errLargeBatch
	case err != nil && !isCut:
		return nil, err
	case isCut || !a.tryCharge(int(memory)):
		return nil, errNoMemory
	}
	a.chargeFetch(0) // only updates a.peak
	a.isPaid = true
	return records, nil
}

// decompressedBatchMemory returns how many bytes the decompressed records of a batch take in the Kafka client.
func decompressedBatchMemory(records []byte) int64 {
	memory := int64(len(records))
	for all := (kbin.Reader{Src: records}); ; {
		r := kbin.Reader{Src: all.VarintBytes()}
		r.Int8()        // attributes
		r.Varlong()     // timestamp delta
		r.Varint()      // offset delta
		r.VarintBytes() // key
		r.VarintBytes() // value
		headers := r.VarintArrayLen()
		if !r.Ok() {
			return memory
		}
		memory += recordMemory + int64(max(headers, 0))*headerMemory
	}
}
