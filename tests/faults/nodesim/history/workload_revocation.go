//go:build nodesim

package history

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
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
// after a broker's restart. A user with the permission keeps it, and a user that never had it gets nothing.
func runRevocation(w *world) {
	s := w.east
	t := s.createTopic("secret")
	wr := t.startWriter(writer{})
	resident := t.admitGuest("resident")
	s.createUser("stranger")
	guests := []*guest{{name: "stranger"}}
	t.startBursts(guests[0])
	for len(guests) < 3 && w.hasFaults() {
		g := t.admitGuest(fmt.Sprint("guest-", len(guests)))
		guests = append(guests, g)
		t.startBursts(g)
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
				w.fail("%s has stored write %d without the permission", g.name, each.id)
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

func (s *site) createUser(name string) {
	s.command("user create --mechanism SCRAM-SHA-256 --iterations 4096 --password-stdin "+name, "already")
}

func (t *topic) admitGuest(name string) *guest {
	s, w := t.site, t.world
	s.createUser(name)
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

// startBursts lets a guest send bursts of requests to one broker after the other, for the rest of the history.
//
// A client library stops sending to a topic once its metadata is denied, and it waits for responses between its requests. So it
// never shows whether the broker also authorizes requests that arrive together, which the broker appends in one step.
func (t *topic) startBursts(g *guest) {
	t.world.startClient(g.name+"-bursts", func(p *process) {
		for {
			think()
			broker := &probe{process: p, broker: oneOf(t.site.brokers...), port: loginPort}
			for isOpen := broker.logIn(g.name); isOpen && !oneIn(4); time.Sleep(rand.N(4 * time.Second)) {
				isOpen = t.sendBurst(g, broker)
			}
			broker.close()
		}
	})
}

// sendBurst sends several Produce requests for one partition, and a Fetch, in one write. It reports whether all have got a response.
func (t *topic) sendBurst(g *guest, broker *probe) bool {
	w, partition := t.world, rand.N(t.world.Partitions)
	isLockedOut := len(t.writes) >= g.lockedOutFrom
	var requests []kmsg.Request
	var writes []*write
	for range 2 + rand.N(3) {
		next := t.newWrite(partition)
		writes, g.writes = append(writes, next), append(g.writes, next)
		requests = append(requests, t.produceRequest(-1, next))
	}
	requests = append(requests, &kmsg.FetchRequest{Version: 6, ReplicaID: -1, MaxBytes: 1000,
		Topics: []kmsg.FetchRequestTopic{{Topic: t.name, Partitions: []kmsg.FetchRequestTopicPartition{{Partition: partition, PartitionMaxBytes: 1000}}}}})
	responses := broker.callAll(requests...)
	for i, resp := range responses {
		var code int16
		switch resp := resp.(type) {
		case *kmsg.ProduceResponse:
			result := resp.Topics[0].Partitions[0]
			code = result.ErrorCode
			if code == 0 {
				t.acknowledge(position{partition, result.BaseOffset}, writes[i])
			}
		case *kmsg.FetchResponse:
			code = resp.Topics[0].Partitions[0].ErrorCode
		}
		if isLockedOut && code != kerr.TopicAuthorizationFailed.Code {
			w.fail("%s lacks the permission, but %s responds to request %d of its burst with the code %d", g.name, broker.broker, i, code)
		}
		if isLockedOut {
			w.count("denials in bursts")
		}
	}
	return len(responses) == len(requests)
}

// logIn authenticates the probe's connection, and reports whether that has succeeded.
func (p *probe) logIn(user string) bool {
	mechanism := scram.Auth{User: user, Pass: password}.AsSha256Mechanism()
	session, message, err := mechanism.Authenticate(context.Background(), "")
	p.process.world.must(err)
	if p.call(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism.Name()}) == nil {
		return false
	}
	for isDone := false; !isDone; {
		resp, ok := p.call(&kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: message}).(*kmsg.SASLAuthenticateResponse)
		if !ok || resp.ErrorCode != 0 {
			return false
		}
		isDone, message, err = session.Challenge(resp.SASLAuthBytes)
		p.process.world.must(err)
	}
	return true
}
