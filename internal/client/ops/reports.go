package ops

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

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

// CollectReports is [AskEach] for a call such as a method of package adminapi, with a [BrokerTimeout] for each request. Each broker
// is in one of the two results.
func CollectReports[In, T any](ctx context.Context, client Client, brokers []int32, call func(context.Context, kmsg.Requestor, In) (T, error),
	in In) (map[int32]T, Unreported) {
	results, errs := AskEach(brokers, func(id int32) (T, error) { return call(ctx, Timed(AtBroker(client, id), BrokerTimeout), in) })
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
		return ask(c.At(b.Address))
	})
}

// forAnyTopics returns a call of a method for any number of topics, in as many requests as they need. After an error the call returns
// the results so far.
func forAnyTopics[T any](method adminapi.Method[adminapi.Topics, map[string]T]) func(context.Context, kmsg.Requestor, []string) (map[string]T, error) {
	return func(ctx context.Context, broker kmsg.Requestor, topics []string) (map[string]T, error) {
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
}
