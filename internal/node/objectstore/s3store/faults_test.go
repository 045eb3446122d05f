//go:build peers

package s3store

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/testkit/faultystore"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func testFaults(t *testing.T, server *peers.ObjectStore) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	proxy, err := faultystore.Start(server, faultystore.Options{Seed: seed, Delay: 10 * time.Millisecond, Lateness: time.Hour})
	must(t, err)
	defer proxy.Close()
	only := func(f faultystore.Fault) { proxy.Set(faultystore.Chances{f: 1}) }
	o := optionsFor(server)
	o.Endpoint = proxy.Endpoint
	ctx, s, body, got := t.Context(), open(t, o), randomBytes(1000), make([]byte, 100)

	// A write is tried three times, whatever has become of it.
	for key, f := range map[string]faultystore.Fault{"failed": faultystore.Fail, "half": faultystore.KeepHalf, "whole": faultystore.LoseResponse} {
		only(f)
		wantFailure(t, s.Put(ctx, key, body), key)
		if tries := proxy.Injected()[f]; tries != 3 {
			t.Errorf("%s: %d tries", f, tries)
		}
	}
	only(faultystore.ListUnsorted)
	wantList(t, s, "", objectstore.Object{Key: "half", Size: 500}, objectstore.Object{Key: "whole", Size: 1000})
	wantFailure(t, s.Read(ctx, "half", 450, got), objectstore.ErrTooShort.Error())

	// A read is tried three times.
	for _, f := range []faultystore.Fault{faultystore.Fail, faultystore.IgnoreRange, faultystore.CutBody} {
		only(f)
		before := proxy.Injected()[f]
		wantFailure(t, s.Read(ctx, "whole", 0, got), "whole")
		if tries := proxy.Injected()[f] - before; tries != 3 {
			t.Errorf("%s: %d tries", f, tries)
		}
	}
	wantFailure(t, listError(objectstore.List(ctx, s, "")), "list")

	for f, want := range map[faultystore.Fault]string{faultystore.AckHalf: "must serve a range", faultystore.ListLate: "does not list"} {
		only(f)
		wantFailure(t, objectstore.Check(ctx, s), want)
	}

	o.StallTimeout = 100 * time.Millisecond
	shortCtx := open(t, o)
	only(faultystore.Hang)
	wantFailure(t, shortCtx.Put(ctx, "hangs", body), "no progress")
	if tries := proxy.Injected()[faultystore.Hang]; tries > 1 {
		t.Errorf("a write that may still be under way was tried %d times", tries)
	}
	only(faultystore.HangInBody)
	wantFailure(t, shortCtx.Read(ctx, "whole", 0, got), "no progress")
	wantFailure(t, listError(objectstore.List(ctx, shortCtx, "")), "no progress")

	// With all faults by chance, a read fails or is right.
	chances := faultystore.Chances{}
	for _, f := range faultystore.All {
		chances[f] = 0.05
	}
	proxy.Set(chances)
	for pos := range int64(20) {
		if err := shortCtx.Read(ctx, "whole", pos, got); err != nil {
			wantFailure(t, err, "whole")
		} else if !bytes.Equal(got, body[pos:pos+100]) {
			t.Errorf("wrong bytes at %d", pos)
		}
	}
}
