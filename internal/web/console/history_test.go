package console

import (
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/stats"
)

func TestChartsJoinTheBrokers(t *testing.T) {
	if charts := (brokerStats{1: {Interval: time.Minute}}).charts(); charts != nil {
		t.Errorf("charts before the first sample: %v", charts)
	}
	type curves = map[stats.Metric]stats.Series
	charts := brokerStats{
		1: {Interval: time.Minute, Curves: curves{stats.BytesIn: {60 << 10, 0, 0, 0}, stats.UnderReplicated: {0, 7}, stats.RecordsIn: {1}}},
		2: {Interval: 30 * time.Second, Curves: curves{stats.BytesIn: {60 << 10, 5, 0}, stats.UnderReplicated: {0, 0, 7}}},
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
