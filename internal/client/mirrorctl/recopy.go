package mirrorctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// PlanRecopy says what topics must give up in order to follow the source again: those that match the patterns, or else all that
// have failed.
func (c *Client) PlanRecopy(ctx context.Context, patterns []string) (mirrorapi.Report, error) {
	r, err := c.list(ctx, patterns)
	if err != nil {
		return r, err
	}
	topics := r.In(metadata.MirrorFailed)
	if len(patterns) > 0 {
		if topics = append(topics, r.In(metadata.Mirroring)...); len(topics) < len(r.TopicStates) {
			return r, finalError{errors.New("some of these topics are no mirrors any more")}
		}
	}
	planned, err := c.step(ctx, commandFor(PlanCuts, topics, nil))
	r.TopicStates, r.GroupStates = planned.TopicStates, nil
	for i := range r.TopicStates {
		t := &r.TopicStates[i]
		t.Anew = slices.ContainsFunc(t.Led, func(p mirrorapi.Partition) bool { return p.Cut.Anew })
		for n := range t.Led {
			t.Led[n].Cut.Anew = t.Anew
		}
	}
	return r, err
}

// SaveOptions say where records go before they are given up.
type SaveOptions struct {
	Dir     string
	InClear bool // also those of encrypted topics
}

// Recopy carries out what PlanRecopy says. It removes no record before that is in a file and on the disk.
func (c *Client) Recopy(ctx context.Context, patterns []string, o SaveOptions) (result mirrorapi.Report, err error) {
	var notes []string
	saved := map[string]bool{}
	err = c.retry(ctx, func() error {
		r, err := c.PlanRecopy(ctx, patterns)
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(r.TopicStates, func(t mirrorapi.Topic) bool { return t.Encrypted }); i >= 0 && !o.InClear {
			return finalError{fmt.Errorf("%s is encrypted, and the files would not be: add --save-in-clear", r.TopicStates[i].Name)}
		}
		if stop := commandFor(metadata.FailTopics, r.In(metadata.Mirroring), nil); len(stop.Topics) > 0 {
			for i := range stop.Topics {
				stop.Topics[i].Reason = "`barnabas mirror recopy` has stopped it"
			}
			return cmp.Or(c.change(ctx, stop), errors.New("the topics have just been stopped"))
		}
		for _, t := range r.TopicStates {
			for _, p := range t.Led {
				what := fmt.Sprintf("the offsets %d to %d of %s-%d", p.GivesUpFrom(), p.End-1, t.Name, p.Partition)
				if key := fmt.Sprint(what, " ", t.Version); p.GivesUpFrom() < p.End && !saved[key] {
					file, err := c.save(ctx, o.Dir, t, p)
					if err != nil {
						return fmt.Errorf("cannot save %s: %w", what, err)
					}
					saved[key], notes = true, append(notes, what+" are saved in "+file)
				}
			}
		}
		if result.Name == "" {
			result = r
		}
		lowered, err := c.giveUp(ctx, r.TopicStates)
		notes = append(notes, lowered...)
		return err
	})
	result.Notes = notes
	return result, err
}

func (c *Client) giveUp(ctx context.Context, topics []mirrorapi.Topic) (notes []string, err error) {
	var dropped, kept []mirrorapi.Topic
	cuts := map[string]map[int32]mirrorapi.Cut{}
	for _, t := range topics {
		if t.Anew {
			dropped = append(dropped, t)
			continue
		}
		kept, cuts[t.Name] = append(kept, t), map[int32]mirrorapi.Cut{}
		for _, p := range t.Led {
			if p.Cut.Empty || p.Cut.Offset < p.End {
				cuts[t.Name][p.Partition] = p.Cut
			}
		}
	}
	cut := commandFor(ApplyCuts, kept, nil)
	cut.Cuts = cuts
	if _, err := c.step(ctx, cut); err != nil {
		return nil, err
	}
	groups, err := c.step(ctx, commandFor(LowerOffsets, kept, func(p mirrorapi.Partition) int64 { return p.Cut.Offset }))
	if err != nil {
		return groups.Notes, err
	}
	return groups.Notes, cmp.Or(c.change(ctx, commandFor(metadata.RestartTopics, kept, nil)), c.change(ctx, commandFor(metadata.DropTopics, dropped, nil)))
}

// save writes the batches that a partition gives up to a new file, in the format of a log segment.
func (c *Client) save(ctx context.Context, dir string, t mirrorapi.Topic, p mirrorapi.Partition) (name string, err error) {
	id, err := protocol.ParseUUID(t.ID)
	if err != nil || metadata.InvalidTopicName(t.Name) != "" {
		return "", finalError{errors.New("the topic has an invalid name or id")}
	}
	if p.HighWatermark < p.End {
		return "", errors.New("they are not on enough replicas to be read")
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", finalError{err}
	}
	own, err := os.MkdirTemp(dir, fmt.Sprintf("%.200s-%d.", t.Name, p.Partition)) // an earlier file is never overwritten
	if err != nil {
		return "", finalError{err}
	}
	defer func() {
		if err != nil {
			os.RemoveAll(own)
		}
	}()
	file, err := os.OpenFile(filepath.Join(own, fmt.Sprintf("%020d.log", p.GivesUpFrom())), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return "", finalError{err}
	}
	defer file.Close()
	for next := p.GivesUpFrom(); next < p.End; {
		var batches []byte
		if batches, next, err = c.fetch(ctx, id, p, next); err != nil {
			return "", err
		}
		if _, err := file.Write(batches); err != nil {
			return "", finalError{err}
		}
	}
	return file.Name(), errors.Join(file.Sync(), platform.SyncDir(own), platform.SyncDir(dir), platform.SyncDir(filepath.Join(dir, "..")))
}

// fetch returns at least one whole batch, and the offset after the last.
func (c *Client) fetch(ctx context.Context, topic protocol.UUID, p mirrorapi.Partition, offset int64) (batches []byte, next int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	req, asked := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	asked.Partition, asked.FetchOffset, asked.PartitionMaxBytes = p.Partition, offset, 8<<20
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: topic, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
	resp, err := req.RequestWith(ctx, c.Kafka.Broker(int(p.Leader)))
	for err == nil && resp.ThrottleMillis > 0 && len(resp.Topics) == 0 { // the client waits for the quota
		resp, err = req.RequestWith(ctx, c.Kafka.Broker(int(p.Leader)))
	}
	if err != nil {
		return nil, 0, err
	}
	size := 0
	if len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == 1 {
		batches, err = resp.Topics[0].Partitions[0].RecordBatches, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}
	for err == nil {
		h, cut := protocol.ParseRecordBatch(batches[size:])
		if cut != nil || h.Size() > len(batches)-size {
			break
		}
		size, next = size+h.Size(), h.NextOffset()
	}
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		err = finalError{fmt.Errorf("that needs Read on the topic: %w", err)}
	} else if err == nil && next <= offset {
		err = fmt.Errorf("the broker has sent no batch for offset %d", offset)
	}
	return batches[:size], next, err
}
