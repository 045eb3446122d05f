package limit

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
)

// The errors of [Account.Take].
var (
	// ErrOverBudget means that the owner would hold more than its share.
	ErrOverBudget = errors.New("the principal has used up its share of the broker's memory for groups and transactions")
	// ErrUncounted means that stored state is still being read, so the owner's share is not known yet. It is temporary.
	ErrUncounted = errors.New("the broker is still loading groups or transactions")
)

// uncountedDivisor gives the part of the budget up to which an owner may grow while stored state is being read. Without
// this bound, each restart would give an owner a fresh share until its stored state is counted.
const uncountedDivisor = 16

// rejectionMemory is how long [Budget.Usage] lists an owner after its last rejection.
const rejectionMemory = time.Minute

// The reserve is a part of the largest size of the budget, and comes on top of it.
const (
	reserveDivisor  = 16
	minReserveBytes = 512 << 10
)

// Memory is the pool from which a [Budget] takes its memory. *mempool.Account implements it.
type Memory interface {
	Limit() int64
	Max() int64
	SetWithRoom(bytes, roomBytes int64)
}

type fixedMemory int64

func (m fixedMemory) Limit() int64         { return int64(m) }
func (m fixedMemory) Max() int64           { return int64(m) }
func (fixedMemory) SetWithRoom(_, _ int64) {}

// Budget divides memory among the owners of long-lived state, such as the principals that have created groups. It rejects
// growth, and never asks for anything to be dropped: state that is loaded counts even if it is more than the budget.
//
// The state is counted in an [Account] for each part of it that is loaded and dropped as a whole. A Budget and its accounts
// are safe for concurrent use, and their lock is a leaf. A nil Budget has nil accounts, which count and reject nothing.
//
// New things are rejected first, and then the growth of existing ones. An owner without room can still resume what it has, from a
// reserve that all owners share.
//
// In a cluster, a third of the pool is kept for the state that this broker takes over from another. That state counts against the
// third, and not against the share of its owner. Otherwise an owner would lose its room whenever a broker stops. What exceeds the
// third, and what grows after the load, counts like all other state.
//
// If an owner holds more than 3/11 of the budget, another can take so much of the rest that the first cannot create new
// state.
type Budget struct {
	memory      Memory
	isInCluster func() bool

	mu         sync.Mutex
	totalBytes int64                // Invariant: the sum of held
	held       map[string]int64     // Invariant: the sum of the open accounts; owners with nothing are removed
	loading    int                  // accounts that are open and not yet loaded
	rejections int64                // claims that got ErrOverBudget
	rejected   map[string]time.Time // the last rejection of each owner

	// drawn is how much each owner has grown since it first needed the reserve. Owners with nothing are removed.
	drawn map[string]int64
	// transactions is the part of held that is transactional ids.
	transactions map[string]int64

	// takenOver is the part of held that was taken over from other brokers. Owners with nothing are removed.
	takenOver      map[string]int64
	takenOverBytes int64 // Invariant: the sum of takenOver

	// excessBytes is what loads have brought beyond the share of one owner, as when a broker starts with less memory.
	// Invariant: it is at most aboveShareLocked.
	excessBytes int64

	onShortage func() // may be nil
}

// NewBudget returns a budget of limitBytes.
func NewBudget(limitBytes int64) *Budget {
	return NewBudgetIn(fixedMemory(limitBytes), func() bool { return false })
}

// NewBudgetIn returns a budget whose size follows a pool. isInCluster reports whether there are other brokers, and must take no lock.
func NewBudgetIn(memory Memory, isInCluster func() bool) *Budget {
	return &Budget{memory: memory, isInCluster: isInCluster, held: map[string]int64{}, rejected: map[string]time.Time{},
		drawn: map[string]int64{}, transactions: map[string]int64{}, takenOver: map[string]int64{}}
}

// limitBytes returns the present size. In a cluster a third of the pool stays free, so that two brokers can take over from a third.
func (b *Budget) limitBytes() int64 {
	if b.isInCluster() {
		return b.memory.Limit() / 3 * 2
	}
	return b.memory.Limit()
}

