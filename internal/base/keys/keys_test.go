package keys

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestBoxOpensOnlyAsItWasSealed(t *testing.T) {
	k := New()
	c := NewCipher("a", k)
	box := c.Seal(nil, []byte("content"), []byte("context"))
	if got, err := NewCipher("a", New(), k).Open(slices.Clone(box), []byte("context")); err != nil || string(got) != "content" || len(box) != len(got)+Overhead {
		t.Fatalf("%q, %v from %d bytes", got, err, len(box))
	}
	for i := range box {
		changed := slices.Clone(box)
		changed[i] ^= 1
		if _, err := c.Open(changed, []byte("context")); err == nil {
			t.Errorf("byte %d can be changed", i)
		}
		if _, err := c.Open(slices.Clone(box[:i]), []byte("context")); err == nil {
			t.Errorf("the first %d bytes open", i)
		}
	}
	if _, err := c.Open(slices.Clone(box), []byte("other")); !errors.Is(err, ErrNotAuthentic) {
		t.Errorf("another context: %v", err)
	}
	if _, err := NewCipher("b", k).Open(box, []byte("context")); !errors.Is(err, ErrNotAuthentic) {
		t.Errorf("another purpose: %v", err)
	}
}

func TestCipherChangesItsSubkeyAndKeepsFew(t *testing.T) {
	c := NewCipher("a", New())
	first := c.Seal(nil, nil, nil)
	if second := c.Seal(nil, nil, nil); subkeyName(first) != subkeyName(second) || bytes.Equal(first, second) {
		t.Fatal("two boxes must share the subkey and not the nonce")
	}
	for range 3 * maxSubkeys {
		leaveSeals(c.current.Load(), 0)
		if subkeyName(c.Seal(nil, nil, nil)) == subkeyName(first) || len(c.readySubkeys()) > maxSubkeys {
			t.Fatalf("the salt has stayed, or %d subkeys are too many", len(c.readySubkeys()))
		}
	}
	if _, err := c.Open(first, nil); err != nil {
		t.Error(err)
	}
}

func TestKeyIsNeverPrinted(t *testing.T) {
	k, _ := FromBytes(bytes.Repeat([]byte{'A'}, Size))
	text := fmt.Sprintf("%v %+[1]v %#[1]v %[2]v %+[2]v", k, NewCipher("a", k))
	for _, secret := range []string{"AAAA", "65 65", "0x41, 0x41"} {
		if strings.Contains(text, secret) {
			t.Error(text)
		}
	}
}

func TestKeyFileKeepsItsKeysAndItsMode(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	old, err := CreateFile(path)
	if info, _ := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatal(info, err)
	}
	if _, err := CreateFile(path); !errors.Is(err, os.ErrExist) {
		t.Fatalf("a second creation: %v", err)
	}
	os.Chmod(path, 0o640)
	added, err := AddToFile(path)
	if info, _ := os.Stat(path); err != nil || info.Mode().Perm() != 0o640 {
		t.Fatal(info, err)
	}
	source, err := OpenSource(t.Context(), "", "cat "+path)
	if err != nil || !slices.Equal(source.Known().IDs(), Ring{added, old}.IDs()) {
		t.Fatal(source.Known(), err)
	}
	os.Remove(path)
	only, _ := CreateFile(path)
	if now, err := source.Read(t.Context()); err != nil || len(now) != 1 || !slices.Equal(source.Known().IDs(), Ring{only, added, old}.IDs()) {
		t.Error(now, source.Known(), err)
	}
}

func TestBadSourceIsRejectedWithoutItsText(t *testing.T) {
	for _, c := range []struct{ file, command, want string }{
		{"a", "b", "not from both"},
		{"", "cat a | b", "without a shell"},
		{"", "TOKEN=hunter2 cat a", "without a shell"},
		{"", "false", "exit status 1"},
		{"", "true", "it has no key"},
		{"", "echo hunter2", "line 1 is not a key"},
		{"/dev/zero", "", "more than"},
	} {
		if _, err := OpenSource(t.Context(), c.file, c.command); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestCommentOfAKeyEndsWithAnyLineEnd(t *testing.T) {
	text := string(New().line()) + string(New().line())
	for _, end := range []string{"\r\n", "\r"} {
		if ring, err := parseRing([]byte(strings.ReplaceAll(text, "\n", end))); len(ring) != 2 {
			t.Errorf("%q: %d keys, %v", end, len(ring), err)
		}
	}
}
