package health

import (
	"errors"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
)

// An operator who followed the advice once lost 491 of 503 records of acks=all, although the incident had named only acks=1.
func TestAdviceForKeptPartitionNamesItsWholeLoss(t *testing.T) {
	draft := metadata.NewDraft(metadata.EmptyImage())
	if err := errors.Join(draft.Apply(&metadata.BrokerRecord{Broker: metadata.Broker{ID: 1, Epoch: 2}}),
		draft.Apply(&metadata.DemotionRecord{ID: 1, Epoch: 2, Fault: &metadata.Fault{Cause: metadata.CauseUnreachable}})); err != nil {
		t.Fatal(err)
	}
	image, _ := draft.Finish(1)
	w := &Watch{Sources: Sources{NodeID: 1, Store: budgetStore{image: image}, SoleCopies: func() []string { return []string{"orders-0"} }}}
	if found := w.checkSoleCopies(); len(found) != 1 || !strings.Contains(found[0].Advice, "also with acks=all") {
		t.Errorf("%+v", found)
	}
}
