package replay

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ReadHistory reads each partition of a topic from offset 0 to its entry in ends, or until ctx ends. It fetches as one consumer with
// the default limits does, but looks only at the offsets of the batches. A rate above 0 limits it to so many bytes a second.
func (c *Conn) ReadHistory(ctx context.Context, topic string, ends []int64, rate float64) (stats Stats, err error) {
	next, began := make([]int64, len(ends)), time.Now()
	var buf []byte
	for ctx.Err() == nil {
		request := fetchRequest(topic, 0, 0, 1<<20, 500)
		asked := request.Topics[0].Partitions[0]
		request.MaxBytes, request.Topics[0].Partitions = 50<<20, nil
		for partition, offset := range next {
			if offset < ends[partition] {
				asked.Partition, asked.FetchOffset = int32(partition), offset
				request.Topics[0].Partitions = append(request.Topics[0].Partitions, asked)
			}
		}
		if len(request.Topics[0].Partitions) == 0 {
			return stats, nil
		}
		response, err := c.askInto(&buf, request)
		if err != nil {
			return stats, err
		}
		for _, p := range response.(*kmsg.FetchResponse).Topics[0].Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return stats, err
			}
			for b := p.RecordBatches; len(b) > 61; {
				base, size := int64(binary.BigEndian.Uint64(b)), 12+int(binary.BigEndian.Uint32(b[8:]))
				if base != next[p.Partition] {
					return stats, fmt.Errorf("%s-%d: got offset %d in place of %d", topic, p.Partition, base, next[p.Partition])
				}
				if size > len(b) {
					break
				}
				next[p.Partition], b = base+int64(binary.BigEndian.Uint32(b[23:]))+1, b[size:]
				stats.Bytes += int64(size)
			}
		}
		if rate > 0 {
			time.Sleep(time.Duration(float64(stats.Bytes)/rate*float64(time.Second)) - time.Since(began))
		}
		stats.Requests, stats.Elapsed = stats.Requests+1, time.Since(began)
	}
	return stats, ctx.Err()
}

// askInto is Ask with a buffer that is used again. The response points into it.
func (c *Conn) askInto(buf *[]byte, request kmsg.Request) (kmsg.Response, error) {
	c.SetDeadline(time.Now().Add(time.Minute))
	if _, err := c.Write(frame(request)); err != nil {
		return nil, err
	}
	var size uint32
	if err := binary.Read(c, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	*buf = slices.Grow((*buf)[:0], int(size))[:size]
	if _, err := io.ReadFull(c, *buf); err != nil {
		return nil, err
	}
	return decode(request, *buf)
}
