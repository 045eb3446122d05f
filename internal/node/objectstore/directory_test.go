package objectstore

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"
)

func TestMissingRootFailsEveryCall(t *testing.T) {
	ctx, s := t.Context(), open(t, Options{URL: "file://" + t.TempDir() + "/unmounted"})
	for _, err := range []error{s.Put(ctx, "a/k", nil), s.Read(ctx, "a/k", 0, make([]byte, 1)), listError(List(ctx, s, "a/")), s.Delete(ctx, "a/k")} {
		wantFailure(t, err, "mount the volume")
	}
}

func TestDirectoryKeepsNoLeftovers(t *testing.T) {
	root := t.TempDir()
	s, old, running := open(t, Options{URL: "file://" + root}), filepath.Join(root, uploadPrefix+"old"), filepath.Join(root, uploadPrefix+"running")
	must(t, errors.Join(os.WriteFile(old, nil, 0o600), os.WriteFile(running, nil, 0o600), os.Chtimes(old, time.Time{}, time.Unix(1, 0)),
		os.MkdirAll(filepath.Join(root, "empty", "too"), 0o700)))
	wantList(t, s, "")
	must(t, s.Put(t.Context(), "a/b/k", nil))
	if info, err := os.Stat(filepath.Join(root, "a/b/k")); err != nil || info.Mode() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	must(t, s.Delete(t.Context(), "a/b/k"))
	if left, _ := filepath.Glob(filepath.Join(root, "*")); len(left) != 1 || left[0] != running {
		t.Errorf("left: %v", left)
	}
}

func TestWritesSucceedWhileFoldersAreRemoved(t *testing.T) {
	ctx, s := t.Context(), open(t, Options{URL: "file://" + t.TempDir()})
	var writers sync.WaitGroup
	for writer := range 3 {
		writers.Go(func() {
			for i := range 50 {
				key := fmt.Sprintf("a/b/%d/%d", writer, i)
				if err := errors.Join(s.Put(ctx, key, nil), s.Delete(ctx, key), listError(List(ctx, s, "a/"))); err != nil {
					t.Error(err)
				}
			}
		})
	}
	writers.Wait()
}

func TestWaitForAbandonedCallsIsBounded(t *testing.T) {
	s := open(t, Options{URL: "file://" + t.TempDir(), StallTimeout: 10 * time.Millisecond})
	calls := s.(directory).calls
	calls <- struct{}{} // as a call that hangs
	wantFailure(t, AwaitAbandonedCalls(t.Context(), s), "no progress")
	<-calls
	must(t, AwaitAbandonedCalls(t.Context(), s))
	if len(calls) != 0 {
		t.Errorf("%d slots are still taken", len(calls))
	}
}

func TestDirectoryCopiesNoWholeObject(t *testing.T) {
	s := open(t, Options{URL: "file://" + t.TempDir()})
	body, read := make([]byte, 6*chunkSize+5), make([]byte, 6*chunkSize)
	rand.Read(body)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	must(t, s.Put(t.Context(), "a/k", body))
	must(t, s.Read(t.Context(), "a/k", 5, read))
	runtime.ReadMemStats(&after)
	if cost := after.TotalAlloc - before.TotalAlloc; cost > 3*chunkSize || !bytes.Equal(read, body[5:]) {
		t.Errorf("%d bytes were allocated; the bytes are equal: %v", cost, bytes.Equal(read, body[5:]))
	}
}
