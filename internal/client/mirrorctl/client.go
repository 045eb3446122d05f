package mirrorctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Client controls one mirror of a cluster.
type Client struct {
	Kafka   *kgo.Client // needs [adminapi.ClientOption]
	Name    string
	Timeout time.Duration // of a request
	Wait    time.Duration // how long a step is tried again
	// Waiting is told from time to time why a step has not succeeded yet. It may be nil.
	Waiting func(reason error)
}

// eachBroker calls f for all live brokers at once, and merges what they return.
func (c *Client) eachBroker(ctx context.Context, f func(ctx context.Context, id int32) ([]mirrorapi.Report, error)) ([]mirrorapi.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	m, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}).RequestWith(ctx, c.Kafka)
	if err != nil {
		return nil, err
	}
	if len(m.Brokers) == 0 {
		return nil, kerr.BrokerNotAvailable
	}
	reports, errs := make([][]mirrorapi.Report, len(m.Brokers)), make([]error, len(m.Brokers))
	var asking sync.WaitGroup
	for i, b := range m.Brokers {
		asking.Go(func() { reports[i], errs[i] = f(ctx, b.NodeID) })
	}
	asking.Wait()
	return mirrorapi.Merge(slices.Concat(reports...)), cmp.Or(errs...)
}

// Status returns all mirrors. The partitions of a broker that does not answer are missing.
func (c *Client) Status(ctx context.Context) ([]mirrorapi.Report, error) {
	all, err := c.eachBroker(ctx, func(ctx context.Context, id int32) ([]mirrorapi.Report, error) {
		return Ask(ctx, c.Kafka.Broker(int(id)))
	})
	if len(all) > 0 {
		return all, nil
	}
	return nil, err
}

// Send sends a command to one broker.
func (c *Client) Send(ctx context.Context, command Command) (mirrorapi.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	return c.send(ctx, c.Kafka, command)
}

func (c *Client) send(ctx context.Context, to kmsg.Requestor, command Command) (mirrorapi.Report, error) {
	command.Mirror.Name = c.Name
	r, err := command.call(ctx, to)
	if refusal, ok := errors.AsType[*adminapi.Error](err); ok && refusal.Code == kerr.InvalidRequest {
		return r, errors.New(refusal.Message) // all failures of a command have this code, so it says nothing
	}
	return r, err
}

// commandFor returns a command for topics. If value is not nil, it gives the number for each partition.
func commandFor(op metadata.MirrorOp, topics []mirrorapi.Topic, value func(mirrorapi.Partition) int64) (c Command) {
	c.Op = op
	for _, t := range topics {
		change := metadata.MirrorTopicChange{Name: t.Name, Version: t.Version, Values: map[int32]int64{}}
		for _, p := range t.Led {
			if value != nil {
				change.Values[p.Partition] = value(p)
			}
		}
		c.Topics = append(c.Topics, change)
	}
	return c
}

// change sends a change of topics to the controller, unless there are none.
func (c *Client) change(ctx context.Context, command Command) (err error) {
	if len(command.Topics) > 0 {
		_, err = c.Send(ctx, command)
	}
	return err
}

// step has all brokers carry out a step, unless it has no topics. It fails unless they have covered all partitions and groups.
func (c *Client) step(ctx context.Context, command Command) (mirrorapi.Report, error) {
	if len(command.Topics) == 0 {
		return mirrorapi.Report{}, nil
	}
	all, err := c.eachBroker(ctx, func(ctx context.Context, id int32) (reports []mirrorapi.Report, err error) {
		for _, page := range command.pages() {
			r, err := c.send(ctx, c.Kafka.Broker(int(id)), page)
			if err != nil {
				return nil, err
			}
			reports = append(reports, r)
		}
		return reports, nil
	})
	if err != nil {
		return mirrorapi.Report{}, err
	}
	for _, t := range all[0].TopicStates {
		if !t.IsComplete() {
			return all[0], fmt.Errorf("%s: %s", t.Name, t.PartitionProblem())
		}
	}
	if len(all[0].Coordinated) < all[0].Coordinators {
		return all[0], errors.New("some groups have no coordinator")
	}
	return all[0], nil
}

// finalError is an error that another try does not mend.
type finalError struct{ error }

// retry calls f until it succeeds, or c.Wait has passed.
func (c *Client) retry(ctx context.Context, f func() error) error {
	began, told := time.Now(), time.Now()
	backoff := pace.Backoff{First: 20 * time.Millisecond, Max: time.Second}
	for failures := 1; ; failures++ {
		err := f()
		if _, isFinal := errors.AsType[finalError](err); err == nil || isFinal || errors.Is(err, kerr.ClusterAuthorizationFailed) || time.Since(began) >= c.Wait {
			return err
		}
		if c.Waiting != nil && time.Since(told) > 5*time.Second {
			told = time.Now()
			c.Waiting(err)
		}
		if pace.Sleep(ctx, backoff.After(failures)) != nil {
			return err
		}
	}
}

// list returns the mirror with the topics that match the patterns, or with all if there is no pattern.
func (c *Client) list(ctx context.Context, patterns []string) (mirrorapi.Report, error) {
	all, err := c.eachBroker(ctx, func(ctx context.Context, id int32) ([]mirrorapi.Report, error) {
		r, err := c.send(ctx, c.Kafka.Broker(int(id)), commandFor(List, nil, nil))
		return []mirrorapi.Report{r}, err
	})
	if err != nil {
		return mirrorapi.Report{}, err
	}
	r := all[0]
	for _, pattern := range patterns {
		if !slices.ContainsFunc(r.TopicStates, func(t mirrorapi.Topic) bool { return mirrorapi.Matches([]string{pattern}, t.Name) }) {
			return r, finalError{fmt.Errorf("the mirror has no topic '%s'", pattern)}
		}
	}
	r.TopicStates = slices.DeleteFunc(r.TopicStates, func(t mirrorapi.Topic) bool { return len(patterns) > 0 && !mirrorapi.Matches(patterns, t.Name) })
	return r, nil
}

// AwaitTopics waits until the source's topics exist here, with its partitions and settings.
func (c *Client) AwaitTopics(ctx context.Context, patterns []string) error {
	return c.retry(ctx, func() error { return c.sync(ctx, patterns) })
}

func (c *Client) sync(ctx context.Context, patterns []string) error {
	r, err := c.Send(ctx, commandFor(Sync, nil, nil))
	for name, reason := range r.Skipped {
		if len(patterns) == 0 || mirrorapi.Matches(patterns, name) {
			return fmt.Errorf("%s is not copied: %s", name, reason)
		}
	}
	return err
}
