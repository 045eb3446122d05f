package tiering

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
)

// hookedStore calls before with each request, which fails if that does.
type hookedStore struct {
	objectstore.Store
	before func(method, key string) error
}

func (s hookedStore) Put(ctx context.Context, key string, body []byte) error {
	if err := s.before("PUT", key); err != nil {
		return err
	}
	return s.Store.Put(ctx, key, body)
}

func (s hookedStore) Read(ctx context.Context, key string, pos int64, dst []byte) error {
	if err := s.before("GET", key); err != nil {
		return err
	}
	return s.Store.Read(ctx, key, pos, dst)
}

func (s hookedStore) Scan(ctx context.Context, prefix string, visit func(objectstore.Object) error) error {
	if err := s.before("LIST", prefix); err != nil {
		return err
	}
	return s.Store.Scan(ctx, prefix, visit)
}

func (s hookedStore) Delete(ctx context.Context, key string) error {
	if err := s.before("DELETE", key); err != nil {
		return err
	}
	return s.Store.Delete(ctx, key)
}

// The comparison of a large cluster takes longer than the silence after which a cluster counts as stopped.
func TestRestoreSeesAClusterThatRunsDuringTheComparison(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	r := p.restorer()
	runOn := sync.OnceFunc(func() { p.must(p.passMinutes(SilentCheckpoints + 1)) })
	r.ObjectStore = hookedStore{p.objects, func(_, key string) error {
		if strings.HasPrefix(key, dataPrefix) {
			runOn()
		}
		return nil
	}}
	contents, err := r.Inspect(t.Context())
	p.must(err)
	if silence := p.now.Sub(contents.Newest); silence != 0 {
		t.Errorf("the running cluster seems to have stopped %v ago", silence)
	}
}
