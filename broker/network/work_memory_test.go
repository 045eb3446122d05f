package network

import "testing"

func TestOneClientGetsHalfOfTheWorkMemory(t *testing.T) {
	withSizedResponses(t, func(t *testing.T, s *Server, h *sizedResponses) {
		quarter := s.Memory.Limit() / 4
		admitted := make(chan WorkMemory, 7)
		h.onHandle = func(r *Request) {
			if err := r.ReserveFetch(quarter, true); err != nil { // the claim has no effect without the permission
				t.Error(err)
			}
			admitted <- r.admitted
			r.admitted = WorkMemory{} // the memory outlasts the response
		}
		for range 6 {
			askForBytes(t, s, "greedy", keyOnce, 1)
		}
		if len(admitted) != 2 {
			t.Fatalf("%d requests of one client are admitted, want 2", len(admitted))
		}
		first := <-admitted
		if !first.isNeeded() {
			t.Error("a fetch may keep memory for which its client waits")
		}
		askForBytes(t, s, "other", keyOnce, 1)
		if held := s.Memory.Held(); held != 3*quarter {
			t.Errorf("two clients hold %d bytes, want %d", held, 3*quarter)
		}
	}) // the server must stop although four requests still wait
}
