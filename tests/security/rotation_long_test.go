//go:build long

package security

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/tests/internal/replay"
)

// rotation changes certificates, passwords and ACLs under load, and reports what should not
// have happened: a connection that ended, a request that was served or denied against what
// held from before it was sent until after its response arrived.
type rotation struct {
	t    *testing.T
	w    *world
	stop chan struct{}
	wg   sync.WaitGroup

	// phase is even while what it stands for holds, and odd while that changes. Of a request
	// during which it moved nothing is demanded.
	phase   atomic.Int64
	allowed atomic.Bool

	served, denied         atomic.Int64
	acknowledged, consumed atomic.Int64 // by real clients
	failures               atomic.Int64
}

// fail fails the test. It logs only the first failures, because the load repeats them.
func (r *rotation) fail(format string, args ...any) {
	r.t.Helper()
	if r.failures.Add(1) <= 20 {
		r.t.Errorf(format, args...)
	}
}

func TestRotation(t *testing.T) {
	table, principals := rows()
	w := openWorld(t, principals)
	r := &rotation{t: t, w: w, stop: make(chan struct{})}
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	defer r.wg.Wait()
	defer close(r.stop) // before cancel, which would fail the requests in flight
	who := map[string]*principal{}
	for _, p := range principals {
		who[p.name] = p
	}
	r.allowed.Store(true)
	// Raw connections, which nothing opens again: one of each kind of principal twice.
	kinds := 0
	for _, row := range table {
		switch row.who.name {
		case "plain-user", "scram-256", "scram-512", "krb-user", "oauth-user", "mtls-jks", "mtls-pkcs12", "mtls-pem":
		default:
			continue
		}
		kinds++
		topic := row.who.name + "-rotation"
		if err := w.createTopic(ctx, topic); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			c, err := w.login(row)
			if err != nil {
				t.Fatalf("%s: %v", row.name, err)
			}
			c.SetDeadline(time.Time{})
			r.wg.Add(1)
			go r.writer(c, row.name, topic)
		}
	}
	if err := r.realClients(ctx, who["scram-512"], "scram-512-rotation"); err != nil {
		t.Fatal(err)
	}
	runCase(t, "certificates", func() error { return r.certificates(ctx) })
	runCase(t, "passwords", func() error { return r.passwords(ctx, who["scram-512"]) })
	runCase(t, "ACLs", func() error { return r.acls(ctx, *rounds) })
	t.Logf("%d connections of %d kinds: %d requests served, %d denied; real clients wrote %d records and read %d",
		2*kinds, kinds, r.served.Load(), r.denied.Load(), r.acknowledged.Load(), r.consumed.Load())
}

