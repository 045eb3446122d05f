package replication

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// steppedFollower is broker 2, which follows broker 1 one step at a time. Its leader keeps no sessions, so each request
// names all partitions of its fetcher.
type steppedFollower struct {
	*Manager
	t *testing.T
}

var mainSource, catchUpSource = Source{Broker: 1}, Source{Broker: 1, CatchUp: true}

func newSteppedFollower(t *testing.T) steppedFollower {
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 2, NoBackground: true})
	if err != nil {
		t.Fatal(err)
	}
	m := NewManager(Options{BrokerID: 2, Logs: logs, NoBackground: true, Connect: func(context.Context, int32) (LeaderConnection, error) {
		return rangeConnection{}, nil
	}})
	t.Cleanup(func() {
		m.Close()
		logs.Close(context.Background())
	})
	mustApply(t, m, command(1, 2, 0, 0, 1))
	return steppedFollower{m, t}
}

// asks checks at which offset a fetcher asks for the partition; -1 means not at all.
func (f steppedFollower) asks(source Source, want int64) {
	f.t.Helper()
	if f.fetcherOf(source) == nil {
		f.t.Fatalf("there is no fetcher %+v", source)
	}
	r, _, err := f.NextFetch(source)
	got := int64(-1)
	if r != nil && len(r.Topics) > 0 {
		got = r.Topics[0].Partitions[0].FetchOffset
	}
	if err != nil || got != want {
		f.t.Fatalf("%+v asks for offset %d, not %d: %v", source, got, want, err)
	}
}

// gets responds to a fetcher with the record at an offset.
func (f steppedFollower) gets(source Source, offset, highWatermark int64) {
	f.getsOfEpoch(source, offset, highWatermark, 0)
}

func (f steppedFollower) getsOfEpoch(source Source, offset, highWatermark int64, leaderEpoch int32) {
	response, topic, fetched := kmsg.NewPtrFetchResponse(), kmsg.NewFetchResponseTopic(), kmsg.NewFetchResponseTopicPartition()
	fetched.RecordBatches, fetched.HighWatermark = testBatch(f.t, "a"), highWatermark
	protocol.SetBatchOffset(fetched.RecordBatches, offset, leaderEpoch)
	topic.TopicID, topic.Partitions = protocol.UUID{1}, append(topic.Partitions, fetched)
	response.Topics = append(response.Topics, topic)
	f.HandleFetchResponse(source, response, nil)
}

func TestReplicaThatIsBehindHasAnotherFetcher(t *testing.T) {
	f := newSteppedFollower(t)
	now := start
	f.opts.Now = func() time.Time { return now }
	f.asks(mainSource, 0)
	f.gets(mainSource, 0, 1)
	f.asks(mainSource, 1)
	now = now.Add(time.Minute)
	f.gets(mainSource, 1, 4)

	f.asks(catchUpSource, 2)
	f.asks(mainSource, -1)
	mustApply(t, f.Manager, command(1, 2, 0, 1, 1, 3)) // another ISR must not take it from a fetcher that waits for a response
	f.asks(mainSource, -1)
	f.gets(catchUpSource, 2, 4)
	f.asks(catchUpSource, 3)
	f.gets(catchUpSource, 3, 4)

	f.asks(catchUpSource, -1)
	f.asks(mainSource, 4)
	now = now.Add(time.Minute)
	f.gets(mainSource, 4, 10) // it stays for the rest of the epoch
	f.asks(catchUpSource, -1)
	f.asks(mainSource, 5)
}

func TestLateResponseOfTheCatchUpFetcherChangesNothing(t *testing.T) {
	f := newSteppedFollower(t)
	f.asks(mainSource, 0)
	f.gets(mainSource, 0, 2)
	f.asks(catchUpSource, 1)
	mustApply(t, f.Manager, command(3, 2, 1, 1, 3))
	mustApply(t, f.Manager, command(1, 2, 2, 2, 1))
	f.gets(catchUpSource, 1, 2)
	f.asks(catchUpSource, -1)
	f.asks(Source{Broker: 3}, -1)
	f.asks(mainSource, 1)
}

// closedThrottle never lets a partition pass.
type closedThrottle struct{}

func (closedThrottle) Wait(protocol.TopicPartition, time.Time) time.Duration { return time.Hour }
func (closedThrottle) Record(protocol.TopicPartition, int64, time.Time)      {}

