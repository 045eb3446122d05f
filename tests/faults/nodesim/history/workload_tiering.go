//go:build nodesim

package history

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/testkit/memorystore"
)

// runTiering: readers that begin at the start get all committed records, although the disks keep only those of the last seconds.
func runTiering(w *world) {
	t := w.east.createTopic("tiered", "remote.storage.enable=true", "retention.ms=-1", "local.retention.ms=1000", "segment.ms=5000")
	t.isOrdered = true
	wr := t.startWriter(writer{isTransactional: oneIn(2), options: []kgo.Opt{t.forgetsBatches()}})
	readers := []func() error{t.startReader().checkHasAll}
	go func() {
		for w.hasFaults() {
			w.bucket.failures = oneOf(0, 0, 0, 0.2, 1)
			w.note("FAULT the bucket fails %v of its calls", w.bucket.failures)
			time.Sleep(outage())
			if len(readers) < 3 && time.Since(w.began) > 40*time.Second {
				readers = append(readers, t.startReader().checkHasAll)
			}
		}
	}()
	w.await("tiered storage", all(wr.checkDone, func() error { return all(readers...)() }))
	t.audit()
}

// bucket is the object store.
type bucket struct {
	objects  *memorystore.Store
	failures float64 // the part of the calls that fail, until the faults end
}

// bucketClient implements objectstore.Store for one node.
type bucketClient struct {
	*bucket
	process *process
}

// call takes some time before and after its effect, and can fail at both.
func (b bucketClient) call(ctx context.Context, effect func() error) error {
	travel := func() error {
		if err := pace.Sleep(ctx, between(time.Millisecond, 50*time.Millisecond)); err != nil {
			return err
		}
		if b.process.world.hasFaults() && rand.Float64() < b.failures {
			return errors.New("the bucket is unavailable")
		}
		return nil
	}
	return all(travel, effect, travel)()
}

func (b bucketClient) Put(ctx context.Context, key string, body []byte) error {
	return b.call(ctx, func() error {
		defer b.process.world.observe(event{name: uploadEvent, process: b.process})
		b.process.world.count("uploads")
		return b.objects.Put(ctx, key, body)
	})
}

func (b bucketClient) Read(ctx context.Context, key string, pos int64, dst []byte) error {
	return b.call(ctx, func() error { return b.objects.Read(ctx, key, pos, dst) })
}

func (b bucketClient) Scan(ctx context.Context, prefix string, visit func(objectstore.Object) error) error {
	return b.call(ctx, func() error { return b.objects.Scan(ctx, prefix, visit) })
}

func (b bucketClient) Delete(ctx context.Context, key string) error {
	return b.call(ctx, func() error { return b.objects.Delete(ctx, key) })
}
