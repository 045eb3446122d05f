package replication

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The methods in this file, and RunTick, perform the work of a manager's goroutines one step at a time. A cluster
// simulation calls them, on its own schedule, for managers created with NoBackground. They must not be called concurrently
// on the same manager.

// NextISRRequest returns the next request for the controller, or nil if no ISR change is pending. The caller passes the
// response to [ISRRequest.HandleResponse].
func (m *Manager) NextISRRequest() *ISRRequest {
	r, _ := m.isrs.nextRequest()
	return r
}

// Sources returns the fetchers that this broker has started, sorted by broker and index. A main fetcher comes before its catch-up
// fetcher.
func (m *Manager) Sources() []Source {
	m.fetchers.mu.Lock()
	defer m.fetchers.mu.Unlock()
	sources := make([]Source, 0, len(m.fetchers.bySource))
	for source := range m.fetchers.bySource {
		sources = append(sources, source)
	}
	slices.SortFunc(sources, func(a, b Source) int {
		switch {
		case a.Broker != b.Broker || a.Index != b.Index || a == b:
			return cmp.Or(cmp.Compare(a.Broker, b.Broker), cmp.Compare(a.Index, b.Index))
		case a.CatchUp:
			return 1
		}
		return -1
	})
	return sources
}

// NextFetch returns the request to send to a source broker now. If there is none, until is the time at which to call
// again, and a zero time means after the next change. An error means that the connection could not be opened.
func (m *Manager) NextFetch(source Source) (r *kmsg.FetchRequest, until time.Time, err error) {
	f := m.fetcherOf(source)
	if r, until = f.nextRequest(m.opts.Now()); r == nil {
		return nil, until, nil
	}
	if err := f.connect(context.Background()); err != nil {
		return nil, f.disconnectAndBackOff(err), err
	}
	f.session.request = nil // the caller may keep the request, so its memory must not be reused
	return r, until, nil
}

// HandleFetchResponse processes the response to the request from NextFetch, or the error of that request. It returns when to call
// NextFetch again. It can move partitions to other fetchers of the same leader, which then have a request to send, and it can
// open a stream.
func (m *Manager) HandleFetchResponse(source Source, response *kmsg.FetchResponse, err error) (at time.Time) {
	f := m.fetcherOf(source)
	if err == nil {
		err = f.handleResponse(context.Background(), response)
	}
	if err != nil {
		return f.disconnectAndBackOff(err)
	}
	return m.opts.Now()
}

func (m *Manager) fetcherOf(source Source) *fetcher {
	m.fetchers.mu.Lock()
	defer m.fetchers.mu.Unlock()
	return m.fetchers.bySource[source]
}

// The methods below run one step of the stream that belongs to the main fetcher source. A step can close or replace the stream.
// It can also return partitions to the fetchers, which then have a request to send.

// StreamReceived processes a frame from the leader, or the error of the connection.
func (m *Manager) StreamReceived(source Source, frame []byte, err error) {
	m.stepStream(source, func(r *streamReceiver) error {
		if err != nil {
			return err
		}
		return r.receive(frame)
	})
}

// RunStreamChanges lets the stream process and send what commands, fetchers and completed syncs have queued for it.
func (m *Manager) RunStreamChanges(source Source) {
	m.stepStream(source, func(r *streamReceiver) error {
		if isSignaled(r.startsWake) {
			if err := r.followLogStarts(); err != nil {
				return err
			}
		}
		if !isSignaled(r.wake) {
			return nil
		}
		return r.sendChanges()
	})
}

// RunStreamTick runs the stream's periodic checks. The caller calls it once in each [Manager.StreamTickPeriod].
func (m *Manager) RunStreamTick(source Source) {
	m.stepStream(source, (*streamReceiver).tick)
}

func (m *Manager) stepStream(source Source, step func(*streamReceiver) error) {
	m.fetchers.mu.Lock()
	r := m.fetchers.streamLocked(source)
	m.fetchers.mu.Unlock()
	if r == nil {
		return
	}
	err := step(r)
	if err == nil && !r.isOutdated() {
		return
	}
	var next *streamReceiver
	if err == nil {
		next, err = m.fetchers.dialStream(context.Background(), source)
	}
	_ = r.conn.Close()
	m.fetchers.replaceStream(source, next, err)
}

// IsWoken reports whether the sender has been signaled that NextFrame may have something to send. It consumes the signal.
func (s *StreamSender) IsWoken() bool { return isSignaled(s.wake) }

// isSignaled reports whether the channel has a signal or is closed. It consumes the signal, and does not block.
func isSignaled(wake <-chan struct{}) bool {
	select {
	case <-wake:
		return true
	default:
		return false
	}
}
