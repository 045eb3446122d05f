package audit

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/privatefile"
)

const (
	hiddenType = "hidden:"
	triedField = `"tried":"`
	// HiddenNameText is in each line that has a hidden name, and in no other.
	HiddenNameText = triedField + hiddenType

	nameKeyBytes = 32
)

// NameKey hides the name in a failed login if no account is known to have it, because a person may have typed a password there. The
// entry gets hidden:ID:HASH, where ID identifies the key. With a hash that has no key, each reader of the log could guess the
// password offline.
type NameKey []byte

var errDamagedNameKey = errors.New("the key is damaged")

func newNameKey() NameKey {
	key := make(NameKey, nameKeyBytes)
	rand.Read(key)
	return key
}

// nameKeyPath begins the file's name with a dot, so that a pattern that ships the log and its rotated files does not ship the key.
func nameKeyPath(logPath string) string {
	return filepath.Join(filepath.Dir(logPath), "."+filepath.Base(logPath)+".names")
}

func readNameKey(logPath string) (NameKey, error) {
	key, err := os.ReadFile(nameKeyPath(logPath))
	if failed, ok := errors.AsType[*fs.PathError](err); ok && failed.Op == "read" {
		return nil, errDamagedNameKey
	} else if err != nil {
		return nil, err
	}
	if len(key) != nameKeyBytes {
		return nil, errDamagedNameKey
	}
	return key, nil
}

// OpenNameKey returns the key that is stored beside an audit log, and creates it if it is missing. If that fails, or if the log is a
// pipe, the key lasts only for this run. Names are still hidden then, and a search reports that it cannot compare them.
func OpenNameKey(logPath string, logger *slog.Logger) NameKey {
	if !isSearchable(logPath) {
		return newNameKey()
	}
	key, err := readNameKey(logPath)
	if err == nil {
		return key
	}
	key = newNameKey()
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errDamagedNameKey) {
		err = privatefile.Replace(nameKeyPath(logPath), key, privatefile.Options{})
	}
	if err != nil {
		logger.Warn("a search will not find this run's failed logins by a name that no account has", "file", nameKeyPath(logPath), "err", err)
	}
	return key
}

// IsHiddenName reports whether a value of [Event.Tried] is the hash of a name.
func IsHiddenName(tried string) bool { return strings.HasPrefix(tried, hiddenType) }

func (k NameKey) hash(text string, size int) string {
	mac := hmac.New(sha256.New, k)
	mac.Write([]byte(text))
	return hex.EncodeToString(mac.Sum(nil)[:size])
}

// prefix returns what all names that k hides begin with, or "" if k is nil.
func (k NameKey) prefix() string {
	if k == nil {
		return ""
	}
	return hiddenType + k.hash("", 4) + ":"
}

func (k NameKey) hide(principal string) string { return k.prefix() + k.hash(principal, 12) }

// hiddenNames has the names that a search asks for, by their hashes. Both are the text of the field "tried" up to its last quote.
type hiddenNames map[string]string

// addHashes lets each text of a request also select the lines in which it is the hidden name. A nil key changes nothing.
func (k NameKey) addHashes(req *adminapi.AuditScan) hiddenNames {
	if k == nil {
		return nil
	}
	names := hiddenNames{}
	req.Texts = slices.Clone(req.Texts) // the caller uses its lists again for the next page
	for i, choices := range req.Texts {
		for _, text := range choices {
			var name string
			// The texts are escaped as in a line. One that is no JSON string, such as a field with its quotes, is no name.
			if json.Unmarshal([]byte(`"`+string(text)+`"`), &name) == nil {
				hidden := triedField + k.hide(auth.User(name).String())
				names[hidden] = triedField + auth.User(string(text)).String()
				req.Texts[i] = append(slices.Clip(req.Texts[i]), []byte(hidden))
			}
		}
	}
	return names
}

// reveal replaces the hashes by their names. That tells the caller no name but those that it has sent.
func (names hiddenNames) reveal(lines []byte) []byte {
	for hidden, name := range names {
		if bytes.Contains(lines, []byte(hidden)) {
			lines = bytes.ReplaceAll(lines, []byte(hidden), []byte(name))
		}
	}
	return lines
}
