package textfile

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
)

func TestByteOrderMarkSelectsTheEncoding(t *testing.T) {
	for _, tt := range []struct{ data, asIs, latin1 string }{
		{"", "", ""},
		{"a", "a", "a"},
		{"a\xe9", "a\xe9", "aé"},
		{"aé", "aé", "aÃ©"},
		{"\xef\xbb\xbfaé", "aé", "aé"},
		{"\xff\xfea\x00\xe9\x00", "aé", "aé"},
		{"\xfe\xff\x00a\x00\xe9", "aé", "aé"},
		{"\xfe\xed\xfe\xed\x00", "\xfe\xed\xfe\xed\x00", "þíþí\x00"}, // a Java key store
	} {
		for unmarked, want := range map[Unmarked]string{AsIs: tt.asIs, Latin1: tt.latin1} {
			if got, err := Decode([]byte(tt.data), unmarked); err != nil || string(got) != want {
				t.Errorf("%q, read as %d: got %q and %v, want %q", tt.data, unmarked, got, err, want)
			}
		}
	}
}

func TestReadLimitsTheSize(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte("\xef\xbb\xbfa"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := Read(path, 4, AsIs); err != nil || string(got) != "a" {
		t.Errorf("at the limit: %q, %v", got, err)
	}
	if got, err := Read(path, 3, AsIs); err == nil {
		t.Errorf("above the limit: %q", got)
	}
}

func TestStreamIsDecodedInAnyPieces(t *testing.T) {
	for _, data := range []string{"a\né\n", "\xef\xbb\xbfa\né\n", "\xff\xfea\x00\n\x00\xe9\x00\n\x00", "\xfe\xff\x00a\x00\n\x00\xe9\x00\n"} {
		if got, err := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(data)))); err != nil || string(got) != "a\né\n" {
			t.Errorf("%q: got %q and %v", data, got, err)
		}
	}
}

func TestShortFirstLineIsNotHeldBack(t *testing.T) {
	in := io.MultiReader(strings.NewReader("1\n"), iotest.ErrReader(errors.New("a pipe would block here")))
	if n, err := NewReader(in).Read(make([]byte, 10)); n != 2 || err != nil {
		t.Errorf("got %d bytes and %v", n, err)
	}
}
