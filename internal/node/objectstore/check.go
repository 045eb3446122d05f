package objectstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	checkFolder    = "v1/check/"
	checkKeyFormat = checkFolder + "%016x-%x" // Unix time, random bytes
)

// Check writes an object under v1/check/, reads a range of it, lists it and deletes it. It also deletes what interrupted
// checks have left there. Several checks may run at the same time.
func Check(ctx context.Context, s Store) error {
	body := make([]byte, 4096)
	rand.Read(body)
	key := fmt.Sprintf(checkKeyFormat, time.Now().Unix(), body[:8])
	if err := s.Put(ctx, key, body); err != nil {
		return err
	}
	checkErr := checkObject(ctx, s, key, body)
	deleteErr := s.Delete(ctx, key)
	if err := cmp.Or(checkErr, deleteErr); err != nil {
		return err
	}
	switch err := s.Read(ctx, key, 0, body); {
	case err == nil:
		return errors.New("the store still serves an object that it has deleted; remove any cache in front of it")
	case !errors.Is(err, ErrNotFound):
		return fmt.Errorf("the store does not report a deleted object as missing: %w", err)
	}
	return nil
}

func checkObject(ctx context.Context, s Store, key string, body []byte) error {
	const pos, size = 1000, 2000
	got := make([]byte, size)
	if err := s.Read(ctx, key, pos, got); err != nil {
		return fmt.Errorf("the store must serve a range of a new object: %w", err)
	}
	if !bytes.Equal(got, body[pos:pos+size]) {
		return errors.New("the store returns other bytes than were written; check the server and any proxy in front of it")
	}
	objects, err := List(ctx, s, checkFolder)
	if err != nil {
		return err
	}
	if !slices.Contains(objects, Object{key, int64(len(body))}) {
		return errors.New("the store does not list a new object with its size; configure it for consistent reads after writes")
	}
	for _, o := range objects {
		var written int64
		if _, err := fmt.Sscanf(o.Key, checkKeyFormat, &written, new([]byte)); err != nil || time.Since(time.Unix(written, 0)) < leftoverAge {
			continue
		}
		if err := s.Delete(ctx, o.Key); err != nil {
			return err
		}
	}
	return nil
}
