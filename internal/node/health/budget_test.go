package health

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/metadata"
)

type budgetStore struct {
	metadata.Store
	image  *metadata.Image
	budget metadata.Budget
}

func (s budgetStore) Image() *metadata.Image  { return s.image }
func (s budgetStore) Budget() metadata.Budget { return s.budget }

func TestFullShareOfTheMetadataBudgetIsAnIncident(t *testing.T) {
	d := metadata.NewDraft(metadata.EmptyImage())
	if err := d.Apply(&metadata.ACLRecord{}); err != nil {
		t.Fatal(err)
	}
	image, _ := d.Finish(1)
	for budget, want := range map[metadata.Budget]int{0: 0, 1 << 10: 1, 1 << 20: 0} {
		found := New(Sources{Store: budgetStore{image: image, budget: budget}}).checkMetadataBudget()
		if len(found) != want || (want > 0 && !strings.Contains(found[0].Text(), "ACLs")) {
			t.Errorf("budget %d: %+v", budget, found)
		}
	}
}

func TestFourFifthsOfALastingPoolAreAnIncident(t *testing.T) {
	for _, p := range lastingPools {
		memory := mempool.New(1 << 30)
		memory.Open(mempool.DirectoryLogins)
		memory.Account(mempool.Groups).Set(300 << 20)
		account := memory.Accounts(p.pool)[0]
		for percent, want := range map[int64]int{79: 0, 81: 1} {
			account.Set(account.Limit() * p.percent * percent / 10_000)
			found := New(Sources{Memory: memory}).checkLastingPools()
			if len(found) != want || (want > 0 && !strings.Contains(found[0].Detail, "transactional ids take 300 MiB")) {
				t.Errorf("%d%% of %s: %+v", percent, p.key, found)
			}
		}
	}
}
