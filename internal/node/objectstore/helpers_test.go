package objectstore

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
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
	if err == nil || errors.Is(err, ErrNotFound) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want a failure with %q", err, text)
	}
}

func wantList(t *testing.T, s Store, prefix string, want ...Object) {
	t.Helper()
	if got, err := List(t.Context(), s, prefix); err != nil || !slices.Equal(got, want) {
		t.Errorf("list %q: %d objects, want %d: %.300s, %v", prefix, len(got), len(want), fmt.Sprint(got), err)
	}
}

func listError(_ []Object, err error) error { return err }

func open(t *testing.T, o Options) Store {
	t.Helper()
	s, err := Open(o, nil)
	must(t, err)
	return s
}
