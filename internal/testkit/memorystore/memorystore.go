// Package memorystore is an object store in memory, for simulations.
package memorystore

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
)

// Store is an object store without faults. Only reads may run at the same time.
type Store struct{ Objects map[string][]byte }

// New returns an empty store.
func New() *Store { return &Store{map[string][]byte{}} }

// Put implements [objectstore.Store].
func (s *Store) Put(_ context.Context, key string, body []byte) error {
	s.Objects[key] = slices.Clone(body)
	return nil
}

// Read implements [objectstore.Store].
func (s *Store) Read(_ context.Context, key string, pos int64, dst []byte) error {
	body, exists := s.Objects[key]
	if !exists {
		return objectstore.ErrNotFound
	}
	if _, err := bytes.NewReader(body).ReadAt(dst, pos); err != nil {
		return objectstore.ErrTooShort
	}
	return nil
}

// Scan implements [objectstore.Store].
func (s *Store) Scan(_ context.Context, prefix string, visit func(objectstore.Object) error) error {
	for _, o := range s.List(prefix) {
		if err := visit(o); err != nil {
			return err
		}
	}
	return nil
}

// List returns the objects under prefix, sorted by key.
func (s *Store) List(prefix string) (listed []objectstore.Object) {
	for key := range maps.Keys(s.Objects) {
		if strings.HasPrefix(key, prefix) {
			listed = append(listed, objectstore.Object{Key: key, Size: int64(len(s.Objects[key]))})
		}
	}
	slices.SortFunc(listed, func(a, b objectstore.Object) int { return strings.Compare(a.Key, b.Key) })
	return listed
}

// Delete implements [objectstore.Store].
func (s *Store) Delete(_ context.Context, key string) error {
	delete(s.Objects, key)
	return nil
}