// writer produces on one connection until the end, and judges every response.
func (r *rotation) writer(c *wire, name, topic string) {
	defer r.wg.Done()
	defer c.Close()
	request := kmsg.NewPtrProduceRequest()
	request.Version, request.Acks, request.TimeoutMillis = 9, 1, 10_000
	request.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: replay.Batch(1, 100)}}}}
	for {
		select {
		case <-r.stop:
			return
		default:
		}
		before, allowed := r.phase.Load(), r.allowed.Load()
		response, err := c.Ask(request, time.Minute)
		if err != nil {
			r.fail("%s: the connection ended: %v", name, err)
			return
		}
		code := response.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
		settled := before%2 == 0 && r.phase.Load() == before
		switch {
		case code == 0:
			r.served.Add(1)
			if settled && !allowed {
				r.fail("%s: served without an ACL", name)
			}
		case code == 29:
			r.denied.Add(1)
			if settled && allowed {
				r.fail("%s: denied despite an ACL", name)
			}
		default:
			r.fail("%s: error %d", name, code)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// realClients write and read with franz-go over TLS, as a service would.
func (r *rotation) realClients(ctx context.Context, p *principal, topic string) error {
	options := []kgo.Opt{kgo.SeedBrokers(r.w.addr[listenerCrypt]), kgo.DialTLSConfig(r.w.clientTLS),
		kgo.SASL(scram.Auth{User: p.name, Pass: p.password}.AsSha512Mechanism()), kgo.DisableIdempotentWrite(), kgo.DefaultProduceTopic(topic)}
	producer, err := kgo.NewClient(options...)
	if err != nil {
		return err
	}
	consumer, err := kgo.NewClient(append(options, kgo.ConsumeTopics(topic), kgo.ConsumerGroup(p.name+"-rotation"))...)
	if err != nil {
		return err
	}
	if err := producer.ProduceSync(ctx, kgo.StringRecord("first")).FirstErr(); err != nil {
		return err
	}
	r.wg.Add(2)
	go func() {
		defer r.wg.Done()
		defer producer.Close()
		for {
			select {
			case <-r.stop:
				return
			case <-time.After(10 * time.Millisecond):
			}
			before, allowed := r.phase.Load(), r.allowed.Load()
			c, cancel := context.WithTimeout(ctx, 20*time.Second)
			err := producer.ProduceSync(c, kgo.StringRecord("again")).FirstErr()
			cancel()
			if err == nil {
				r.acknowledged.Add(1)
			} else if allowed && before%2 == 0 && r.phase.Load() == before {
				r.fail("franz-go: %v", err)
			}
		}
	}()
	go func() {
		defer r.wg.Done()
		defer consumer.Close()
		for {
			select {
			case <-r.stop:
				return
			default:
			}
			c, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
			fetches := consumer.PollFetches(c)
			cancel()
			r.consumed.Add(int64(fetches.NumRecords()))
		}
	}()
	return nil
}

// newcomer logs in by a certificate and returns the broker's own.
func (r *rotation) newcomer(listener, client string) (serial string, err error) {
	pair, err := tls.LoadX509KeyPair(r.w.keys.path(client+".crt"), r.w.keys.path(client+".key"))
	if err != nil {
		return "", err
	}
	c, err := r.w.dial(listener, &pair)
	if err != nil {
		return "", err
	}
	defer c.Close()
	if err := c.served(); err != nil {
		return "", err
	}
	return c.Conn.Conn.(*tls.Conn).ConnectionState().PeerCertificates[0].SerialNumber.String(), nil
}

// certificates replaces the broker's certificate in all three kinds of stores, then puts a
// bad file there, then another authority.
func (r *rotation) certificates(ctx context.Context) error {
	k := r.w.keys
	old := map[string]string{}
	for _, t := range storeTypes {
		serial, err := r.newcomer(t, principalOf(t))
		if err != nil {
			return err
		}
		old[t] = serial
	}
	if err := k.issue("ca", "next", "broker", "rsa", 30); err != nil {
		return err
	}
	if err := k.pkcs12("next", "next.p12"); err != nil {
		return err
	}
	if err := k.jks("next", "next.jks"); err != nil {
		return err
	}
	for _, t := range storeTypes {
		data, err := os.ReadFile(k.path(storeFile("next", t)))
		if err != nil {
			return err
		}
		if err := replaceFile(k.path(storeFile("broker", t)), data); err != nil {
			return err
		}
	}
	for _, t := range storeTypes {
		// The broker checks its files every ten seconds.
		if err := testkit.Poll(context.Background(), "the new certificate, "+t, func() bool {
			serial, err := r.newcomer(t, principalOf(t))
			if err != nil {
				r.fail("%s: a newcomer was rejected while the certificate changed: %v", t, err)
			}
			return err == nil && serial != old[t]
		}, testkit.Every(200*time.Millisecond)); err != nil {
			return err
		}
		old[t], _ = r.newcomer(t, principalOf(t))
	}
	// A bad file: the last good certificate stays.
	for _, t := range storeTypes {
		if err := os.WriteFile(k.path(storeFile("broker", t)), []byte("this is no key store"), 0o600); err != nil {
			return err
		}
	}
	for end := time.Now().Add(25 * time.Second); time.Now().Before(end); time.Sleep(500 * time.Millisecond) {
		for _, t := range storeTypes {
			if serial, err := r.newcomer(t, principalOf(t)); err != nil || serial != old[t] {
				r.fail("%s: with a bad file a newcomer got %v, %s instead of %s", t, err, serial, old[t])
			}
		}
	}
	for _, t := range storeTypes {
		data, err := os.ReadFile(k.path(storeFile("next", t)))
		if err != nil {
			return err
		}
		if err := replaceFile(k.path(storeFile("broker", t)), data); err != nil {
			return err
		}
	}
	// Another authority: its clients get in, and no new ones of the old.
	if err := k.authority("ca2"); err != nil {
		return err
	}
	if err := k.issue("ca2", "client2", "mtls-pem", "ec", 30); err != nil {
		return err
	}
	if err := k.join("trust.pem", "ca2.pem"); err != nil {
		return err
	}
	if err := testkit.Poll(context.Background(), "the new authority", func() error {
		_, err := r.newcomer("PEM", "client2")
		return err
	}, testkit.Every(200*time.Millisecond)); err != nil {
		return err
	}
	if _, err := r.newcomer("PEM", "mtls-pem"); err == nil {
		r.fail("PEM: a newcomer of the old authority was let in")
	}
	return nil
}

func principalOf(storeType string) string {
	return map[string]string{"JKS": "mtls-jks", "PKCS12": "mtls-pkcs12", "PEM": "mtls-pem"}[storeType]
}

// passwords changes a SCRAM password again and again: after each response only the new one is
// valid, and sessions that are logged in stay open.
func (r *rotation) passwords(ctx context.Context, p *principal) error {
	adm := kadm.NewClient(r.w.admin)
	login := func(password string) error {
		c, err := r.w.dial(listenerCrypt, nil)
		if err != nil {
			return err
		}
		defer c.Close()
		return c.scram(&scramTry{mechanism: "SCRAM-SHA-512", user: p.name, password: password})
	}
	last := p.password
	for i := range 20 {
		next := fmt.Sprintf("password %d", i)
		results, err := adm.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: p.name, Mechanism: kadm.ScramSha512, Iterations: 4096, Password: next}})
		if err != nil || results[p.name].Err != nil {
			return errors.Join(err, results[p.name].Err)
		}
		if got := outcome(login(last)); got != badCredentials("SCRAM-SHA-512") {
			r.fail("the password before the last one: %s", got)
		}
		if err := login(next); err != nil {
			r.fail("the new password: %v", err)
		}
		last = next
	}
	// The real clients may have to log in again.
	_, err := adm.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: p.name, Mechanism: kadm.ScramSha512, Iterations: 4096, Password: p.password}})
	return err
}