// exemptTotalLocked returns how much of the state counts against the third that is kept for a takeover.
func (b *Budget) exemptTotalLocked() int64 {
	if b.takenOverBytes == 0 || !b.isInCluster() {
		return 0
	}
	return min(b.takenOverBytes, b.memory.Limit()/3)
}

// exemptLocked returns the owner's part of exemptTotalLocked. If the third is too small, all owners lose the same fraction.
func (b *Budget) exemptLocked(owner string) int64 {
	bytes := b.takenOver[owner]
	if bytes == 0 {
		return 0
	}
	return int64(float64(bytes) * (float64(b.exemptTotalLocked()) / float64(b.takenOverBytes)))
}

// countedLocked returns what counts against the owner's share.
func (b *Budget) countedLocked(owner string) int64 { return b.held[owner] - b.exemptLocked(owner) }

// countedTotalLocked returns what counts against the shares of all owners.
func (b *Budget) countedTotalLocked() int64 { return b.totalBytes - b.exemptTotalLocked() }

// publishLocked counts the state in the pool, with the room for further owners and for a takeover.
func (b *Budget) publishLocked() {
	counted := b.countedTotalLocked()
	room := counted / int64(Established)
	if b.isInCluster() {
		// State that was taken over already fills the room for a takeover. If we reserved all of that room again, the other pools
		// would get less memory than before the takeover.
		room += max(0, (counted+room)/2-(b.totalBytes-counted))
	}
	b.memory.SetWithRoom(b.totalBytes, room)
}

// IsShort reports whether more than two thirds of the budget are held. A claim is rejected only beyond three quarters, so there is
// still time to free what can be spared.
func (b *Budget) IsShort() bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.isShortLocked(0)
}

func (b *Budget) isShortLocked(moreBytes int64) bool {
	return b.countedTotalLocked()+moreBytes > b.limitBytes()/3*2
}

// OnShortage sets the function that is called for each claim with which the budget is short. It is called with a lock held, and must
// not block.
func (b *Budget) OnShortage(notify func()) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.onShortage = notify
}

// Usage is the state of a [Budget] at one moment.
type Usage struct {
	LimitBytes, HeldBytes int64
	Rejections            int64     // since the budget was created
	Owners                []Holding // the largest first
}

// Holding is what one owner holds.
type Holding struct {
	Owner            string
	Bytes            int64
	TransactionBytes int64 // the part of Bytes that is transactional ids
	TakenOverBytes   int64 // the part of Bytes and of ShareBytes that counts against the third for a takeover
	ShareBytes       int64 // the value of Bytes from which new things are rejected
	IsRejected       bool  // a claim of the owner was rejected in the last minute
}

// Usage returns the present state.
func (b *Budget) Usage() Usage {
	b.mu.Lock()
	defer b.mu.Unlock()
	u := Usage{LimitBytes: b.limitBytes() + b.exemptTotalLocked(), HeldBytes: b.totalBytes, Rejections: b.rejections}
	for owner, at := range b.rejected {
		if time.Since(at) > rejectionMemory {
			delete(b.rejected, owner)
		} else if b.held[owner] == 0 {
			u.Owners = append(u.Owners, Holding{Owner: owner, IsRejected: true})
		}
	}
	largest := b.largestLocked()
	for owner, bytes := range b.held {
		_, isRejected := b.rejected[owner]
		exempt := b.exemptLocked(owner)
		share := b.shareLocked(owner, b.countedTotalLocked()-(bytes-exempt), largest, CannotWait)
		u.Owners = append(u.Owners, Holding{Owner: owner, Bytes: bytes, TransactionBytes: b.transactions[owner],
			TakenOverBytes: exempt, ShareBytes: max(0, share) + exempt, IsRejected: isRejected})
	}
	slices.SortFunc(u.Owners, func(x, y Holding) int {
		return cmp.Or(cmp.Compare(y.Bytes, x.Bytes), cmp.Compare(x.Owner, y.Owner))
	})
	return u
}

// Open returns an account for state that is about to be loaded. The caller must call [Account.Loaded] when it has counted
// that state, and [Account.Close] when it drops it.
func (b *Budget) Open() *Account {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.loading++
	return &Account{budget: b, held: map[string]int64{}, isLoading: true}
}

