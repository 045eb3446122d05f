package keys

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/privatefile"
	"github.com/barnabas-broker/barnabas/internal/base/textfile"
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
	// If lines ended only with LF, the first comment of a file with CR would hide all older keys.
	text = []byte(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text)))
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
	if text, err = textfile.Read(path, maxRingBytes, textfile.AsIs); err != nil {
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
	if err := privatefile.Create(path, k.line()); err != nil {
		return Key{}, err
	}
	return k, nil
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
	if err := privatefile.Replace(path, text, privatefile.Options{Like: info, Concurrent: true}); err != nil {
		return Key{}, err
	}
	return k, nil
}

func (k Key) line() []byte {
	return fmt.Appendf(nil, "%s # key %s, created %s\n", base64.StdEncoding.EncodeToString(k.Bytes()), k, time.Now().UTC().Format(time.DateOnly))
}
