package replication

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The methods in this file, and RunTick, perform the work of a manager's goroutines one step at a time. A cluster
// simulation calls them, on its own schedule, for managers created with NoBackground. They must not be called concurrently
// on the same manager.

// NextISRRequest returns the next request for the controller, or nil if no ISR change is pending. The caller passes the
// response to [ISRRequest.Answered].
func (m *Manager) NextISRRequest() *ISRRequest {
	r, _ := m.isrs.next()
	return r
}

// Sources returns, in ascending order, the brokers from which this broker fetches or has fetched partitions.
func (m *Manager) Sources() []int32 {
	m.fetchers.mu.Lock()
	defer m.fetchers.mu.Unlock()
	sources := make([]int32, 0, len(m.fetchers.byBroker))
	for id := range m.fetchers.byBroker {
		sources = append(sources, id)
	}
	slices.Sort(sources)
	return sources
}

// NextFetch returns the request to send to a source broker now. If there is none, until is the time at which to call
// again, and a zero time means after the next change. An error means that the connection could not be opened.
func (m *Manager) NextFetch(source int32) (r *kmsg.FetchRequest, until time.Time, err error) {
	f := m.fetcherOf(source)
	if r, until = f.next(m.opts.Now()); r == nil {
		return nil, until, nil
	}
	if err := f.connect(context.Background()); err != nil {
		return nil, f.failed(err), err
	}
	return r, until, nil
}

// FetchAnswered processes the response to the request, or its error. It returns when to call NextFetch.
func (m *Manager) FetchAnswered(source int32, response *kmsg.FetchResponse, err error) (at time.Time) {
	f := m.fetcherOf(source)
	if err == nil {
		err = f.answered(context.Background(), response)
	}
	if err != nil {
		return f.failed(err)
	}
	return m.opts.Now()
}

func (m *Manager) fetcherOf(source int32) *fetcher {
	m.fetchers.mu.Lock()
	defer m.fetchers.mu.Unlock()
	return m.fetchers.byBroker[source]
}
