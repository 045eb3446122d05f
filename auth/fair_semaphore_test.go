package auth

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
)

func origin(listener, address string) Origin {
	return Origin{Listener: listener, Address: netip.MustParseAddr(address)}
}

func TestTurnsAreSharedOutByOrigin(t *testing.T) {
	turns := NewFairSemaphore(1, 3)
	flood, honest, other := origin("A", "10.0.0.1"), origin("A", "10.0.0.2"), origin("B", "10.0.0.1")
	if !turns.Acquire(flood) {
		t.Fatal("a free turn was refused")
	}
	type caller struct {
		name string
		turn chan struct{}
	}
	var waiting []caller
	enter := func(name string, from Origin) {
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
	turns.Acquire(origin("A", "2001:db8::1"))
	for i, address := range []string{"2001:db8::1", "2001:db8::2", "2001:db8::ffff:3"} {
		if turns.enqueue(origin("A", address)) == nil {
			t.Errorf("caller %d may not wait", i)
		}
	}
	if turns.enqueue(origin("A", "2001:db8::4")) != nil {
		t.Error("another address of the network lets more callers wait")
	}
	other := turns.enqueue(origin("A", "2001:db8:0:1::1"))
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

func TestNetworkOf(t *testing.T) {
	for address, want := range map[string]string{
		"10.0.0.1": "10.0.0.1", "::ffff:10.0.0.1": "10.0.0.1", "::1": "::", "2001:db8:1:2:3:4:5:6": "2001:db8:1:2::", "fe80::1%eth0": "fe80::",
	} {
		if got := NetworkOf(netip.MustParseAddr(address)); got.String() != want {
			t.Errorf("%s is of %s, want %s", address, got, want)
		}
	}
	if got := NetworkOf(netip.Addr{}); got.IsValid() {
		t.Errorf("no address is of %s", got)
	}
}
