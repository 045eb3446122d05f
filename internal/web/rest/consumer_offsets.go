package rest

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type offsetV2 struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Metadata  string `json:"metadata"`
}

func (c *apiRequest) seek() (any, error) {
	var req struct {
		Offsets []offsetV2 `json:"offsets"`
	}
	if err := c.decodeJSONBody(&req); err != nil {
		return nil, err
	}
	return c.seekPartitions(func(*consumerInstance) (kadm.Offsets, error) {
		to := kadm.Offsets{}
		for _, o := range req.Offsets {
			to.AddOffset(o.Topic, o.Partition, o.Offset, -1)
		}
		return to, nil
	})
}

func (c *apiRequest) seekToBeginning() (any, error) {
	return c.seekToListedOffsets((*kadm.Client).ListStartOffsets)
}

func (c *apiRequest) seekToEnd() (any, error) {
	return c.seekToListedOffsets((*kadm.Client).ListEndOffsets)
}

func (c *apiRequest) seekToListedOffsets(list func(*kadm.Client, context.Context, ...string) (kadm.ListedOffsets, error)) (any, error) {
	var req struct {
		Partitions []topicPartition `json:"partitions"`
	}
	if err := c.decodeJSONBody(&req); err != nil {
		return nil, err
	}
	return c.seekPartitions(func(i *consumerInstance) (kadm.Offsets, error) {
		to := kadm.Offsets{}
		for _, p := range req.Partitions {
			listed, err := list(kadm.NewClient(i.client), c.Context(), p.Topic)
			if err != nil {
				return nil, err
			}
			o, ok := listed.Lookup(p.Topic, p.Partition)
			if !ok {
				return nil, errorf(codePartitionNotFound, "Partition not found.")
			}
			if o.Err != nil {
				return nil, o.Err
			}
			to.AddOffset(p.Topic, p.Partition, o.Offset, -1)
		}
		return to, nil
	})
}

// seekPartitions seeks the instance to the offsets that the given function returns, and drops the pending records of those
// partitions.
func (c *apiRequest) seekPartitions(offsets func(*consumerInstance) (kadm.Offsets, error)) (any, error) {
	return withInstance(c, func(i *consumerInstance) (any, error) {
		if i.client == nil {
			return nil, errorf(http.StatusConflict, "The instance has no partitions yet")
		}
		to, err := offsets(i)
		if err != nil {
			return nil, err
		}
		if err := i.setOffsets(to); err != nil {
			return nil, err
		}
		i.pending = slices.DeleteFunc(i.pending, func(r *kgo.Record) bool {
			_, moved := to.Lookup(r.Topic, r.Partition)
			return moved
		})
		return noContent{}, nil
	})
}

// setOffsets makes the client continue at the given offsets. The library's SetOffsets skips, without an error, partitions
// in which the client has no position yet.
func (i *consumerInstance) setOffsets(to kadm.Offsets) error {
	inGroup := i.client.CommittedOffsets() // lists every partition in which the client has a position
	for _, o := range to.Sorted() {
		if _, ok := inGroup[o.Topic][o.Partition]; !ok && !slices.Contains(i.assigned, topicPartition{o.Topic, o.Partition}) {
			return errorf(http.StatusConflict, "The instance has no position in %.300s-%d: read from it first, or use an assignment", o.Topic, o.Partition)
		}
	}
	if len(i.assigned) == 0 {
		i.client.SetOffsets(toEpochOffsets(to))
		return nil
	}
	partitions := map[string][]int32{}
	to.Each(func(o kadm.Offset) { partitions[o.Topic] = append(partitions[o.Topic], o.Partition) })
	i.client.RemoveConsumePartitions(partitions)
	i.client.AddConsumePartitions(to.KOffsets())
	return nil
}

// commitOffsets commits the offsets listed in the request, each of which names the last record processed. If the request lists
// none, it commits everything that the instance has returned.
func (c *apiRequest) commitOffsets() (any, error) {
	var req struct {
		Offsets []offsetV2 `json:"offsets"`
	}
	if err := c.decodeJSONBody(&req); err != nil {
		return nil, err
	}
	return withInstance(c, func(i *consumerInstance) (any, error) {
		if i.client == nil {
			return nil, errorf(http.StatusConflict, "The instance has neither a subscription nor partitions")
		}
		offsets := i.consumed
		if len(req.Offsets) > 0 {
			offsets = kadm.Offsets{}
			for _, o := range req.Offsets {
				offsets.Add(kadm.Offset{Topic: o.Topic, Partition: o.Partition, At: o.Offset + 1, LeaderEpoch: -1, Metadata: o.Metadata})
			}
		}
		if len(offsets) == 0 {
			return noContent{}, nil
		}
		if len(i.assigned) == 0 {
			var failed error
			i.client.CommitOffsetsSync(c.Context(), toEpochOffsets(offsets), func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
				failed = err
				if err != nil {
					return
				}
				for _, t := range resp.Topics {
					for _, p := range t.Partitions {
						failed = errors.Join(failed, kerr.ErrorForCode(p.ErrorCode))
					}
				}
			})
			return noContent{}, failed
		}
		resp, err := kadm.NewClient(i.client).CommitOffsets(c.Context(), i.group, offsets)
		for _, r := range resp.Sorted() {
			err = errors.Join(err, r.Err)
		}
		return noContent{}, err
	})
}

func toEpochOffsets(offsets kadm.Offsets) map[string]map[int32]kgo.EpochOffset {
	out := map[string]map[int32]kgo.EpochOffset{}
	offsets.Each(func(o kadm.Offset) {
		if out[o.Topic] == nil {
			out[o.Topic] = map[int32]kgo.EpochOffset{}
		}
		out[o.Topic][o.Partition] = kgo.EpochOffset{Epoch: o.LeaderEpoch, Offset: o.At}
	})
	return out
}

func (c *apiRequest) committedOffsets() (any, error) {
	var req struct {
		Partitions []topicPartition `json:"partitions"`
	}
	if err := c.decodeJSONBody(&req); err != nil {
		return nil, err
	}
	return withInstance(c, func(i *consumerInstance) (any, error) {
		committed, err := withAdminClient(c, func(ctx context.Context, a *kadm.Client) (kadm.OffsetResponses, error) {
			return a.FetchOffsets(ctx, i.group)
		})
		if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
			return nil, err
		}
		out := []offsetV2{}
		for _, p := range req.Partitions {
			if o, ok := committed.Lookup(p.Topic, p.Partition); ok && o.Err == nil && o.At >= 0 {
				out = append(out, offsetV2{p.Topic, p.Partition, o.At, o.Metadata})
			}
		}
		return map[string][]offsetV2{"offsets": out}, nil
	})
}
