package broker_test

import (
	_ "embed"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
)

//go:embed testdata/apache_metrics.txt
var apacheMetrics string

// exporterNames makes the name that Strimzi's rules for the JMX exporter give a metric, except for its case.
var exporterNames = strings.NewReplacer("raft-metrics", "raftmetrics", "raft-channel-metrics", "raftchannelmetrics",
	"broker-metadata-metrics", "brokermetadatametrics", "QueueRecordCount", "QueueRecordCount_count", "PerSec", "_total", "Percent", "_percent",
	".", "_", ":", "_", "-", "_")

// checkApacheMetrics checks that each metric of Apache Kafka is either in the scrape or has a reason, and returns the section of
// the reference with the reasons.
func checkApacheMetrics(t *testing.T, scrape *prom.Samples) []byte {
	exists := map[string]bool{"barnabas_broker_ready": true} // the listener adds this one
	for _, f := range scrape.Families() {
		exists[f.Name] = true
	}
	var rows strings.Builder
	var all, missing int
	for line := range strings.Lines(apacheMetrics) {
		list, reason, isMissing := strings.Cut(strings.TrimSpace(line), " | ")
		if list == "" || list[0] == '#' {
			continue
		}
		words := strings.Fields(list)
		bean, names := words[0], words[1:]
		for _, name := range names {
			if ours := strings.ToLower(exporterNames.Replace(bean + "_" + name)); exists[ours] == isMissing {
				t.Errorf("testdata/apache_metrics.txt is wrong about %s: it is in the scrape: %t", ours, exists[ours])
			}
		}
		for _, name := range regexp.MustCompile(`(barnabas|kafka)_\w+`).FindAllString(reason, -1) {
			if !exists[name] {
				t.Errorf("testdata/apache_metrics.txt recommends %s, which is not in the scrape", name)
			}
		}
		all += len(names)
		if isMissing {
			missing += len(names)
			fmt.Fprintf(&rows, "| `%s` | %s | %s |\n", strings.Replace(bean, ":", ":type=", 1), strings.Join(names, ", "), reason)
		}
	}
	return fmt.Appendf(nil, `
## Metrics of Apache Kafka that are missing

A test compares a scrape with %d metrics: those of brokers and controllers on Apache Kafka's monitoring page, those of
dead letters, and those of Strimzi's Kafka and KRaft dashboards. All exist except these %d. The page's common metrics of
clients are not compared. There are no metrics of the quorum with ZooKeeper. Under Apache Kafka's controllers, a broker
has only its leader, epoch, voters, high watermark and log end offset.

| Kafka's bean | names | why, and what to use |
|---|---|---|
%s`, all, missing, &rows)
}
