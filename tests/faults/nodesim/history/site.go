//go:build nodesim

package history

import (
	"fmt"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/metadata"
)

// healTime is how long after the last fault a cluster may be unhealthy. A demotion that repeats lasts up to five minutes.
const healTime = 6 * time.Minute

// site is a cluster.
type site struct {
	world                     *world
	name                      string
	machines, voters, brokers []*machine
	newest                    *metadata.Image
	// isFragile is set from a power cut until all replicas are in sync again. A second cut could then lose records.
	isFragile bool
	// lostQuorums counts the faults under way that leave no controller.
	lostQuorums int
}

func (w *world) startSite(name string, l layout) *site {
	s := &site{world: w, name: name, newest: metadata.EmptyImage()}
	w.sites = append(w.sites, s)
	for id := 1; id <= l.Nodes; id++ {
		disk := crashfs.New(w.DiskOrder, w.dataDirs()...)
		s.machines = append(s.machines, &machine{site: s, id: int32(id), host: hostAddress(len(w.sites), id), disk: disk})
	}
	s.voters, s.brokers = s.machines[:l.Voters], s.machines[l.Nodes-l.Brokers:]
	for _, m := range s.machines {
		m.start()
	}
	return s
}

func (s *site) replicas() int             { return min(s.world.Replicas, len(s.brokers)) }
func (s *site) minISR() int               { return min(s.world.MinISR, s.replicas()) }
func (s *site) machine(id int32) *machine { return s.machines[id-1] }

func (s *site) addresses(port uint16) (all []string) {
	for _, m := range s.brokers {
		all = append(all, m.address(port))
	}
	return all
}

func (s *site) bootstrap() string { return strings.Join(s.addresses(s.world.clientPort()), ",") }

// image returns the newest metadata that any broker has had.
func (s *site) image() *metadata.Image {
	for _, m := range s.brokers {
		if b := m.node.broker; b != nil && b.Metadata.Image().Version() > s.newest.Version() {
			s.newest = b.Metadata.Image()
		}
	}
	return s.newest
}

// checkInSync returns nil if all nodes run, and all replicas are in sync.
func (s *site) checkInSync() error {
	for _, m := range s.machines {
		if !m.node.isReady() {
			return fmt.Errorf("%s is not ready", m)
		}
	}
	for t := range s.image().Topics() {
		for i, p := range t.Partitions {
			if p.Leader < 0 || len(p.ISR) < len(p.Replicas) || p.IsReassigning() {
				return fmt.Errorf("%s-%d at %s has the leader %d, the ISR %v and the replicas %v", t.Name, i, s.name, p.Leader, p.ISR, p.Replicas)
			}
		}
	}
	return nil
}

// awaitHealth waits until no node has an incident, and the operator's command agrees.
func (s *site) awaitHealth() {
	w := s.world
	w.awaitFor(healTime, "the health of "+s.name, all(s.checkInSync, s.checkNoIncident, func() error {
		_, err := w.runCommand(s.bootstrap(), "cluster status --wait 10s", 0)
		return err
	}))
}

func (s *site) checkNoIncident() error {
	for _, m := range s.machines {
		if problems := m.node.monitored.Problems(); len(problems) > 0 {
			return fmt.Errorf("%s reports %q", m, problems)
		}
	}
	return nil
}

// awaitMetadata waits until each broker has had the metadata that any has now.
func (s *site) awaitMetadata() {
	version := s.image().Version()
	for _, m := range s.brokers {
		s.world.await("the metadata of "+m.String(), func() error {
			if b := m.node.broker; b == nil || b.Metadata.Image().Version() < version {
				return fmt.Errorf("it lacks version %d", version)
			}
			return nil
		})
	}
}
