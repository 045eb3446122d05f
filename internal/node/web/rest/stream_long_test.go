//go:build long

package rest_test

import (
	"flag"
	"testing"
	"time"
)

var streamPause = flag.Duration("stream.pause", 65*time.Second, "how long the client of TestStreamOutlastsOtherRequests sends nothing")

func TestStreamOutlastsOtherRequests(t *testing.T) {
	c, v3 := newOrders(t)
	s := c.openStream(v3)
	s.exchange(`{}`, `"offset":0`)
	time.Sleep(*streamPause)
	s.exchange(`{}`, `"offset":1`)
}
