package console

import (
	"testing"
	"testing/synctest"

	"github.com/barnabas-broker/barnabas/broker/request"
)

func TestReadAboveTheLimitWaitsForItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &pageRequest{h: &Handler{}, cluster: &cluster{ctx: t.Context(), who: &request.Caller{Anonymous: true}}}
		ends := make(chan func(), readersOf+1)
		for range readersOf + 1 {
			go func() {
				if end, err := v.beginRead(); err == nil {
					ends <- end
				}
			}()
		}
		for range 2 { // the second time, the waiting read has taken the place of the first
			synctest.Wait()
			if len(ends) != readersOf {
				t.Fatalf("%d reads are active", len(ends))
			}
			(<-ends)()
		}
	})
}
