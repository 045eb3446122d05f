package limit

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
)

func clientAt(listener, address string) Client {
	return ByNetwork(listener, netip.MustParseAddr(address))
}

func TestTurnsAreSharedOutByOrigin(t *testing.T) {
	turns := NewFairSemaphore(1, 3)
	flood, honest, other := clientAt("A", "10.0.0.1"), clientAt("A", "10.0.0.2"), clientAt("B", "10.0.0.1")
	if !turns.Acquire(flood) {
		t.Fatal("a free slot was not granted")
	}
	type caller struct {
		name string
		turn chan struct{}
	}
	var waiting []caller
	enter := func(name string, from Client) {
		if turn := turns.enqueue(from); turn != nil {
			waiting = append(waiting, caller{name, turn})
		}
	}
	for range 5 { // two of them are too many
		enter("flood", flood)
	}
	enter("honest", honest)
	enter("other listener", other)
	enter("honest", honest)
	var served []string
	for range 6 {
		turns.Release()
		i := slices.IndexFunc(waiting, func(c caller) bool {
			select {
			case <-c.turn:
				return true
			default:
				return false
			}
		})
		if i < 0 {
			break
		}
		served = append(served, waiting[i].name)
		waiting = slices.Delete(waiting, i, i+1)
	}
	if got := strings.Join(served, ", "); got != "flood, honest, other listener, flood, honest, flood" {
		t.Errorf("served in the order %s", got)
	}
	turns.Release()
	if turns.InUse() != 0 || len(turns.waiting) != 0 || !turns.Acquire(flood) {
		t.Error("a turn got lost")
	}
}

// A machine with IPv6 may take any address of its network.
func TestAddressesOfOneNetworkAreOneOrigin(t *testing.T) {
	turns := NewFairSemaphore(1, 3)
	turns.Acquire(clientAt("A", "2001:db8::1"))
	for i, address := range []string{"2001:db8::1", "2001:db8::2", "2001:db8::ffff:3"} {
		if turns.enqueue(clientAt("A", address)) == nil {
			t.Errorf("caller %d may not wait", i)
		}
	}
	if turns.enqueue(clientAt("A", "2001:db8::4")) != nil {
		t.Error("another address of the network lets more callers wait")
	}
	other := turns.enqueue(clientAt("A", "2001:db8:0:1::1"))
	if other == nil {
		t.Fatal("a caller of another network may not wait")
	}
	turns.Release()
	turns.Release()
	select {
	case <-other:
	default:
		t.Error("another network's caller waits for all of the first one")
	}
}

func TestOverloadSemaphoreServesOldestAndNewestInTurn(t *testing.T) {
	for _, clients := range []int{1, 3, 6} {
		turns := NewOverloadSemaphore(1)
		turns.Acquire(Client{})
		var waiting []chan struct{}
		for i := range 6 {
			waiting = append(waiting, turns.enqueue(Client{Listener: string(rune('A' + i%clients))}))
		}
		for _, next := range []int{0, 5, 1, 4, 2, 3} {
			turns.Release()
			select {
			case <-waiting[next]:
			default:
				t.Fatalf("%d clients: caller %d has missed its turn", clients, next)
			}
		}
	}
}

func TestCallerThatGivesUpKeepsNoPlaceAndNoPermit(t *testing.T) {
	turns := NewFairSemaphore(1, 1)
	turns.Acquire(Client{})
	done := make(chan struct{})
	close(done)
	if turns.AcquireUnless(Client{}, done) || turns.Waiting() != 0 || len(turns.order) != 0 {
		t.Error("the caller is still in the queue")
	}
	tooLate := func(<-chan struct{}) bool {
		turns.Release()
		return false
	}
	if turns.AcquireBy(Client{}, tooLate) || turns.InUse() != 0 {
		t.Error("a permit got lost")
	}
}
