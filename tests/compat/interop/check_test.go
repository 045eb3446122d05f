//go:build peers

package interop

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// check runs f as a subtest, and returns false if f returned an error. A known failure of Apache Kafka counts as skipped.
func (s *suite) check(t *testing.T, peer, name string, f func() error) bool {
	var err error
	t.Run(name, func(t *testing.T) {
		err = f()
		if err == nil {
			return
		}
		if reason := s.knownOnApache(peer, name); reason != "" {
			t.Skipf("known on Apache Kafka: %s; here: %v", reason, err)
		}
		t.Error(err)
	})
	return err == nil
}

// knownOnApache says why Apache's own broker is known to fail a check that ours has to
// pass, or "".
func (s *suite) knownOnApache(peer, check string) string {
	if !s.kind.IsApache() {
		return ""
	}
	kraft := !strings.HasSuffix(string(s.kind), "-zk")
	switch {
	case peer == "2015":
		return "the first Metadata for a new topic returns an error, on which the program dies"
	case peer == "kafka-python-0.9.4" && check == "auto-create":
		return "the first Metadata for a new topic returns an error, on which the client dies"
	case peer == "kafka-python-0.9.4" && check == "reads all":
		// The client asks for 4,096 bytes and for more only after a message cut short.
		return "a Fetch v0 that is too small for the first batch returns nothing at all"
	case peer == "kafka-python-0.9.4" && kraft:
		return "KRaft has no offsets v0"
	case check == "new-groups" && !s.kind.IsApache4():
		return "the consumer protocol is not on by default"
	}
	return ""
}

// dropped says whether the broker is one of Apache's that no longer speaks the versions
// of this client.
func (s *suite) dropped(p *peers.Peer) bool {
	return p.Before > 0 && s.kind.IsApache() && strings.HasPrefix(s.kind.Version(), fmt.Sprint(p.Before))
}
