package console

import (
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
)

func TestChartsJoinTheBrokers(t *testing.T) {
	if charts := (brokerStats{1: {Interval: time.Minute}}).charts(); charts != nil {
		t.Errorf("charts before the first sample: %v", charts)
	}
	type curves = map[statsapi.Metric]statsapi.Series
	charts := brokerStats{
		1: {Interval: time.Minute, Curves: curves{statsapi.BytesIn: {60 << 10, 0, 0, 0}, statsapi.UnderReplicated: {0, 7}, statsapi.RecordsIn: {1}}},
		2: {Interval: 30 * time.Second, Curves: curves{statsapi.BytesIn: {60 << 10, 5, 0}, statsapi.UnderReplicated: {0, 0, 7}}},
	}.charts()
	if c := charts[0]; c.Now != "2.0 KiB/s" || c.Span != "last 4 minutes" || c.Line != "M0 99L2 99L3 1" {
		t.Errorf("%+v", c)
	}
	if c := charts[1]; c.Now != "0.017/s" || c.Line != "M0 1h1" {
		t.Errorf("%+v", c)
	}
	if c := charts[2]; c.Now != "0" || c.Peak != "7" {
		t.Errorf("%+v", c)
	}
}

func TestLostHistoryIsAGap(t *testing.T) {
	response := func(lag, live statsapi.Series) *statsapi.Response {
		return &statsapi.Response{Interval: time.Minute, Newest: time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC), LiveBrokers: live,
			Curves: map[statsapi.Metric]statsapi.Series{statsapi.Lag: lag}}
	}
	for _, tt := range []struct {
		name    string
		all     brokerStats
		samples string
		line    string
	}{
		{"broker 2 has restarted",
			brokerStats{1: response(statsapi.Series{0, 0, 0, 5}, statsapi.Series{2, 2, 2, 2}), 2: response(statsapi.Series{1700, 1700}, statsapi.Series{2, 2})},
			"11:57 UTC: at least 5|11:58 UTC: not known|11:59 UTC: 1700|12:00 UTC: 1700", "M2 1L3 1"},
		{"broker 2 is down, and broker 1 has its groups", brokerStats{1: response(statsapi.Series{1700, 1700, 0}, statsapi.Series{1, 1, 2})},
			"11:58 UTC: not known|11:59 UTC: 1700|12:00 UTC: 1700", "M1 1L2 1"},
		{"the history has rounded the older samples", brokerStats{1: response(statsapi.Series{9900, 9896, 2047}, statsapi.Series{1, 1, 1})},
			"11:58 UTC: 2047|11:59 UTC: about 9896|12:00 UTC: 9900", "M0 79L1 2L2 1"},
		{"broker 2 is new", brokerStats{1: response(statsapi.Series{7, 7, 7}, statsapi.Series{2, 1, 1}), 2: response(statsapi.Series{0}, statsapi.Series{2})},
			"11:58 UTC: 7|11:59 UTC: 7|12:00 UTC: 7", "M0 1L2 1"},
	} {
		if c := tt.all.charts()[0]; c.Samples() != tt.samples || c.Line != tt.line {
			t.Errorf("%s: the samples are %s, and the line is %s", tt.name, c.Samples(), c.Line)
		}
	}
}

func TestUnknownLagIsNotDrawnAsZero(t *testing.T) {
	zeros, ones := statsapi.Series{0, 0}, statsapi.Series{1, 1}
	all := brokerStats{1: {Interval: time.Minute, LiveBrokers: ones, Curves: map[statsapi.Metric]statsapi.Series{statsapi.Lag: zeros}, LagGaps: ones,
		Partitions: []statsapi.PartitionLag{{Curve: zeros, Gaps: ones}}}}
	loading := brokerStats{1: {Interval: time.Minute, LiveBrokers: ones, Curves: all[1].Curves, Partitions: []statsapi.PartitionLag{{Curve: zeros}}},
		2: {Interval: time.Minute, LiveBrokers: ones, GroupGaps: ones}}
	partition := all[1].Partitions[0].TopicPartition
	for _, c := range []chart{all.charts()[0], *all.lagCharts()[partition], loading.charts()[0], *loading.lagCharts()[partition]} {
		if c.Now != "not known" || c.Bound() != "not known" || c.Line != "" {
			t.Errorf("%+v", c)
		}
	}
}

func TestCertificateIsListedOnce(t *testing.T) {
	listener := func(name, role string) statsapi.Listener {
		return statsapi.Listener{Name: name, Certificates: []statsapi.Certificate{{Role: role, Subject: "CN=ca", NotAfter: time.Unix(9, 0)}}}
	}
	both := &statsapi.Response{Listeners: []statsapi.Listener{listener("B", "trusted"), listener("A", "chain")}}
	found := brokerStats{1: both, 2: both}.certificates(time.Unix(0, 0))
	if len(found) != 1 || fmt.Sprint(found[0].Brokers, found[0].Listeners, found[0].Roles) != "[1 2] [A B] [chain trusted]" {
		t.Errorf("%+v", found)
	}
}
