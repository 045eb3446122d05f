package web

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
)

// unreadRecorder blocks each write until its client reads.
type unreadRecorder struct {
	*httptest.ResponseRecorder
	read chan struct{}
}

func (w unreadRecorder) Write(b []byte) (int, error) {
	<-w.read
	return len(b), nil
}

func TestUnreadHTTPResponsesStayWithinTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sockets := network.New(network.Options{RequestMemoryBytes: 2 << 20})
		defer sockets.Close()
		s := &Server{opts: Options{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusAccepted)
			w.Write(make([]byte, 400_000))
		})}}
		read := make(chan struct{})
		expect := func(user, method string, want int) {
			w := unreadRecorder{ResponseRecorder: httptest.NewRecorder(), read: read}
			who := &request.Caller{Context: &request.Context{Sockets: sockets}, Principal: auth.User(user)}
			go s.serveWithinMemory(w, httptest.NewRequest(method, "/", nil), who)
			synctest.Wait()
			if w.Code != want {
				t.Errorf("%s of %s: status %d, want %d", method, user, w.Code, want)
			}
		}
		expect("idle", http.MethodGet, http.StatusAccepted)
		expect("idle", http.MethodGet, http.StatusAccepted)
		expect("idle", http.MethodGet, http.StatusServiceUnavailable)
		expect("idle", http.MethodPost, http.StatusAccepted)
		expect("other", http.MethodGet, http.StatusAccepted)
		close(read)
		synctest.Wait()
		if usage := sockets.ResponseUsage(); usage.HeldBytes != 0 {
			t.Errorf("after the responses were read: %+v", usage)
		}
	})
}
