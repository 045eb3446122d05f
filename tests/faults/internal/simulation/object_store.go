package simulation

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
)

// objectStore does what S3 servers were seen to do: it fails, hangs, loses responses, keeps half an object, loses an object that it
// has just taken, lists late, and ends lists early.
type objectStore struct {
	cluster  *Cluster
	objects  map[string]storedObject
	isFaulty bool
}

type storedObject struct {
	body     []byte
	listedAt time.Duration
}

// storeLateness bounds how late a list is, and how long a new object can be lost. The brokers' delays are longer.
const storeLateness = 400 * time.Millisecond

func (s *objectStore) fails(kind string) bool {
	if !s.isFaulty || !s.cluster.world.chance(25) {
		return false
	}
	s.cluster.faults.made["the store "+kind]++
	return true
}

// request runs serve some time after a task has called, even if its process has died by then.
func (s *objectStore) request(ctx context.Context, name string, serve func() error) error {
	_, err := callOutside(ctx, name, func(h *host, reply func(struct{}, error)) {
		delay := func() time.Duration {
			isRestore := h.index < 0 // its writes are often slow enough for a whole sweep of the old cluster
			if (isRestore && strings.HasPrefix(name, "put") && h.world.chance(2)) || (h.world.chance(8) && s.fails("hangs")) {
				return h.world.between(0, 10*time.Second)
			}
			return h.world.between(0, 10*time.Millisecond)
		}
		h.world.after(delay(), func() {
			err := errNoResponse
			if !s.fails("rejects a request") {
				err = serve()
			}
			h.world.logf("host %d: %s: %v", h.index+1, name, err)
			if s.fails("loses a response") {
				err = errNoResponse
			}
			h.world.after(delay(), func() { reply(struct{}{}, err) })
		})
	})
	return err
}

func (s *objectStore) Put(ctx context.Context, key string, body []byte) error {
	return s.request(ctx, "put "+key, func() error {
		w, o := s.cluster.world, storedObject{body: slices.Clone(body)}
		if _, exists := s.objects[key]; exists {
			w.fail("the key %s is written twice", key)
		}
		s.cluster.tiered.written.Objects[key] = o.body
		if s.fails("keeps half") {
			o.body = o.body[:len(body)/2]
		}
		if s.fails("lists late") {
			o.listedAt = w.now + w.between(0, storeLateness)
		}
		s.objects[key] = o
		if strings.HasPrefix(key, "v1/data/") && s.fails("loses an object") {
			w.after(w.between(0, storeLateness), func() { delete(s.objects, key) })
		}
		return nil
	})
}

// Read serves the downloads for consumers at once.
func (s *objectStore) Read(ctx context.Context, key string, pos int64, dst []byte) error {
	read := func() error {
		o, exists := s.objects[key]
		if !exists {
			return objectstore.ErrNotFound
		}
		if _, err := bytes.NewReader(o.body).ReadAt(dst, pos); err != nil {
			return objectstore.ErrTooShort
		}
		return nil
	}
	if ctx.Value(taskKey{}) == nil {
		return read()
	}
	return s.request(ctx, "read "+key, read)
}

func (s *objectStore) Scan(ctx context.Context, prefix string, visit func(objectstore.Object) error) error {
	var listed []objectstore.Object
	err := s.request(ctx, "list "+prefix, func() error {
		for _, key := range slices.Sorted(maps.Keys(s.objects)) {
			if o := s.objects[key]; strings.HasPrefix(key, prefix) && o.listedAt <= s.cluster.world.now {
				listed = append(listed, objectstore.Object{Key: key, Size: int64(len(o.body))})
			}
		}
		if prefix != "v1/owner/" && len(listed) > 1 && s.fails("ends a list early") {
			listed = listed[:1+s.cluster.world.rand.IntN(len(listed)-1)]
		}
		return nil
	})
	if err != nil {
		return err
	}
	return visitAll(listed, visit)
}

func visitAll(listed []objectstore.Object, visit func(objectstore.Object) error) error {
	for _, o := range listed {
		if err := visit(o); err != nil {
			return err
		}
	}
	return nil
}

func (s *objectStore) Delete(ctx context.Context, key string) error {
	return s.request(ctx, "delete "+key, func() error {
		if losses := s.cluster.losses; losses != nil {
			losses.checkDeletion(key, ctx.Value(taskKey{}).(*task).began)
		} else {
			s.cluster.tiered.noteDeletion(key)
		}
		delete(s.objects, key)
		return nil
	})
}
