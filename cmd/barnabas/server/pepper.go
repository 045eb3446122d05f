package server

import (
	"crypto/rand"
	"crypto/sha512"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/log"
)

// pepperName is the file beside the metadata store with the secret from which the salts of SCRAM
// users that do not exist are made. Only its owner can read it. The secret must not change at a
// restart: the salts of existing users stay the same, so changed salts would show a client which
// users do not exist.
const pepperName = "scram-salts"

// pepper returns the secret in the file of dir, and creates the file if it is missing. It replaces
// a file of another size, which can only come from a manual change or a failing disk. A new file is synced
// if durable is true.
func pepper(dir string, durable bool) (auth.Secret, error) {
	path := filepath.Join(dir, pepperName)
	info, err := os.Lstat(path)
	if err == nil && info.Mode().IsRegular() && info.Size() == sha512.Size {
		b, err := os.ReadFile(path)
		return auth.NewSecret(string(b)), err
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return auth.Secret{}, err
	}
	b := make([]byte, sha512.Size)
	rand.Read(b)
	half := path + ".tmp"
	os.Remove(half) // of a start that was killed; if it cannot be removed, the next line says so
	f, err := os.OpenFile(half, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return auth.Secret{}, err
	}
	_, err = f.Write(b)
	if durable {
		err = errors.Join(err, f.Sync())
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(half, path)
	}
	if err == nil && durable {
		err = log.OS{}.SyncDir(dir)
	}
	if err != nil {
		return auth.Secret{}, fmt.Errorf("make %s: %w", path, err)
	}
	return auth.NewSecret(string(b)), nil
}
