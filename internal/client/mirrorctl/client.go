package mirrorctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Client controls one mirror of a cluster.
//
// It keeps no state of a command: all is in the metadata, so another client can finish what this one has begun.
type Client struct {
	Kafka   *kgo.Client // needs [adminapi.ClientOption]
	Name    string
	Timeout time.Duration // of a request
	Wait    time.Duration // how long a step is tried again
	// Waiting is called periodically with the reason why a step has not succeeded yet. It may be nil.
	Waiting func(reason error)

	// command is set in the copy that runs a command; see begin. Its Version is -1 until the first list.
	command *metadata.MirrorCommand
}

// ErrConcurrentChange ends a command whose mirror another command has changed.
var ErrConcurrentChange = errors.New("another command has changed the mirror since this one began: see `barnabas mirror describe`")

var errCoordinatorMissing = errors.New("a partition of __consumer_offsets has no leader, or is being loaded")

// errShareCoordinatorMissing is the error of a step that has succeeded in everything else.
var errShareCoordinatorMissing = errors.New("a partition of __share_group_state has no active coordinator, or its broker has an older version")

// begin returns a client for one run of a command. The command belongs to the state that its first list finds. Each later
// list checks that no other command has changed that state, and so does the controller with each change.
func (c *Client) begin() *Client {
	bound := *c
	bound.command = &metadata.MirrorCommand{ID: 1 + rand.Int64N(1<<52), Version: -1}
	return &bound
}

// checkNotOvertaken takes the mirror of a list.
func (c *Client) checkNotOvertaken(m metadata.Mirror) error {
	if c.command == nil {
		return nil
	}
	if c.command.Version < 0 {
		c.command.Version = m.LastCommand.Version
	}
	if c.command.IsOvertaken(m.LastCommand) {
		return finalError{ErrConcurrentChange}
	}
	return nil
}

// Selection has names or patterns of topics. Those that begin with "!" leave topics out. Without others, it begins with
// all topics.
type Selection []string

// namesTopics reports whether the selection has a pattern that does not leave topics out.
func (s Selection) namesTopics() bool {
	return slices.ContainsFunc(s, func(pattern string) bool { return !strings.HasPrefix(pattern, "!") })
}

func (s Selection) has(topic string) bool {
	if s.namesTopics() {
		return mirrorapi.Matches(s, topic)
	}
	return mirrorapi.Matches(append([]string{"*"}, s...), topic)
}

func (c *Client) anyBroker() kmsg.Requestor { return ops.Timed(c.Kafka, c.Timeout) }

// askEachBroker calls ask for all live brokers at once. It returns their responses, and one of their errors.
//
// No broker knows all partitions or all groups, and none passes a step on. A broker that is fenced is not in the
// metadata, so its partitions are missing from the responses.
func askEachBroker[T any](ctx context.Context, c *Client,
	ask func(context.Context, kmsg.Requestor) ([]T, error)) ([]T, error) {
	brokers, err := ops.BrokerIDs(ctx, c.anyBroker())
	if err != nil {
		return nil, err
	}
	if len(brokers) == 0 {
		return nil, kerr.BrokerNotAvailable
	}
	responses, errs := ops.AskEach(brokers, func(id int32) ([]T, error) { return ask(ctx, ops.Timed(c.Kafka.Broker(int(id)), c.Timeout)) })
	return slices.Concat(responses...), cmp.Or(errs...)
}

// Status returns all mirrors. The partitions of a broker that does not respond are missing.
//
// It needs only DescribeConfigs, and leaves out the topics and groups that the caller may not see. The commands use
// list, which has all.
func (c *Client) Status(ctx context.Context) ([]mirrorapi.Report, error) {
	reports, err := askEachBroker(ctx, c, Ask)
	if len(reports) > 0 {
		return mirrorapi.Merge(reports), nil
	}
	return nil, err
}

// Send sends a command to one broker.
func (c *Client) Send(ctx context.Context, command Command) (mirrorapi.Report, error) {
	return c.send(ctx, c.anyBroker(), command)
}

// send calls the method of a command at one broker.
func (c *Client) send(ctx context.Context, to kmsg.Requestor, command Command) (mirrorapi.Report, error) {
	command.Mirror.Name = c.Name
	r, err := command.call(ctx, to)
	if rejection, ok := errors.AsType[*adminapi.Error](err); ok && rejection.Code == kerr.InvalidRequest {
		return r, errors.New(rejection.Message) // all failures of a command have this code, so it says nothing
	}
	return r, err
}

