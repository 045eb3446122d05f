package limit

import (
	"fmt"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

func TestEachClientGetsAPartOfWhatOthersLeave(t *testing.T) {
	for priority, shares := range map[Priority][]int64{CanWait: {256, 128, 64}, CannotWait: {384, 96, 24}, Established: {448, 56, 7}} {
		p := Pool{Memory: mempool.Fixed(512)}
		for i, want := range shares {
			client := Client{Listener: fmt.Sprint(i)}
			for p.HasRoom(client, 1, priority) {
				p.Add(client, 1)
			}
			if got := p.HeldBy(client); got != want {
				t.Errorf("priority %d: client %d holds %d bytes, want %d", priority, i, got, want)
			}
		}
		for client, bytes := range p.held {
			p.Add(client, -bytes)
		}
		if p.Held() != 0 || len(p.held) != 0 {
			t.Errorf("left over: %+v", p)
		}
	}
}