// largestLocked returns what the largest owner holds if there is an excess, and else 0.
func (b *Budget) largestLocked() (bytes int64) {
	if b.excessBytes > 0 {
		for owner := range b.held {
			bytes = max(bytes, b.countedLocked(owner))
		}
	}
	return bytes
}

// shareLocked returns what the owner may hold beside othersBytes. largestBytes is the result of largestLocked.
func (b *Budget) shareLocked(owner string, othersBytes, largestBytes int64, priority Priority) int64 {
	limit, others := b.limitBytes(), max(0, othersBytes-b.drawnByOthersLocked(owner))
	share := Share(limit, others, priority)
	if b.countedLocked(owner) >= largestBytes {
		return share
	}
	// The excess must not lock the smaller owners out, so it does not count against them. It is taken from the largest
	// owner alone, so that the others together never get more than the budget, however often state is loaded.
	return max(share, min(largestBytes-1, Share(limit, others-min(b.excessBytes, largestBytes), priority)))
}

func (b *Budget) drawnByOthersLocked(owner string) (bytes int64) {
	for other, drawn := range b.drawn {
		if other != owner {
			bytes += drawn
		}
	}
	return bytes
}

// mayDrawLocked reports whether the owner may take more bytes from the reserve.
func (b *Budget) mayDrawLocked(owner string, bytes int64) bool {
	reserve := max(b.memory.Max()/reserveDivisor, minReserveBytes)
	return b.drawn[owner]+bytes <= Share(reserve, b.drawnByOthersLocked(owner), CannotWait)
}

// repayLocked frees the reserve of the owners that needed it only while their share was unknown.
func (b *Budget) repayLocked() {
	for owner := range b.drawn {
		if held := b.countedLocked(owner); b.loading == 0 && held <= Share(b.limitBytes(), b.countedTotalLocked()-held, Established) {
			delete(b.drawn, owner)
		}
	}
}

// aboveShareLocked returns by how much all owners together hold more than one owner can take.
func (b *Budget) aboveShareLocked() int64 {
	return max(0, b.countedTotalLocked()-Share(b.limitBytes(), 0, Established))
}

// Account is the part of a [Budget] that one body of state holds, by owner.
type Account struct {
	budget *Budget

	// Guarded by budget.mu.
	held             map[string]int64 // nil once the account is closed
	loaded           map[string]int64 // a copy of held at the end of the load
	isLoading        bool
	isOfTransactions bool
	isTakenOver      bool
}

// SetTakenOver says whether the state of the account belongs on another broker.
func (a *Account) SetTakenOver(isTakenOver bool) {
	if a == nil {
		return
	}
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if a.isTakenOver == isTakenOver {
		return
	}
	for owner := range a.held {
		a.countTakenOverLocked(owner, -1)
	}
	a.isTakenOver = isTakenOver
	for owner := range a.held {
		a.countTakenOverLocked(owner, 1)
	}
	if len(a.held) > 0 {
		b.excessBytes = b.aboveShareLocked()
		b.publishLocked()
	}
}

// countTakenOverLocked adds the owner's part of the account to Budget.takenOver if sign is 1, and removes it if sign is -1.
func (a *Account) countTakenOverLocked(owner string, sign int64) {
	if !a.isTakenOver {
		return
	}
	bytes := a.held[owner]
	if !a.isLoading {
		// If growth counted too, an owner could fill the third beyond its share, and the other broker would get it all back.
		bytes = min(bytes, a.loaded[owner])
	}
	a.budget.takenOverBytes += sign * bytes
	addOrDelete(a.budget.takenOver, owner, sign*bytes)
}

