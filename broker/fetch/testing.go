package fetch

// Testing lets tests of the broker change the state of the handlers.
type Testing struct{ h *Handlers }

// Testing returns the test hooks of h.
func (h *Handlers) Testing() Testing { return Testing{h} }

// ForgetNames makes all sessions look as if their topics had been unknown when the client first asked for them.
func (t Testing) ForgetNames() {
	for _, session := range t.h.sessions.byID.All() {
		session.mu.Lock()
		for _, p := range session.partitions {
			p.name = ""
		}
		session.mu.Unlock()
	}
}