// sendToAll sends commands to all live brokers, and merges their responses. There must be a command.
//
// It fails if one broker fails. A report without that broker would look like partitions without a leader.
func (c *Client) sendToAll(ctx context.Context, commands ...Command) (mirrorapi.Report, error) {
	all, err := askEachBroker(ctx, c, func(ctx context.Context, broker kmsg.Requestor) (reports []mirrorapi.Report, err error) {
		for _, command := range commands {
			r, err := c.send(ctx, broker, command)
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
	return mirrorapi.Merge(all)[0], nil
}

// commandFor returns a command for topics. If value is not nil, it gives the number for each partition.
//
// The command names the version in which each topic was reported. Brokers and the controller reject it if a topic's
// state has changed since.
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
//
// The controller decides for each topic. After an error some may have changed, so the caller lists them again.
func (c *Client) change(ctx context.Context, command Command) error {
	if len(command.Topics) == 0 {
		return nil
	}
	return c.sendBound(ctx, command)
}

// sendBound sends a change as a part of the running command. From then on, all commands that began earlier are overtaken.
func (c *Client) sendBound(ctx context.Context, command Command) error {
	command.Command = *c.command
	_, err := c.Send(ctx, command)
	if err == nil {
		return nil
	}
	if _, listErr := c.list(ctx, nil); errors.Is(listErr, ErrConcurrentChange) {
		return listErr
	}
	return err
}

// step has all brokers execute a step, unless it has no topics. What fails in one partition is a problem of its topic
// in the report, so that the other topics can go on. A step for groups fails unless it has covered all of them.
//
// The report has only the topics of the command, each with the partitions whose leaders have responded.
func (c *Client) step(ctx context.Context, command Command) (mirrorapi.Report, error) {
	if len(command.Topics) == 0 {
		return mirrorapi.Report{}, nil
	}
	r, err := c.sendToAll(ctx, command.pages()...)
	switch {
	case err != nil:
		return r, err
	case len(r.TopicStates) < len(command.Topics):
		return r, errors.New("the state of a topic has changed")
	case len(r.Coordinated) < r.Coordinators:
		return r, errCoordinatorMissing
	case len(r.ShareCoordinated) < r.ShareCoordinators:
		return r, errShareCoordinatorMissing
	}
	return r, nil
}

// withoutProblems returns the topics of a step's report in which it has succeeded, and an error if there are others.
func withoutProblems(topics []mirrorapi.Topic) (ready []mirrorapi.Topic, err error) {
	for _, t := range topics {
		problem := t.PartitionProblem()
		if problem == "" {
			ready = append(ready, t)
		} else if err == nil {
			err = fmt.Errorf("%s: %s", t.Name, problem)
		}
	}
	if others := len(topics) - len(ready) - 1; others > 0 {
		err = fmt.Errorf("%w (and %d more topics)", err, others)
	}
	return ready, err
}

// finalError is an error that a retry does not fix.
type finalError struct{ error }

func (e finalError) Unwrap() error { return e.error }

// rejectf returns an error that ends Client.retry at once.
func rejectf(format string, args ...any) error { return finalError{fmt.Errorf(format, args...)} }

// retry calls f until it succeeds, or c.Wait has passed.
//
// f must begin by reading the state, because an earlier try may have done any part of its work. A rejection and a lack of
// permissions end it at once.
func (c *Client) retry(ctx context.Context, f func() error) error {
	began, lastNotified := time.Now(), time.Now()
	backoff := pace.Backoff{First: 20 * time.Millisecond, Max: time.Second}
	for failures := 1; ; failures++ {
		err := f()
		_, isFinal := errors.AsType[finalError](err)
		mayPass := err != nil && !isFinal && !errors.Is(err, kerr.ClusterAuthorizationFailed)
		if !mayPass || time.Since(began) >= c.Wait {
			return err
		}
		if c.Waiting != nil && time.Since(lastNotified) > 5*time.Second {
			lastNotified = time.Now()
			c.Waiting(err)
		}
		if stopped := pace.Sleep(ctx, backoff.After(failures)); stopped != nil {
			return err
		}
	}
}

// list returns the mirror with the selected topics. A pattern that matches no topic is rejected, because it may be
// mistyped.
//
// It fails unless all live brokers respond.
func (c *Client) list(ctx context.Context, selection Selection) (mirrorapi.Report, error) {
	r, err := c.sendToAll(ctx, commandFor(List, nil, nil))
	if err != nil {
		return r, err
	}
	if err := c.checkNotOvertaken(r.Mirror); err != nil {
		return mirrorapi.Report{}, err
	}
	for _, pattern := range selection {
		pattern = strings.TrimPrefix(pattern, "!")
		matches := func(t mirrorapi.Topic) bool { return mirrorapi.Matches([]string{pattern}, t.Name) }
		_, isSkipped := r.Skipped[pattern]
		if !isSkipped && !slices.ContainsFunc(r.TopicStates, matches) {
			return mirrorapi.Report{}, rejectf("the mirror has no topic '%s'", pattern)
		}
	}
	r.TopicStates = slices.DeleteFunc(r.TopicStates, func(t mirrorapi.Topic) bool { return !selection.has(t.Name) })
	return r, nil
}

// AwaitTopics waits until the source's topics exist here, with its partitions and settings.
//
// It does not wait for their records.
func (c *Client) AwaitTopics(ctx context.Context, selection Selection) error {
	return c.retry(ctx, func() error { return c.sync(ctx, selection) })
}

// sync has topics, settings and ACLs copied now. It fails if a selected topic cannot be created or updated.
func (c *Client) sync(ctx context.Context, selection Selection) error {
	r, err := c.Send(ctx, commandFor(Sync, nil, nil))
	for name, reason := range r.Skipped {
		if selection.has(name) {
			return fmt.Errorf("%s is not copied: %s", name, reason)
		}
	}
	return err
}
