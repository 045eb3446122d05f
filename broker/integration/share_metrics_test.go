package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

func (w *shareWorker) awaitMetrics(lines ...string) {
	w.T.Helper()
	awaitMetrics(w.T, w.broker, lines...)
}

func awaitMetrics(t testing.TB, b *brokertest.Broker, lines ...string) {
	t.Helper()
	testkit.Eventually(t, "the metrics", func() error {
		var out prom.Samples
		inspect.Broker(b).WriteMetrics(out.Writer(), false)
		text := string(out.Bytes())
		for _, line := range lines {
			if !strings.Contains(text, line+"\n") {
				return fmt.Errorf("there is no %s", line)
			}
		}
		return nil
	})
}

func TestMetricsFollowTheJobs(t *testing.T) {
	t.Parallel()
	w := startShareWorker(t, 1, "group.share.max.record.lock.duration.ms=600000", "group.share.record.lock.duration.ms=600000")
	fixture.ConfigureDeadLetters(t, w.broker, false) // the topic does not exist
	const lag = `kafka_consumergroup_lag{consumergroup="workers",partition="0",topic="jobs"} `
	w.fill(10, 1)
	w.awaitMetrics(lag + "10")
	jobs, _ := w.fetch(w.request(100))
	w.acknowledge(jobs[1:8], fixture.AcceptJob)
	w.acknowledge(jobs[8:], fixture.RejectJob)
	w.acknowledge(jobs[8:], fixture.RejectJob) // fails, and does not count
	w.awaitMetrics(lag + "1")                  // although the start offset is still 0
	w.awaitMetrics(`inflightmessagecount{group="workers",topic="jobs"} 10`, "sharesessionscount 1", "sharepartitionscount 1")

	w.broker.Advance(10 * time.Minute)
	w.expect(job{deliveries: 2})
	w.closeSession()
	for deliveries := int16(3); deliveries <= 5; deliveries++ {
		w.process(job{deliveries: deliveries}, fixture.ReleaseJob)
	}
	w.closeSession()
	w.awaitMetrics(lag+"0",
		`recordacknowledgements_total{ackType="Accept"} 7`,
		`recordacknowledgements_total{ackType="Reject"} 2`,
		`recordacknowledgements_total{ackType="Release"} 3`,
		`acquisitionlocktimeout_total{group="workers",topic="jobs"} 1`,
		`barnabas_share_deliveries_total{group="workers",topic="jobs"} 14`,
		`barnabas_share_releases_total{group="workers",topic="jobs"} 4`,
		`barnabas_share_given_up_records_total{group="workers",reason="rejected",topic="jobs"} 2`,
		`barnabas_share_given_up_records_total{group="workers",reason="delivery_limit",topic="jobs"} 1`,
		`barnabas_share_dead_letter_failures_total{group="workers",topic="jobs"} 2`)

	shares := inspect.Broker(w.broker).Parts().Shares
	if recent := shares.RecentlyGivenUp(); len(recent) != 1 || recent[0].Last != 0 || recent[0].Count != 3 {
		t.Errorf("given up: %+v", recent)
	}
	w.broker.Advance(time.Hour)
	if recent := shares.RecentlyGivenUp(); len(recent) != 0 {
		t.Errorf("after an hour: %+v", recent)
	}
}
