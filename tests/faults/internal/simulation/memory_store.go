package simulation

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
)

// memoryStore is an object store without faults. Only reads may run at the same time.
type memoryStore struct{ objects map[string][]byte }

func newMemoryStore() *memoryStore { return &memoryStore{map[string][]byte{}} }

func (s *memoryStore) Put(_ context.Context, key string, body []byte) error {
	s.objects[key] = slices.Clone(body)
	return nil
}

func (s *memoryStore) Read(_ context.Context, key string, pos int64, dst []byte) error {
	body, exists := s.objects[key]
	if !exists {
		return objectstore.ErrNotFound
	}
	if _, err := bytes.NewReader(body).ReadAt(dst, pos); err != nil {
		return objectstore.ErrTooShort
	}
	return nil
}

func (s *memoryStore) Scan(_ context.Context, prefix string, visit func(objectstore.Object) error) error {
	return visitAll(s.list(prefix), visit)
}

func (s *memoryStore) list(prefix string) (listed []objectstore.Object) {
	for key := range maps.Keys(s.objects) {
		if strings.HasPrefix(key, prefix) {
			listed = append(listed, objectstore.Object{Key: key, Size: int64(len(s.objects[key]))})
		}
	}
	slices.SortFunc(listed, func(a, b objectstore.Object) int { return strings.Compare(a.Key, b.Key) })
	return listed
}

func (s *memoryStore) Delete(_ context.Context, key string) error {
	delete(s.objects, key)
	return nil
}
