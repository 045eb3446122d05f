package audit

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// A rotated file has the name of the active file, an infix and a number that grows. Files that were written without a key
// have an infix of their own, so that every line in the files of a chain must be an entry of it.
const (
	chainInfix   = "."
	plainInfix   = ".plain."
	numberDigits = 10
)

// fileBytesFor returns the size at which the active file is rotated. maxBytes is barnabas.audit.log.max.bytes.
func fileBytesFor(maxBytes int64) int64 {
	const most = 64 << 20
	if maxBytes <= 0 {
		return most
	}
	return min(maxBytes/8, most)
}

type rotatedFile struct {
	path   string
	number uint64
	info   fs.FileInfo
}

// listRotated returns the files whose path is prefix and a number, oldest first.
func listRotated(prefix string) (files []rotatedFile, err error) {
	entries, err := os.ReadDir(filepath.Dir(prefix))
	for _, e := range entries {
		digits, ok := strings.CutPrefix(e.Name(), filepath.Base(prefix))
		number, err := strconv.ParseUint(digits, 10, 64)
		if !ok || err != nil || len(digits) != numberDigits {
			continue
		}
		if info, err := os.Stat(prefix + digits); err == nil && info.Mode().IsRegular() {
			files = append(files, rotatedFile{path: prefix + digits, number: number, info: info})
		}
	}
	return files, err
}

// ActiveFileOf returns the path of the active file that a rotated file belongs to, or "" if path is not that of a rotated file.
func ActiveFileOf(path string) string {
	rest := strings.TrimRight(path, "0123456789")
	for _, infix := range []string{plainInfix, chainInfix} {
		if active, ok := strings.CutSuffix(rest, infix); ok && len(path)-len(rest) == numberDigits {
			return active
		}
	}
	return ""
}

// renameToRotated gives the active file the next number.
func renameToRotated(path, infix string) error {
	files, err := listRotated(path + infix)
	if err != nil {
		return err
	}
	next := uint64(1)
	if len(files) > 0 {
		next += files[len(files)-1].number
	}
	err = os.Rename(path, fmt.Sprintf("%s%s%0*d", path, infix, numberDigits, next))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // it has been moved away
	}
	return err
}

// removeOldPlainFiles deletes the oldest files of a log without a key, so that a full active file fits into maxBytes.
func removeOldPlainFiles(path string, maxBytes int64) error {
	files, err := listRotated(path + plainInfix)
	size := fileBytesFor(maxBytes)
	for i, file := range slices.Backward(files) {
		size += file.info.Size()
		if size > maxBytes {
			return removeFiles(files[:i+1])
		}
	}
	return err
}

// removeFiles stops at the first error, so that it leaves no gap.
func removeFiles(files []rotatedFile) error {
	for _, file := range files {
		if err := os.Remove(file.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
