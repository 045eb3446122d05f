//go:build nodesim

package history

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const password = "the-password-of-each-guest"

// guest is a user whose client goes on reading and writing, whatever the responses are.
type guest struct {
	name string
	// lockedOutFrom is the first write that was made after each broker had the revocation.
	lockedOutFrom int
	writes        []*write
	lastRead      int
}

// runRevocation: once each broker has had a revocation, the user reads and writes nothing more: not on an old connection, and not
// after a broker's restart. A user with the permission keeps it.
func runRevocation(w *world) {
	s := w.east
	t := s.createTopic("secret")
	wr := t.startWriter(writer{})
	resident := t.admitGuest("resident")
	var guests []*guest
	for len(guests) < 2 && w.hasFaults() {
		g := t.admitGuest(fmt.Sprint("guest-", len(guests)+1))
		guests = append(guests, g)
		time.Sleep(between(5*time.Second, 25*time.Second))
		s.revoke(g.name)
		g.lockedOutFrom = len(t.writes)
		w.count("revocations")
	}
	w.await("the writes beside revocations", wr.checkDone)
	last := len(t.writes)
	w.await("the user with the permission", func() error {
		if resident.lastRead < last {
			return fmt.Errorf("it has read write %d of %d", resident.lastRead, last)
		}
		return nil
	})
	t.readReplicas(func(_ *machine, _ int32, records []*kgo.Record) {
		for _, r := range records {
			t.observe(r)
		}
	})
	for _, g := range guests {
		for _, each := range g.writes {
			if each.id >= g.lockedOutFrom && each.copies > 0 {
				w.fail("%s has stored write %d after its revocation", g.name, each.id)
			}
		}
	}
}

// revoke returns when each broker has had the change, and has run for the seconds in which it closes a deleted user's connections.
func (s *site) revoke(user string) {
	s.command(fmt.Sprintf(oneOf("acl delete --principal User:%s --execute", "acl create --deny-principal User:%s --topic secret", "user delete %s"), user),
		"has no such password")
	s.awaitMetadata()
	for _, m := range s.brokers {
		for seconds := 0; seconds < 3; time.Sleep(time.Second) {
			if m.node.state != paused {
				seconds++
			}
		}
	}
}

func (t *topic) admitGuest(name string) *guest {
	s, w := t.site, t.world
	s.command("user create --mechanism SCRAM-SHA-256 --iterations 4096 --password-stdin "+name, "already")
	s.command("acl create --operation Read --operation Write --topic secret --allow-principal User:" + name)
	s.awaitMetadata()
	g := &guest{name: name, lockedOutFrom: math.MaxInt}
	w.startClient(name, func(p *process) {
		c := s.newClient(p, kgo.SeedBrokers(s.addresses(loginPort)...), kgo.SASL(scram.Auth{User: name, Pass: password}.AsSha256Mechanism()),
			kgo.ConsumeTopics(t.name), kgo.DisableIdempotentWrite())
		t.maxCopies = maxPlainCopies
		go func() {
			for {
				time.Sleep(rand.N(4 * time.Second))
				next := t.newWrite(rand.N(w.Partitions))
				g.writes = append(g.writes, next)
				c.Produce(context.Background(), t.recordOf(next), func(r *kgo.Record, err error) {
					if err == nil {
						t.acknowledge(positionOf(r), next)
					}
				})
			}
		}()
		for {
			for _, r := range p.poll(c) {
				g.lastRead = max(g.lastRead, t.observe(r).id)
				if g.lastRead >= g.lockedOutFrom {
					w.fail("%s reads write %d after its revocation", name, g.lastRead)
				}
			}
		}
	})
	return g
}
