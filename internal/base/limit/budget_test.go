package limit

import (
	"errors"
	"fmt"
	"testing"
)

func loadedAccount(b *Budget) *Account {
	a := b.Open()
	a.Loaded()
	return a
}

// takeAll returns how much the owner gets in claims of one byte.
func takeAll(a *Account, owner string, isNew bool) (bytes int64) {
	for a.Take(Claim{Owner: owner, Bytes: 1, IsNew: isNew}) == nil {
		bytes++
	}
	return bytes
}

func TestBudgetLeavesAShareForOthers(t *testing.T) {
	b := NewBudget(8000)
	a := loadedAccount(b)
	if fresh, grown := takeAll(a, "first", true), takeAll(a, "first", false); fresh != 6000 || grown != 1000 {
		t.Errorf("the first owner gets %d and %d", fresh, grown)
	}
	for i := range 3 {
		if takeAll(a, fmt.Sprint(i), true) == 0 {
			t.Errorf("owner %d gets nothing", i)
		}
	}
	if u := b.Usage(); u.HeldBytes > u.LimitBytes || u.Owners[0] != (Holding{Owner: "first", Bytes: 7000, IsRejected: true}) {
		t.Errorf("usage: %+v", u)
	}
	a.Close()
	a.Add("first", 1)
	if held := b.Usage().HeldBytes; held != 0 {
		t.Errorf("a closed account holds %d", held)
	}
}

func TestLoadedExcessLocksOnlyItsOwnerOut(t *testing.T) {
	a := NewBudget(8000).Open()
	a.Add("large", 20_000)
	a.Add("other", 1600)
	a.Loaded()
	if large, small := takeAll(a, "large", false), takeAll(a, "small", true); large != 0 || small != 750 {
		t.Errorf("the large owner gets %d, and a small one %d", large, small)
	}
}

func TestLargeOwnerWaitsWhileStateIsUncounted(t *testing.T) {
	b := NewBudget(8000)
	a, loading := loadedAccount(b), b.Open()
	if got := takeAll(a, "owner", true); got != 500 {
		t.Errorf("the owner gets %d during the load", got)
	}
	if err := a.Take(Claim{Owner: "owner", Bytes: 1}); !errors.Is(err, ErrUncounted) || b.Usage().Rejections != 0 {
		t.Errorf("error %v, usage %+v", err, b.Usage())
	}
	loading.Add("owner", 5000)
	loading.Loaded()
	if got := takeAll(a, "owner", true); got != 500 {
		t.Errorf("the owner gets %d after the load", got)
	}
}

func TestOwnerOfThreeEleventhsCanBeLockedOut(t *testing.T) {
	for held, want := range map[int64]error{2990: nil, 3001: ErrOverBudget} {
		a := loadedAccount(NewBudget(11_000))
		a.Add("first", held)
		takeAll(a, "second", true)
		takeAll(a, "second", false)
		if err := a.Take(Claim{Owner: "first", Bytes: 1, IsNew: true}); !errors.Is(err, want) {
			t.Errorf("an owner of %d bytes gets %v, want %v", held, err, want)
		}
	}
}