// MarkAsTransactions says that the account counts transactional ids. It must be called while the account is empty.
func (a *Account) MarkAsTransactions() {
	if a == nil {
		return
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	a.isOfTransactions = true
}

// Claim asks for memory for one thing, such as a group.
type Claim struct {
	Owner string
	Bytes int64 // the growth
	IsNew bool  // the thing does not exist yet

	// IsResuming means that the thing goes back to its ordinary work, so the claim may use the reserve. It changes no owner.
	IsResuming bool

	// IsOptional means that no request fails if the claim is rejected, so [Budget.Usage] does not report that.
	IsOptional bool

	// FormerBytes of the thing count for FormerOwner so far. If the claim is granted, they count for Owner.
	FormerOwner string
	FormerBytes int64
}

// Take counts a claim, or returns [ErrOverBudget] or [ErrUncounted] and counts nothing.
func (a *Account) Take(c Claim) error {
	if a == nil {
		return nil
	}
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.onShortage != nil && b.isShortLocked(c.Bytes) {
		b.onShortage()
	}
	held, priority := b.countedLocked(c.Owner)+c.Bytes, Established
	if c.FormerOwner != c.Owner {
		held += c.FormerBytes
	}
	if c.IsNew {
		priority = CannotWait
	}
	hasRoom := held <= b.shareLocked(c.Owner, b.countedTotalLocked()+c.Bytes-held, b.largestLocked(), priority)
	isUncounted := b.loading > 0 && held > b.limitBytes()/uncountedDivisor
	var drawn int64
	switch {
	case hasRoom && !isUncounted:
	case c.IsResuming && b.mayDrawLocked(c.Owner, c.Bytes):
		drawn = b.drawn[c.Owner] + c.Bytes
	case hasRoom:
		return ErrUncounted
	default:
		if !c.IsOptional {
			b.rejections++
			b.rejected[c.Owner] = time.Now()
		}
		return ErrOverBudget
	}
	if c.FormerBytes > 0 {
		a.addLocked(c.FormerOwner, -c.FormerBytes)
		a.addLocked(c.Owner, c.FormerBytes)
	}
	a.growLocked(c.Owner, c.Bytes)
	delete(b.drawn, c.Owner)
	if drawn > 0 {
		b.drawn[c.Owner] = drawn
	}
	return nil
}

// Add counts more bytes for an owner, or fewer if the number is negative. It always succeeds.
func (a *Account) Add(owner string, bytes int64) {
	if a == nil || bytes == 0 {
		return
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	a.growLocked(owner, bytes)
}

// growLocked is addLocked for memory that is taken or freed, and does not only change its owner.
func (a *Account) growLocked(owner string, bytes int64) {
	if a.held == nil {
		return
	}
	b := a.budget
	a.addLocked(owner, bytes)
	if drawn := b.drawn[owner]; drawn > 0 && !a.isLoading {
		addOrDelete(b.drawn, owner, max(bytes, -drawn))
	}
	if b.excessBytes > 0 {
		b.excessBytes = min(b.excessBytes, b.aboveShareLocked())
	}
	b.publishLocked()
}

// Move lets bytes that count for one owner count for another. It always succeeds.
func (a *Account) Move(from, to string, bytes int64) {
	if a == nil || from == to {
		return
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	a.addLocked(from, -bytes)
	a.addLocked(to, bytes)
}

func (a *Account) addLocked(owner string, bytes int64) {
	if a.held == nil {
		return
	}
	a.budget.totalBytes += bytes
	a.countTakenOverLocked(owner, -1)
	addOrDelete(a.held, owner, bytes)
	a.countTakenOverLocked(owner, 1)
	addOrDelete(a.budget.held, owner, bytes)
	if a.isOfTransactions {
		addOrDelete(a.budget.transactions, owner, bytes)
	}
}

func addOrDelete[Owner comparable](held map[Owner]int64, owner Owner, bytes int64) {
	held[owner] += bytes
	if held[owner] == 0 {
		delete(held, owner)
	}
}

// Loaded reports that the stored state has been counted.
func (a *Account) Loaded() {
	if a == nil {
		return
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	if a.isLoading {
		a.isLoading, a.loaded = false, maps.Clone(a.held)
		a.budget.loading--
		a.budget.excessBytes = a.budget.aboveShareLocked()
		a.budget.repayLocked()
	}
}

// Close gives back all that the account holds. A closed account counts nothing, and may be closed again.
func (a *Account) Close() {
	if a == nil {
		return
	}
	a.Loaded()
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	for owner, bytes := range a.held {
		a.growLocked(owner, -bytes)
	}
	a.held = nil
}
