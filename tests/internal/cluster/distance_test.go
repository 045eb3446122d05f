package cluster

import (
	"testing"
	"time"
)

func TestDistanceNeedsMachines(t *testing.T) {
	options := Options{Machines: true, RoundTrip: 20 * time.Millisecond, Loss: 0.001}
	if err := options.CheckDistance(); err != nil {
		t.Error(err)
	}
	options = Options{RoundTrip: 20 * time.Millisecond}
	if options.CheckDistance() == nil {
		t.Error("a round trip on loopback is accepted")
	}
}
