package kraftstore

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
)

func TestControllerWithSlowHandshakesIsReached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newControllers()
		dial := func(ctx context.Context, address string) (Conn, error) {
			if err := pace.Sleep(ctx, 7*time.Second); err != nil {
				return nil, err
			}
			return c.dial(ctx, address)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		s, err := Open(ctx, Options{Dial: dial, Controllers: []string{"a:1"}, NodeID: 2, ClusterID: "test", StoppedEpoch: -1, Features: testFeatures})
		if err != nil {
			t.Fatal(err)
		}
		s.Close()
	})
}
