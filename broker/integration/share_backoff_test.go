package integration

import (
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
)

// startWithDelayedJob returns a worker that has released offset 0 once.
func startWithDelayedJob(t *testing.T, backoffMs string) *shareWorker {
	t.Helper()
	w := startShareWorker(t, 1)
	fixture.ConfigureWorkers(t, w.broker, map[string]string{"barnabas.share.retry.backoff.ms": backoffMs})
	w.fill(1, 1)
	w.process(job{deliveries: 1}, fixture.ReleaseJob)
	return w
}

// expect sends one fetch, which must return just this job. It waits longer than the test does, so the broker has to wake it.
func (w *shareWorker) expect(want job) {
	w.T.Helper()
	req := w.request(100)
	req.MaxWaitMillis = 3_600_000
	if jobs, _ := w.fetch(req); !slices.Equal(jobs, []job{want}) {
		w.T.Fatalf("got %+v, want %+v", jobs, want)
	}
}

func (w *shareWorker) process(want job, kind int8) {
	w.T.Helper()
	w.expect(want)
	if code := w.acknowledge([]job{want}, kind); code != protocol.None {
		w.T.Fatal(code)
	}
}

func (w *shareWorker) closeSession() {
	w.epoch = -1
	w.fetch(w.request(0))
}

func TestEndOfADelayWakesTheFetch(t *testing.T) {
	t.Parallel()
	startWithDelayedJob(t, "200").expect(job{deliveries: 2})
}

func TestDelayDoublesWhileOtherJobsGoOn(t *testing.T) {
	t.Parallel()
	w := startWithDelayedJob(t, "600000")
	for i, delay := range []time.Duration{10 * time.Minute, 20 * time.Minute, 40 * time.Minute, time.Hour} {
		w.broker.Advance(delay - 4*time.Minute)
		w.closeSession() // a restart of the only worker keeps the delay
		w.fill(1, 1)
		w.process(job{offset: int64(i + 1), deliveries: 1}, fixture.AcceptJob)
		w.broker.Advance(4 * time.Minute)
		w.process(job{deliveries: int16(i + 2)}, fixture.ReleaseJob)
	}
}

func TestDelayEndsEarlyAndKeepsTheJob(t *testing.T) {
	t.Parallel()
	w := startWithDelayedJob(t, "3600000")

	// A partition without readers leaves the memory.
	w.closeSession()
	w.broker.Advance(2 * time.Minute)
	testkit.Eventually(t, "the partition to be dropped", func() bool { return inspect.Broker(w.broker).Parts().Shares.Partitions() == 0 })
	w.process(job{deliveries: 2}, fixture.ReleaseJob)

	fixture.ConfigureWorkers(t, w.broker, map[string]string{"barnabas.share.retry.backoff.ms": "0"})
	w.broker.Advance(30 * time.Second)
	w.expect(job{deliveries: 3})
}

func TestStopDelaysAJobOnlyFromItsSecondDelivery(t *testing.T) {
	t.Parallel()
	w := startShareWorker(t, 1)
	fixture.ConfigureWorkers(t, w.broker, map[string]string{"barnabas.share.retry.backoff.ms": "3600000"})
	w.fill(1, 1)
	w.expect(job{deliveries: 1})
	w.closeSession()
	w.expect(job{deliveries: 2})
	w.closeSession()
	w.fill(1, 1)
	w.expect(job{offset: 1, deliveries: 1})
}