// acls revokes and grants the permission to write, for all principals, many times. Once the broker
// has responded, the change must apply to every request on every open connection.
func (r *rotation) acls(ctx context.Context, times int) error {
	adm, err := kgo.NewClient(kgo.SeedBrokers(r.w.addr[listenerClear]), kgo.SASL(plain.Auth{User: "admin", Pass: adminPassword}.AsMechanism()))
	if err != nil {
		return err
	}
	defer adm.Close()
	c := kadm.NewClient(adm)
	_, principals := rows()
	builder := func(name string) *kadm.ACLBuilder {
		return kadm.NewACLs().Deny("User:" + name).DenyHosts("*").Topics(name + "-").ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpWrite)
	}
	for range times {
		for _, deny := range []bool{true, false} {
			r.phase.Add(1)
			for _, p := range principals {
				if deny {
					results, err := c.CreateACLs(ctx, builder(p.name))
					if err != nil || results[0].Err != nil {
						return errors.Join(err, results[0].Err)
					}
					continue
				}
				results, err := c.DeleteACLs(ctx, builder(p.name))
				if err != nil || len(results) != 1 || len(results[0].Deleted) != 1 {
					return fmt.Errorf("delete the ACL of %s: %+v, %w", p.name, results, err)
				}
			}
			r.allowed.Store(!deny)
			r.phase.Add(1)
			time.Sleep(300 * time.Millisecond)
		}
	}
	// And by taking an ACL that allows away.
	for range times {
		for _, allow := range []bool{false, true} {
			r.phase.Add(1)
			for _, p := range principals {
				if allow {
					if err := r.w.allow(ctx, p.name); err != nil {
						return err
					}
					continue
				}
				b := kadm.NewACLs().Allow("User:" + p.name).AllowHosts("*").Topics(p.name + "-").ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpWrite)
				if results, err := c.DeleteACLs(ctx, b); err != nil || len(results) != 1 || len(results[0].Deleted) != 1 {
					return fmt.Errorf("delete the ACL of %s: %+v, %w", p.name, results, err)
				}
			}
			r.allowed.Store(allow)
			r.phase.Add(1)
			time.Sleep(300 * time.Millisecond)
		}
	}
	return nil
}
