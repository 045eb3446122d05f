package rest

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol/compress"
)

const (
	// A compressed batch is read if it takes at most batchMemory bytes, and those before it in its fetch less than fetchMemory.
	batchMemory = 32 << 20
	fetchMemory = 4 << 20
	// About so many bytes the Kafka client needs for a record and for a header, however short they are.
	recordMemory = 200
	headerMemory = 40
)

var (
	errLargeBatch = fmt.Errorf("a batch takes more than %d MiB when it is decompressed", batchMemory>>20)
	errNextFetch  = errors.New("the batch is left for a later fetch")
)

// decompressor bounds the memory that the records of one fetch take: a few kilobytes of a batch can become 100 MiB. It is for
// one client that has one fetch at a time. After an error the client fetches the batch again.
type decompressor struct{ taken atomic.Int64 }

// OnBrokerRead implements [kgo.HookBrokerRead]. It begins the count of a fetch.
func (d *decompressor) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.Fetch.Int16() {
		d.taken.Store(0)
	}
}

// Decompress implements [kgo.Decompressor].
func (d *decompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if d.taken.Load() >= fetchMemory {
		return nil, errNextFetch
	}
	records, err := compress.AppendDecompress(nil, int8(codec), src, batchMemory)
	memory := memoryOf(records)
	if d.taken.Add(memory); memory > batchMemory || errors.Is(err, compress.ErrTooLarge) {
		return nil, errLargeBatch
	}
	return records, err
}

// memoryOf returns how many bytes the decompressed records of a batch take in the Kafka client.
func memoryOf(records []byte) int64 {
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
