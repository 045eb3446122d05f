package web

import (
	"errors"
	"net/http"
	"time"

	"github.com/barnabas-broker/barnabas/broker/request"
)

var errNoResponseMemory = errors.New("unread responses leave no memory for this response")

// serveWithinMemory calls the handler. A large response to a GET counts in the broker's memory for responses until the
// client has read it, and gets status 503 if there is no room. Other methods have taken effect by then, so their responses
// are always sent.
func (s *Server) serveWithinMemory(w http.ResponseWriter, r *http.Request, who *request.Caller) error {
	if r.Method != http.MethodGet {
		return serveRecoveringPanic(s.opts.Handler, w, WithCaller(r, who))
	}
	counted := &countedWriter{ResponseWriter: w, who: who}
	if err := serveRecoveringPanic(s.opts.Handler, counted, WithCaller(r, who)); err != nil {
		return err
	}
	counted.sendStatus()
	return nil
}

// ExemptFromResponseMemory makes sure that the response to a GET is not rejected for its size. It is for a handler that
// limits the memory itself.
func ExemptFromResponseMemory(w http.ResponseWriter) {
	if counted, ok := w.(*countedWriter); ok {
		counted.isExempt = true
	}
}

// countedWriter reserves memory for the duration of each write. It delays the status until the first write, so that it can
// still reject the response.
type countedWriter struct {
	http.ResponseWriter
	who        *request.Caller
	status     int // that has not been sent yet, or 0
	isExempt   bool
	hasWritten bool
	isRejected bool
}

// WriteHeader implements http.ResponseWriter.
func (w *countedWriter) WriteHeader(status int) { w.status = status }

// Write implements http.ResponseWriter.
func (w *countedWriter) Write(b []byte) (int, error) {
	if w.isRejected {
		return 0, errNoResponseMemory
	}
	if !w.isExempt {
		release, ok := w.who.Context.Sockets.ReserveResponse(w.who.Client(), len(b))
		if !ok {
			w.reject()
			return 0, errNoResponseMemory
		}
		defer release()
	}
	w.sendStatus()
	w.hasWritten = true
	return w.ResponseWriter.Write(b)
}

// FlushError implements the Flush of [http.ResponseController].
func (w *countedWriter) FlushError() error {
	w.sendStatus()
	w.hasWritten = true
	return http.NewResponseController(w.ResponseWriter).Flush()
}

func (w *countedWriter) sendStatus() {
	if w.status != 0 {
		w.ResponseWriter.WriteHeader(w.status)
		w.status = 0
	}
}

// reject replaces the response with an error. If a part has been written, it makes the connection fail, so that the client
// cannot take that part for the whole.
func (w *countedWriter) reject() {
	w.isRejected, w.status = true, 0
	if w.hasWritten {
		http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Unix(1, 0))
		return
	}
	w.Header().Del("Content-Length")
	w.Header().Del("Content-Disposition")
	w.Header().Set("Retry-After", "1")
	Reject(w.ResponseWriter, http.StatusServiceUnavailable, errNoResponseMemory.Error())
}
