package registry

import (
	"bytes"
	"io"
	"net/http"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/node/web"
)

// Client returns a client of this registry whose requests stay in the process. The requests are authorized, logged and
// audited as if the given caller had sent them. The client is cheap to make and need not be closed.
func (h *Handler) Client(who *request.Caller) (*sr.Client, error) {
	return sr.NewClient(sr.URLs("http://registry"), sr.HTTPClient(&http.Client{Transport: inProcessTransport{h, *who}}))
}

type inProcessTransport struct {
	h   *Handler
	who request.Caller
}

// RoundTrip implements [http.RoundTripper].
func (t inProcessTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = web.WithCaller(r, &t.who) // a copy for this request
	if r.Body == nil {
		r.Body = http.NoBody
	}
	defer r.Body.Close()
	w := &responseRecorder{header: http.Header{}, status: http.StatusOK}
	t.h.ServeHTTP(w, r)
	return &http.Response{StatusCode: w.status, Header: w.header, Body: io.NopCloser(&w.Buffer), Request: r}, nil
}

// responseRecorder keeps a response.
type responseRecorder struct {
	bytes.Buffer
	header http.Header
	status int
}

// Header implements [http.ResponseWriter].
func (w *responseRecorder) Header() http.Header { return w.header }

// WriteHeader implements [http.ResponseWriter].
func (w *responseRecorder) WriteHeader(status int) { w.status = status }
