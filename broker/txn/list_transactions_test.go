package txn

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/pattern"
)

func TestTransactionPatternHasABudget(t *testing.T) {
	ids, err := pattern.Compile("orders-.*")
	if err != nil {
		t.Fatal(err)
	}
	list := []Description{{TransactionalID: "orders-1"}, {TransactionalID: "payments-1"}, {TransactionalID: "orders-2"}}
	if like, ok := transactionsMatching(list, ids, transactionalIDSteps); !ok || len(like) != 2 || like[1].TransactionalID != "orders-2" {
		t.Errorf("%+v, %v", like, ok)
	}
	if like, ok := transactionsMatching(list, ids, 20); ok || like != nil {
		t.Errorf("20 steps suffice: %+v", like)
	}
}
