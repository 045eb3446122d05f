package auth

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/base/textfile"
)

// ReadFile reads a file whose path comes from a setting, such as a key store, a keytab or the keys of a token issuer. A client that may
// change settings could point the path at a pipe, a device or a huge file. So ReadFile reads only regular files of at most maxBytes, and
// does not block on other files. If the file grows after it was opened, the new bytes are not read.
//
// A text file with a byte order mark is returned as UTF-8. Keytabs, key stores and DER never begin with such a mark.
func ReadFile(path string, maxBytes int64) ([]byte, error) {
	// Check the file before opening it, because opening some devices has side effects. Check it again afterwards, because
	// the path may point to another file by then.
	info, err := os.Stat(path)
	if err == nil {
		err = checkFileTypeAndSize(path, info, maxBytes)
	}
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // read only
	if info, err = f.Stat(); err == nil {
		err = checkFileTypeAndSize(path, info, maxBytes)
	}
	if err != nil {
		return nil, err
	}
	data := make([]byte, info.Size())
	n, err := io.ReadFull(f, data)
	hasShrunk := errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF)
	if err != nil && !hasShrunk {
		return nil, err
	}
	return textfile.Decode(data[:n], textfile.AsIs)
}

func checkFileTypeAndSize(path string, info os.FileInfo, maxBytes int64) error {
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file", path)
	}
	if info.Size() > maxBytes {
		return fmt.Errorf("%s has %d bytes, more than %d", path, info.Size(), maxBytes)
	}
	return nil
}
