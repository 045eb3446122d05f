package adminapi

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

// The broker's handler checks the permission too, so a test with a broker cannot show that the mux does.
func TestRequestForAStreamIsAuthorizedBeforeItsHandler(t *testing.T) {
	for _, isAllowed := range []bool{false, true} {
		c, hasRun := &client{allowed: isAllowed}, false
		Handle(&c.mux, OpenReplicaStream, func(context.Context, Filter, ReplicaStream) (None, error) {
			hasRun = true
			return None{}, nil
		})
		_, err := OpenReplicaStream.Call(t.Context(), c, ReplicaStream{})
		if hasRun != isAllowed || errors.Is(err, kerr.ClusterAuthorizationFailed) == isAllowed {
			t.Errorf("allowed: %t; the handler has run: %t; %v", isAllowed, hasRun, err)
		}
	}
}
