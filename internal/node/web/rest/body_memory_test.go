package rest

import (
	"bytes"
	"io"
	"net/http"
	"testing"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

func TestBodiesOfAUserShareTheirMemory(t *testing.T) {
	h := new(Handler)
	h.bodies.pool.Memory = mempool.Fixed(8 << 20)
	var held []*recordLimiter
	for i, tt := range []struct {
		user string
		size int
		fits bool
	}{{"alice", maxBodyBytes, true}, {"alice", 1 << 20, false}, {"alice", freeBodyBytes, true}, {"bob", 500_000, true}} {
		c := &apiRequest{h: h, who: &request.Caller{Principal: auth.User(tt.user)}}
		l := c.newRecordLimiter(bytes.NewReader(make([]byte, tt.size)))
		held = append(held, l)
		_, err := io.Copy(io.Discard, l)
		if (err == nil) != tt.fits || (err != nil && clientError(bodyError(err)).Code != http.StatusServiceUnavailable) {
			t.Errorf("body %d: %v", i, err)
		}
	}
	for _, l := range held {
		l.release()
	}
	if left := h.bodies.pool.Held(); left != 0 {
		t.Errorf("%d bytes are still counted", left)
	}
}
