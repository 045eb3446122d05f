//go:build peers

package security

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// testClients runs each of the clients through each row.
func (w *world) testClients(t *testing.T, table []*row, clients ...string) {
	for _, name := range clients {
		t.Run(name, func(t *testing.T) {
			p := findPeer(t, name)
			for _, r := range table {
				t.Run(r.name, func(t *testing.T) { w.testClient(t, r, p) })
			}
		})
	}
}

func findPeer(t *testing.T, name string) *peers.Peer {
	t.Helper()
	all := peers.All()
	i := slices.IndexFunc(all, func(p *peers.Peer) bool { return p.Name == name })
	if i < 0 {
		t.Fatalf("there is no peer %s", name)
	}
	return all[i]
}

func (w *world) testClient(t *testing.T, r *row, p *peers.Peer) {
	switch reason := r.reason(p.Name); {
	case reason == "":
		if err := w.try(r, p); err != nil {
			t.Fatal(err)
		}
	case r.badWorks == p.Name:
		t.Logf("only the rejection is checked: %s", reason)
	default:
		t.Skip(reason)
	}
	if err := w.tryBad(r, p); err != nil {
		t.Fatal(err)
	}
}

const recordCount = 20

func cellRecords(name string) []peers.Record {
	var all []peers.Record
	for i := range recordCount {
		all = append(all, peers.Record{Partition: int32(i % 2), Timestamp: -1, Key: fmt.Appendf(nil, "key-%d", i),
			Value: fmt.Appendf(nil, "%s %d %s", name, i, strings.Repeat("x", i*100))})
	}
	return all
}

// denied is how clients say that an ACL is wanting.
var denied = regexp.MustCompile(`(?i)authoriz|not authorised`)

// These make a client give up a produce that is rejected, or that it cannot log in for.
const (
	quick   = "give.up.ms=4000"
	quicker = "give.up.ms=2000"
	patient = "give.up.ms=20000"
)

// try checks that a client can do its work, and is denied the resources of another principal.
func (w *world) try(r *row, p *peers.Peer) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	place := strings.NewReplacer(" ", "-", ",", "").Replace(r.name) + "-" + p.Name
	topic := r.who.name + "-" + place
	if err := w.createTopic(ctx, topic); err != nil {
		return err
	}
	as, err := r.good(w, p.Name)
	if err != nil {
		return err
	}
	c, err := p.OpenAs(w.cache, w.addr[r.listener], filepath.Join(w.dir, place+".log"), as)
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	defer c.Close()
	want := cellRecords(place)
	if err := c.Produce(topic, "none", want); err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	got, err := c.Consume(r.who.name+"-group-"+place, []string{topic}, len(want), 40*time.Second)
	if err != nil {
		return fmt.Errorf("consume: %w", err)
	}
	if err := sameRecords(want, got); err != nil {
		return err
	}
	if err := c.Produce("other-user-topic", "none", want[:1], quick); err == nil || !denied.MatchString(err.Error()) {
		return fmt.Errorf("produced to another's topic: got %v, want an authorization error", err)
	}
	rejections := w.counter(deniedRequests)
	for _, timeout := range []time.Duration{3 * time.Second, 20 * time.Second} {
		if got, err := c.Consume("other-user-group", []string{topic}, 1, timeout); err == nil || len(got) > 0 {
			return fmt.Errorf("consumed in another's group: got %d records, %v", len(got), err)
		}
		if err = w.grown(deniedRequests, rejections); err == nil {
			break
		}
		if timeout > 3*time.Second {
			return fmt.Errorf("did not consume in another's group, but %w", err)
		}
	}
	return nil
}

// tryBad shows what must not get in.
func (w *world) tryBad(r *row, p *peers.Peer) error {
	as, err := r.bad(w, p.Name)
	if err != nil {
		return err
	}
	place := strings.NewReplacer(" ", "-", ",", "").Replace(r.name) + "-" + p.Name + "-bad"
	rejections := w.counter(failedLogins)
	c, err := p.OpenAs(w.cache, w.addr[r.listener], filepath.Join(w.dir, place+".log"), as)
	if err != nil {
		return fmt.Errorf("%s: it could not even start: %w", r.badIs, err)
	}
	defer c.Close()
	before, err := w.endOffsets(r.who.name + "-")
	if err != nil {
		return err
	}
	topic := r.who.name + "-" + strings.TrimSuffix(place, "-bad")
	if err := w.createTopic(context.Background(), topic); err != nil {
		return err
	}
	for _, timeout := range []string{quicker, patient} {
		if err := c.Produce(topic, "none", cellRecords(place)[:1], timeout); err == nil {
			return fmt.Errorf("%s: got in", r.badIs)
		}
		// On a machine that is busy the client may have given up too early.
		if err = w.grown(failedLogins, rejections); err == nil {
			break
		}
		if timeout == patient {
			return fmt.Errorf("%s: did not get in, but %w", r.badIs, err)
		}
	}
	after, err := w.endOffsets(r.who.name + "-")
	if err != nil {
		return err
	}
	if after != before {
		return fmt.Errorf("%s: rejected, but %d records more are there", r.badIs, after-before)
	}
	return nil
}

// sameRecords compares what came back, in the order of each partition.
func sameRecords(want, got []peers.Record) error {
	if len(got) != len(want) {
		return fmt.Errorf("%d records came back, not %d", len(got), len(want))
	}
	for partition := range int32(2) {
		only := func(all []peers.Record) (some []peers.Record) {
			for _, r := range all {
				if r.Partition == partition {
					some = append(some, r)
				}
			}
			return some
		}
		w, g := only(want), only(got)
		if len(w) != len(g) {
			return fmt.Errorf("partition %d: %d records came back, not %d", partition, len(g), len(w))
		}
		for i := range w {
			if !bytes.Equal(w[i].Key, g[i].Key) || !bytes.Equal(w[i].Value, g[i].Value) {
				return fmt.Errorf("partition %d: record %d is %q: %q, not %q: %q", partition, i, g[i].Key, g[i].Value, w[i].Key, w[i].Value)
			}
		}
	}
	return nil
}

// testWire tries on raw connections the logins that must be rejected, and the requests that must be denied.
func (w *world) testWire(t *testing.T, table []*row, principals []*principal) {
	cases, works := rejectionCases(principals), foreignWorks()
	for _, r := range table {
		t.Run(r.name, func(t *testing.T) {
			covered := map[string]bool{}
			for _, c := range cases {
				if !c.of(r) {
					continue
				}
				covered[c.column] = true
				t.Run(c.name, func(t *testing.T) {
					if got := outcome(c.run(w, r)); !c.fits(w.kind, got) {
						t.Errorf("got %q, want %q", got, c.want)
					}
				})
			}
			for _, column := range rejectionColumns {
				if !covered[column] && r.mustReject(column) {
					t.Errorf("no case tests %q", column)
				}
			}
			runCase(t, "resources of another principal", func() error { return w.foreign(t.Context(), r, works) })
		})
	}
}

// mustReject reports whether one of rejectionColumns applies to the row.
func (r *row) mustReject(column string) bool {
	for prefix := range nothingToReject[column] {
		if strings.HasPrefix(r.name, prefix) {
			return false
		}
	}
	return column != "wrong certificate" || r.listener != listenerClear
}
