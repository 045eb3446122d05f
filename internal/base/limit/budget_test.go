package limit

import (
	"errors"
	"fmt"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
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
	if u := b.Usage(); u.HeldBytes > u.LimitBytes || u.Owners[0] != (Holding{Owner: "first", Bytes: 7000, ShareBytes: 5262, IsRejected: true}) {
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

// takeKiB returns how much the owner gets in claims of 1 KiB.
func takeKiB(a *Account, c Claim) (bytes int64) {
	c.Bytes = 1 << 10
	for a.Take(c) == nil {
		bytes += c.Bytes
	}
	return bytes
}

func TestReserveIsSharedAndComesBack(t *testing.T) {
	const limitBytes, reserve = 16 << 20, 1 << 20
	a := NewBudget(limitBytes).Open()
	a.Add("first", 2*limitBytes)
	a.Add("second", 2*limitBytes)
	a.Loaded()
	for range 3 {
		first := takeKiB(a, Claim{Owner: "first", IsResuming: true})
		a.Move("first", "second", first) // this frees nothing
		again := takeKiB(a, Claim{Owner: "first", IsResuming: true})
		second := takeKiB(a, Claim{Owner: "second", IsResuming: true})
		if first != reserve*3/4 || again != 0 || second != reserve*3/16 {
			t.Fatalf("the owners get %d, %d and %d", first, again, second)
		}
		a.Add("first", -first)
		a.Add("second", -second)
	}
}

func TestOtherPoolsLeaveTheRoomOfABudget(t *testing.T) {
	for _, isInCluster := range []bool{false, true} {
		memory := mempool.New(64 << 20)
		groups, producers := memory.Account(mempool.Groups), memory.Account(mempool.Producers)
		a := loadedAccount(NewBudgetIn(groups, func() bool { return isInCluster }))
		first := takeKiB(a, Claim{Owner: "first"})
		producers.Set(producers.Limit())
		second := takeKiB(a, Claim{Owner: "second", IsNew: true})
		if first < groups.Max()/2 || second < first/10 || (isInCluster && (first+second)*3/2 > groups.Limit()) {
			t.Errorf("in a cluster: %t; the owners get %d and %d of %d", isInCluster, first, second, groups.Limit())
		}
		a.Close()
		if groups.Held() != 0 {
			t.Errorf("an empty budget keeps %d bytes", groups.Held())
		}
	}
}

func TestTakenOverStateCountsAgainstItsThird(t *testing.T) {
	// The shares are parts of 8000 bytes, and 4000 are kept for a takeover. The owner has room for 100 bytes before it.
	for takenOver, want := range map[int64]int64{0: 100, 2950: 100, 4000: 100, 4060: 40, 5900: 0} {
		b := NewBudgetIn(fixedMemory(12_000), func() bool { return true })
		own, other := loadedAccount(b), b.Open()
		own.Add("owner", 5900)
		other.SetTakenOver(true)
		other.Add("owner", takenOver)
		if err := own.Take(Claim{Owner: "owner", Bytes: 1, IsNew: true}); want > 0 && !errors.Is(err, ErrUncounted) {
			t.Errorf("while %d bytes are loaded, the owner gets %v, and must not give up", takenOver, err)
		}
		other.Loaded()
		// New state counts against the share, also in the account that was taken over.
		if got := takeAll(other, "owner", true); got != want {
			t.Errorf("after a takeover of %d bytes, the owner gets %d, want %d", takenOver, got, want)
		}
		if takeAll(own, "small", true) == 0 {
			t.Errorf("after a takeover of %d bytes, another owner gets nothing", takenOver)
		}
		other.Close()
		if u := b.Usage(); u.LimitBytes != 8000 || len(b.takenOver) != 0 {
			t.Errorf("after the return of %d bytes: %+v, %v", takenOver, u, b.takenOver)
		}
	}
}

// A reassignment can make this broker the preferred leader of what it has taken over.
func TestTakenOverStateCanBecomeOwnState(t *testing.T) {
	b := NewBudgetIn(fixedMemory(12_000), func() bool { return true })
	a := b.Open()
	a.Add("owner", 3000)
	a.Loaded()
	for _, isTakenOver := range []bool{true, false} {
		a.SetTakenOver(isTakenOver)
		if o := b.Usage().Owners[0]; (o.TakenOverBytes == 3000) != isTakenOver || o.ShareBytes != 6000+o.TakenOverBytes {
			t.Errorf("taken over: %t; %+v", isTakenOver, o)
		}
	}
}

func TestTakeoverTakesNothingFromOtherPools(t *testing.T) {
	groups := mempool.New(64 << 20).Account(mempool.Groups)
	b := NewBudgetIn(groups, func() bool { return true })
	loadedAccount(b).Add("owner", 4<<20)
	before, other := groups.Held(), b.Open()
	other.SetTakenOver(true)
	other.Add("owner", 2<<20)
	other.Loaded()
	if groups.Held() != before {
		t.Errorf("the pool held %d bytes, and holds %d after the takeover", before, groups.Held())
	}
}
