package ops

import (
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

func TestSymptomsAddOnlyWhatTheBrokersHaveNotReported(t *testing.T) {
	s := State{
		Quorum:     &Quorum{Leader: -1},
		Brokers:    []Broker{{ID: 1, Live: true}, {ID: 2}, {ID: 3}},
		Partitions: []Partition{{Topic: "orders", Leader: -1}},
	}
	var headlines []string
	for _, p := range Problems([]incident.Incident{{Kind: incident.KindBroker, Key: "2", Headline: "Broker 2 is down"}}, s.Symptoms()) {
		headlines = append(headlines, p.Headline)
	}
	want := []string{"What the brokers say of brokers and partitions may be old", "Broker 2 is down",
		"Broker 3 is down or does not respond", "1 partition has no leader"}
	if !slices.Equal(headlines, want) {
		t.Errorf("got %q, want %q", headlines, want)
	}
}

func TestBrokerWithoutAReportIsAProblem(t *testing.T) {
	if all := Problems(nil, (&State{Unreported: []int32{2}}).Symptoms()); len(all) != 1 || all[0].Headline != "The problems of broker 2 are not known" {
		t.Errorf("the problems are %+v", all)
	}
}
