package node

import (
	"crypto/rand"
	"crypto/sha512"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/privatefile"
)

// pepperName is the name of a file next to the metadata store. For a SCRAM user that does not exist, the broker sends a fake
// salt, so that clients cannot find out which users exist. The file holds the secret from which those salts are derived, and
// only its owner can read it. The secret must survive restarts: real salts do not change, so a changed salt would show a
// client that a user does not exist.
const pepperName = "scram-salts"

// loadOrCreatePepper returns the secret from the file in dir, and creates the file if it is missing. A file that has the wrong size or
// cannot be read is replaced; only a manual change or a failing disk can cause that. A new file is synced if durable is true.
func loadOrCreatePepper(fsys env.FS, dir string, durable bool) (auth.Secret, error) {
	path := filepath.Join(dir, pepperName)
	info, err := fsys.Lstat(path)
	if err == nil && info.Mode().IsRegular() && info.Size() == sha512.Size {
		b, err := env.ReadFile(fsys, path)
		if failed, ok := errors.AsType[*fs.PathError](err); !ok || failed.Op != "read" {
			return auth.NewSecret(string(b)), err
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return auth.Secret{}, err
	}
	b := make([]byte, sha512.Size)
	rand.Read(b)
	if err := privatefile.ReplaceOn(fsys, path, b, privatefile.Options{NoSync: !durable}); err != nil {
		return auth.Secret{}, fmt.Errorf("make %s: %w", path, err)
	}
	return auth.NewSecret(string(b)), nil
}

// pepperDir returns the directory for the secret of a broker with an embedded store. That is the store's directory, unless
// the broker made its secret in the first data directory before the metadata moved to the store.
func pepperDir(fsys env.FS, storeDir, firstDataDir string) string {
	_, inStore := fsys.Lstat(filepath.Join(storeDir, pepperName))
	if _, err := fsys.Lstat(filepath.Join(firstDataDir, pepperName)); err == nil && inStore != nil {
		return firstDataDir
	}
	return storeDir
}
