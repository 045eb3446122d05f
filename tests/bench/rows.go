package main

import "github.com/barnabas-broker/barnabas/internal/testkit/peers"

// publishedApache is the release that -publish measures.
const publishedApache = peers.Apache44

// row is a line of a published table. The choice of rows does not depend on which broker is better.
type row struct {
	label  string
	figure string // the name under which a scenario adds it; "" for a heading
	unit   string
	better direction
}

// direction says which of two values is the better one.
type direction int

const (
	notComparable direction = iota // the row describes the load
	lower
	higher
)

// Names of figures, or their beginnings.
const (
	produce16KFigure = "produce 16 KB, 4×5"
	produce1MFigure  = "produce 1 MB, 2×3"
	produceOneFigure = "produce one 100 B record, "
	fetch1MFigure    = "fetch 1024 KB, 4 connections"
	fetch16KFigure   = "fetch 16 KB, 4 connections"
	endToEndFigure   = "end to end at 1,000/s"
	fanOutFigure     = "50 consumers, 200/s"
)

// sizingApplications are the applications that -publish measures in addition to those of durabilityScenarios.
var sizingApplications = []string{"orders-tls", "orders-java", "orders-librdkafka", "bulk", "replicated", "sparse-3000"}

func applicationRows() []row {
	rows := []row{
		{findApplication("wide").label, "durable-wide", "µs", lower},
		{findApplication("orders").label, "durable-orders", "µs", lower},
	}
	for _, name := range sizingApplications {
		rows = append(rows, row{findApplication(name).label, name, "µs", lower})
	}
	return rows
}

// cost returns the ratio of the medians, turned so that a value above 1 favors Apache Kafka. It is 0 if neither is better.
func (c comparison) cost(better direction) float64 {
	switch better {
	case lower:
		return c.ours.median() / c.apache.median()
	case higher:
		return c.apache.median() / c.ours.median()
	}
	return 0
}

// ratio returns our median divided by Apache Kafka's.
func (c comparison) ratio(better direction) string {
	if better == notComparable || c.apache.median() == 0 {
		return "–"
	}
	return number(c.ours.median() / c.apache.median())
}
