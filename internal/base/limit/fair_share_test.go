package limit

import (
	"math/rand/v2"
	"testing"
)

func TestOneClientLeavesRoomForOthers(t *testing.T) {
	p := FairShare[string]{Max: 1000}
	fill := func(client string) (n int) {
		for p.Take(client) {
			n++
		}
		return n
	}
	if n := fill("alone"); n != 1000 {
		t.Errorf("a client that is alone has %d entries, want 1000", n)
	}
	if n := fill("second"); n < 100 || n > 125 {
		t.Errorf("the second client has %d entries, want about an eighth of the reserve", n)
	}
	for range 20 { // more clients that take all they get
		fill(string(rune('a' + p.Len()%20)))
	}
	if !p.Take("honest") {
		t.Error("there is no place for another client")
	}
	p.Add("alone", -1000)
	if !p.HasRoom("honest", 50) {
		t.Error("the places that were given back are not free")
	}
}

func TestSmallTablesHaveAPlaceInReserve(t *testing.T) {
	p := FairShare[string]{Max: 1}
	if !p.Take("a") || p.Take("a") || !p.Take("b") || p.Take("c") {
		t.Errorf("%d places of a table of one are taken", p.Len())
	}
}

func TestPlacesAreNeverMoreThanTwiceTheBound(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	p, has := FairShare[int]{Max: 50}, map[int]int{}
	for range 10_000 {
		client, n := r.IntN(30), 1+r.IntN(5)
		if r.IntN(3) == 0 {
			n = min(n, has[client])
			p.Add(client, -n)
			has[client] -= n
		} else if p.HasRoom(client, n) {
			p.Add(client, n)
			has[client] += n
		}
		sum := 0
		for _, n := range has {
			sum += n
		}
		if p.Len() != sum || sum > 100 {
			t.Fatalf("seed %d: %d taken, %d by count", seed, p.Len(), sum)
		}
	}
	for client, n := range has {
		p.Add(client, -n)
	}
	if p.Len() != 0 || len(p.of) != 0 {
		t.Fatalf("seed %d: %d places and %d clients are left", seed, p.Len(), len(p.of))
	}
}
