package ops

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/protocol/fault"
)

// Unreported has the errors of the brokers that have sent no report, by id.
type Unreported map[int32]error

// Err returns the error of the broker with the lowest id, or nil.
func (u Unreported) Err() error {
	if len(u) == 0 {
		return nil
	}
	ids := slices.Sorted(maps.Keys(u))
	return fmt.Errorf("no report from %s %s: %w", Plural(len(ids), "broker"), FormatIDs(ids), u[ids[0]])
}

// timedRequestor sends requests to one broker, and limits the wait for each.
type timedRequestor struct {
	client  Client
	id      int32
	timeout time.Duration
}

// Request implements kmsg.Requestor.
func (r timedRequestor) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	return r.client.RequestBroker(ctx, r.id, req)
}

// AskEach calls ask for all brokers at once, so that one that hangs delays no other. It returns a result and an error for each
// broker, in their order. A panic becomes the error of its broker, because the console calls this inside a node.
func AskEach[B, T any](brokers []B, ask func(B) (T, error)) ([]T, []error) {
	results, errs := make([]T, len(brokers)), make([]error, len(brokers))
	var asking sync.WaitGroup
	for i, b := range brokers {
		asking.Go(func() {
			defer fault.Recover(&errs[i])
			results[i], errs[i] = ask(b)
		})
	}
	asking.Wait()
	return results, errs
}

// collectReports is [AskEach] with a [BrokerTimeout] for each request. Each broker is in one of the two results.
func collectReports[T any](client Client, brokers []int32, ask func(kmsg.Requestor) (T, error)) (map[int32]T, Unreported) {
	results, errs := AskEach(brokers, func(id int32) (T, error) { return ask(timedRequestor{client, id, BrokerTimeout}) })
	reports, unreported := map[int32]T{}, Unreported{}
	for i, id := range brokers {
		if errs[i] != nil {
			unreported[id] = errs[i]
		} else {
			reports[id] = results[i]
		}
	}
	return reports, unreported
}

// ErrBrokerDown is the error of a broker that was not asked.
var ErrBrokerDown = errors.New("it is down or does not respond")

// AskLive is [AskEach] for the brokers of a [State] or of [Nodes]. It reaches them by their addresses; see [Cluster.At].
func AskLive[T any](c *Cluster, brokers []Broker, ask func(kmsg.Requestor) (T, error)) ([]T, []error) {
	return AskEach(brokers, func(b Broker) (none T, _ error) {
		if !b.Live {
			return none, ErrBrokerDown
		}
		broker, err := c.At(b.Address)
		if err != nil {
			return none, err
		}
		return ask(broker)
	})
}

// callForTopics calls a method for any number of topics, in as many requests as they need. After an error it returns the
// results so far.
func callForTopics[T any](ctx context.Context, broker kmsg.Requestor, method adminapi.Method[adminapi.Topics, map[string]T],
	topics []string) (map[string]T, error) {
	all := map[string]T{}
	for names := range slices.Chunk(topics, adminapi.MaxTopics) {
		some, err := method.Call(ctx, broker, adminapi.Topics{Names: names})
		if err != nil {
			return all, err
		}
		maps.Copy(all, some)
	}
	return all, nil
}
