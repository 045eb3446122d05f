package registry

import (
	"net/http"

	"github.com/barnabas-broker/barnabas/auth"
)

// Reading and comparing hostile schemas can take some ten megabytes and milliseconds. So only a few requests do it at a
// time, and client addresses take turns.
const (
	maxWorking = 2
	maxWaiting = 64 // of one address
)

// work runs costly functions for one client, when it is the client's turn. The zero value runs them at once.
type work struct {
	turns *auth.Turns
	from  auth.Origin
	meter *meter
}

func (w work) do(fn func()) error {
	defer w.meter.set(w.meter.set(false))
	if w.turns != nil {
		if !w.turns.Take(w.from) {
			return errorf(http.StatusServiceUnavailable, "Too many requests of this address wait for schemas to be compared")
		}
		defer w.turns.Give()
	}
	w.meter.set(true)
	fn()
	return nil
}
