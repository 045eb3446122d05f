//go:build long

package interop

import (
	"fmt"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// roll changes the protocol of groups while their clients read, and back.
func (s *comparison) roll() error {
	for _, kind := range both {
		// Members learn of changes by their heartbeats.
		config := map[string]string{"group.consumer.min.heartbeat.interval.ms": "500", "group.consumer.heartbeat.interval.ms": "500"}
		b, err := s.start(kind, "roll-"+string(kind), peers.BrokerOptions{Config: config})
		if err != nil {
			return err
		}
		lines, err := s.rollOn(kind, b)
		b.Close()
		if err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
		for _, line := range lines[:len(lines)-1] {
			s.t.Log(line)
		}
		s.check(len(lines) == 1, "%s: groups changed their protocol and back, %s in each were read once", kind, lines[len(lines)-1])
	}
	return nil
}

func (s *comparison) rollOn(kind peers.Kind, b *peers.Broker) ([]string, error) {
	c, err := s.java("roll-client-"+string(kind), "info", "roll", b.Addr)
	if err != nil {
		return nil, err
	}
	lines, err := c.rest()
	if err == nil && len(lines) == 0 {
		err = fmt.Errorf("the client said nothing: see %s", c.logPath)
	}
	return lines, err
}
