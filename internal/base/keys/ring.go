package keys

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// Ring is a list of keys, newest first.
type Ring []Key

// maxRingBytes bounds the text of a ring.
const maxRingBytes = 64 << 10

// Find returns the key with an id.
func (r Ring) Find(id ID) (Key, bool) {
	i := slices.IndexFunc(r, func(k Key) bool { return k.id == id })
	if i < 0 {
		return Key{}, false
	}
	return r[i], true
}

// IDs returns the ids of the keys as text.
func (r Ring) IDs() []string {
	ids := make([]string, len(r))
	for i, k := range r {
		ids[i] = k.String()
	}
	return ids
}

// parseRing reads one key in Base64 from each line. A # begins a comment. An error never quotes the text.
func parseRing(text []byte) (ring Ring, err error) {
	if len(text) > maxRingBytes {
		return nil, fmt.Errorf("it has more than %d bytes", maxRingBytes)
	}
	for i, line := range bytes.Split(text, []byte("\n")) {
		line, _, _ = bytes.Cut(line, []byte("#"))
		if line = bytes.TrimSpace(line); len(line) == 0 {
			continue
		}
		secret, decodeErr := base64.StdEncoding.AppendDecode(nil, line)
		k, err := FromBytes(secret)
		if decodeErr != nil || err != nil {
			return nil, fmt.Errorf("line %d is not a key of %d bytes in Base64, as `barnabas key create` writes it", i+1, Size)
		}
		ring = append(ring, k)
	}
	if len(ring) == 0 {
		return nil, errors.New("it has no key")
	}
	return ring, nil
}

// ReadFile returns the keys of a file. It fails if there is none.
func ReadFile(path string) (Ring, error) {
	ring, _, err := readFile(path)
	return ring, err
}

func readFile(path string) (ring Ring, text []byte, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	if text, err = io.ReadAll(io.LimitReader(f, maxRingBytes+1)); err != nil {
		return nil, nil, err
	}
	if ring, err = parseRing(text); err != nil {
		return nil, nil, fmt.Errorf("key file %s: %w", path, err)
	}
	return ring, text, nil
}

// CreateFile writes a new key to a file that only its owner can read, and syncs it. It fails if the file exists.
func CreateFile(path string) (Key, error) {
	k := New()
	if err := writeNewFile(path, k.line(), nil); err != nil {
		return Key{}, err
	}
	return k, platform.SyncDir(filepath.Dir(path))
}

// AddToFile puts a new key before those of a file, which keeps its owner and its mode. A crash leaves the old file or the
// new one.
func AddToFile(path string) (Key, error) {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return Key{}, err
	}
	_, text, err := readFile(path)
	if err != nil {
		return Key{}, err
	}
	info, err := os.Stat(path)
	if err != nil {
		return Key{}, err
	}
	k := New()
	text = append(k.line(), text...)
	if len(text) > maxRingBytes {
		return Key{}, fmt.Errorf("%s is full: remove keys that are no longer needed", path)
	}
	next := path + "." + k.String()
	if err := writeNewFile(next, text, info); err != nil {
		return Key{}, err
	}
	if err := os.Rename(next, path); err != nil {
		return Key{}, errors.Join(err, os.Remove(next))
	}
	return k, platform.SyncDir(filepath.Dir(path))
}

func (k Key) line() []byte {
	return fmt.Appendf(nil, "%s # key %s, created %s\n", base64.StdEncoding.EncodeToString(k.Bytes()), k, time.Now().UTC().Format(time.DateOnly))
}

// writeNewFile creates and syncs a file. It gets the owner and the mode of like, unless that is nil.
func writeNewFile(path string, text []byte, like os.FileInfo) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err == nil && like != nil {
		err = platform.ChownLike(f, like)
		if err == nil {
			err = f.Chmod(like.Mode().Perm())
		}
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		os.Remove(path)
	}
	return err
}
