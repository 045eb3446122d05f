package s3store

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantFailure wants an error with a text. It must not be ErrNotFound.
func wantFailure(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || errors.Is(err, objectstore.ErrNotFound) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want a failure with %q", err, text)
	}
}

func wantList(t *testing.T, s objectstore.Store, prefix string, want ...objectstore.Object) {
	t.Helper()
	if got, err := objectstore.List(t.Context(), s, prefix); err != nil || !slices.Equal(got, want) {
		t.Errorf("list %q: %d objects, want %d: %.300s, %v", prefix, len(got), len(want), fmt.Sprint(got), err)
	}
}

func listError(_ []objectstore.Object, err error) error { return err }

func open(t *testing.T, o objectstore.Options) objectstore.Store {
	t.Helper()
	s, err := objectstore.Open(o, Open)
	must(t, err)
	if b, ok := s.(*bucket); ok {
		b.retryer = withoutPauses{b.retryer}
	}
	return s
}

type withoutPauses struct{ aws.Retryer }

func (withoutPauses) RetryDelay(int, error) (time.Duration, error) { return 0, nil }

func randomBytes(size int) []byte {
	b := make([]byte, size)
	rand.Read(b)
	return b
}

func writeCredentials(t *testing.T, id, secret string) string {
	file := filepath.Join(t.TempDir(), "credentials")
	must(t, os.WriteFile(file, fmt.Appendf(nil, "[default]\naws_access_key_id=%s\naws_secret_access_key=%s\n", id, secret), 0o600))
	return file
}

func TestDirectory(t *testing.T) {
	runSuite(t, func() objectstore.Options { return objectstore.Options{URL: "file://" + t.TempDir()} })
}

// runSuite holds every store to the contract of Store.
func runSuite(t *testing.T, emptyStore func() objectstore.Options) {
	tests := map[string]func(*testing.T, objectstore.Store){"ranges": testRanges, "lists": testLists, "rejections": testRejections, "check": testCheck}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) { test(t, open(t, emptyStore())) })
	}
}

func testRanges(t *testing.T, s objectstore.Store) {
	const size = 9<<20 + 1
	ctx, body := t.Context(), randomBytes(size)
	must(t, s.Put(ctx, "d/k", body))
	for _, r := range [][2]int64{{0, size}, {0, 1}, {size - 1, size}, {12345, 5 << 20}, {7, 7}} {
		got := make([]byte, r[1]-r[0])
		if err := s.Read(ctx, "d/k", r[0], got); err != nil || !bytes.Equal(got, body[r[0]:r[1]]) {
			t.Errorf("bytes %v differ: %v", r, err)
		}
	}
	for _, pos := range []int64{-1, size - 1, size, size + 1} {
		err := s.Read(ctx, "d/k", pos, make([]byte, 2))
		wantFailure(t, err, "d/k")
		if pos >= 0 && !errors.Is(err, objectstore.ErrTooShort) {
			t.Errorf("at position %d: %v", pos, err)
		}
	}
	must(t, s.Delete(ctx, "d/k"))
	must(t, s.Delete(ctx, "d/k"))
	if err := s.Read(ctx, "d/k", 0, body); !errors.Is(err, objectstore.ErrNotFound) {
		t.Errorf("read of a deleted object: %v", err)
	}
}

func testLists(t *testing.T, s objectstore.Store) {
	wantList(t, s, "")
	all := []objectstore.Object{{Key: "t-1/a", Size: 1}, {Key: "t/a", Size: 0}, {Key: "t/b/c", Size: 3}, {Key: "t0", Size: 4}}
	for _, o := range all {
		must(t, s.Put(t.Context(), o.Key, make([]byte, o.Size)))
	}
	wantList(t, s, "", all...)
	wantList(t, s, "t/", all[1:3]...)
	wantList(t, s, "u/v/")
	for _, o := range all {
		must(t, s.Delete(t.Context(), o.Key))
	}
	wantList(t, s, "")
}

func testRejections(t *testing.T, s objectstore.Store) {
	ctx, cancel := context.WithCancel(t.Context())
	for _, key := range []string{"", ".", "../k", "/k", "a//k", "a/../../k", "a/"} {
		wantFailure(t, s.Put(ctx, key, nil), "not a valid")
		wantFailure(t, s.Read(ctx, key, 0, make([]byte, 1)), "not a valid")
		wantFailure(t, s.Delete(ctx, key), "not a valid")
		wantFailure(t, listError(objectstore.List(ctx, s, key+"/")), "not a valid")
	}
	cancel()
	if err := s.Put(ctx, "k", nil); !errors.Is(err, context.Canceled) {
		t.Errorf("write after the end of the context: %v", err)
	}
}

func testCheck(t *testing.T, s objectstore.Store) {
	const checkKeyFormat = "v1/check/%016x-%x"
	interrupted, running := fmt.Sprintf(checkKeyFormat, 1, "x"), fmt.Sprintf(checkKeyFormat, time.Now().Unix(), "x")
	must(t, s.Put(t.Context(), interrupted, nil))
	must(t, s.Put(t.Context(), running, nil))
	must(t, objectstore.Check(t.Context(), s))
	wantList(t, s, "", objectstore.Object{Key: running})
}
