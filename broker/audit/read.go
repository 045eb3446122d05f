package audit

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"math"
	"os"
)

// fileLine is one line of a file.
type fileLine struct {
	file   string
	number int64  // from 1
	text   []byte // without the line end; valid until the next line is read
	isTorn bool   // it has no line end
	end    int64  // how many bytes have been read up to the end of the line
}

// readMaxBytes is the length at which a reader cuts a line. No entry is so long.
const readMaxBytes = 2 * entryMaxBytes

// linesOf returns the lines of an open file from an offset on. An error is the last element.
func linesOf(f *os.File, offset int64) iter.Seq2[fileLine, error] {
	return func(yield func(fileLine, error) bool) {
		var content io.Reader = f // a pipe has no offsets
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			content = io.NewSectionReader(salvaged{f}, offset, math.MaxInt64-offset)
		}
		r := bufio.NewReaderSize(content, 64<<10)
		l := fileLine{file: f.Name()}
		for {
			part, err := r.ReadSlice('\n')
			l.end += int64(len(part))
			part = bytes.TrimSuffix(part, []byte("\n"))
			l.text = append(l.text, part[:min(len(part), readMaxBytes-len(l.text))]...)
			if errors.Is(err, bufio.ErrBufferFull) {
				continue
			}
			if err != nil && err != io.EOF {
				yield(fileLine{}, err)
				return
			}
			l.number++
			l.isTorn = err == io.EOF
			if (l.isTorn && len(l.text) == 0) || !yield(l, nil) || l.isTorn {
				return
			}
			l.text = l.text[:0]
		}
	}
}

// visitFile calls visit for each line of an open file, until it returns an error.
func visitFile(ctx context.Context, f *os.File, visit func(fileLine) error) error {
	for l, err := range linesOf(f, 0) {
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		if err := visit(l); err != nil {
			return err
		}
	}
	return nil
}

// visitPath is visitFile for a file that may have been deleted.
func visitPath(ctx context.Context, path string, visit func(fileLine) error) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // read only
	return visitFile(ctx, f, visit)
}

// visitLog calls visit for the lines of the rotated files with the given infixes, and then for those of the active file. A
// node may write and rotate at the same time: the log ends with the file that was active at first.
func visitLog(ctx context.Context, path string, infixes []string, visit func(fileLine) error) error {
	var activeInfo fs.FileInfo
	active, err := os.Open(path)
	if err == nil {
		defer active.Close() //nolint:errcheck // read only
		activeInfo, err = active.Stat()
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, infix := range infixes {
		files, err := listRotated(path + infix)
		if err != nil {
			return err
		}
		for _, file := range files {
			if os.SameFile(file.info, activeInfo) {
				break
			}
			if err := visitPath(ctx, file.path, visit); err != nil {
				return err
			}
		}
	}
	if active == nil {
		return nil
	}
	return visitFile(ctx, active, visit)
}