// The high watermark waits for a replica that has once reached the leader's log end, even before it is in the ISR and while
// it lacks records that were committed in between.
func TestReplicaThatHasJustCaughtUpIsNotDelayed(t *testing.T) {
	for _, first := range []Source{mainSource, catchUpSource} {
		f := newSteppedFollower(t)
		now := start
		f.opts.Now = func() time.Time { return now }
		f.asks(mainSource, 0)
		if first == mainSource {
			f.gets(mainSource, 0, 1)
		} else {
			f.gets(mainSource, 0, 2)
		}
		f.asks(first, 1)
		f.gets(first, 1, 2)

		f.opts.Throttle = closedThrottle{}
		f.asks(mainSource, 2)
		now = now.Add(f.opts.FetchMaxWait)
		f.gets(mainSource, 2, 10)
		f.asks(mainSource, 3)

		now = now.Add(time.Minute) // it has not kept up after all
		f.gets(mainSource, 3, 20)
		f.asks(mainSource, -1)
		f.asks(catchUpSource, -1)
	}
}

// Retention overtakes a replica that is behind. The leader's error response has no high watermark.
func TestReplicaThatBeginsAnewStaysInTheCatchUpFetcher(t *testing.T) {
	f := newSteppedFollower(t)
	f.opts.Connect = func(context.Context, int32) (LeaderConnection, error) {
		return rangeConnection{start: 10, end: 20}, nil
	}
	f.asks(mainSource, 0)
	f.gets(mainSource, 0, 20)
	f.asks(catchUpSource, 1)
	response, topic, rejected := kmsg.NewPtrFetchResponse(), kmsg.NewFetchResponseTopic(), kmsg.NewFetchResponseTopicPartition()
	rejected.ErrorCode, rejected.HighWatermark = int16(protocol.ErrOffsetOutOfRange), -1
	topic.TopicID, topic.Partitions = protocol.UUID{1}, append(topic.Partitions, rejected)
	response.Topics = append(response.Topics, topic)
	f.HandleFetchResponse(catchUpSource, response, nil)
	f.asks(catchUpSource, 10)
	f.asks(mainSource, -1)
}

// A leader has such batches after its metadata was restored from an older copy. It responds to each fetch with them at once.
func TestFollowerPausesAtBatchOfLaterEpoch(t *testing.T) {
	f := newSteppedFollower(t)
	now := start
	f.opts.Now = func() time.Time { return now }
	f.asks(mainSource, 0)
	f.getsOfEpoch(mainSource, 0, 0, 7)
	f.asks(mainSource, -1)
	now = now.Add(time.Second)
	f.asks(mainSource, 0)
}

// A leader that stops closes its connections before this broker has learned of the new leader.
func TestFetcherWarnsOnlyOfFailuresThatGoOn(t *testing.T) {
	f := newSteppedFollower(t)
	var out strings.Builder
	f.opts.Logger = slog.New(slog.NewTextHandler(&out, nil))
	for _, want := range []int{0, 1, 1, 2} {
		for range 4 {
			f.fetcherOf(mainSource).disconnectAndBackOff(io.EOF)
		}
		if got := strings.Count(out.String(), "WARN"); got != want {
			t.Fatalf("%d warnings, want %d:\n%s", got, want, out.String())
		}
	}
}

func TestPartitionIsFetchedAgainAfterAnError(t *testing.T) {
	f := newSteppedFollower(t)
	now := start
	f.opts.Now = func() time.Time { return now }
	f.asks(mainSource, 0)
	response, topic, fetched := kmsg.NewPtrFetchResponse(), kmsg.NewFetchResponseTopic(), kmsg.NewFetchResponseTopicPartition()
	fetched.ErrorCode = int16(protocol.ErrNotLeaderOrFollower)
	topic.TopicID, topic.Partitions = protocol.UUID{1}, append(topic.Partitions, fetched)
	response.Topics = append(response.Topics, topic)
	f.HandleFetchResponse(mainSource, response, nil)

	_, until, _ := f.NextFetch(mainSource)
	if !until.After(now) {
		t.Fatalf("the fetcher waits until %v, and would not wake for the partition", until)
	}
	now = until
	f.asks(mainSource, 0)
}
