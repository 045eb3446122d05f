package audit

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

// pageScanBytes is how much of the files one call of Scan reads, so that a search shows progress and can be interrupted.
const pageScanBytes = 64 << 20

// timeSlack is how far the time of an entry may differ from the time at which it was written.
const timeSlack = 5 * time.Minute

// ErrRotatedAway means that the file in which a search had paused has been deleted.
var ErrRotatedAway = errors.New("the node has deleted its oldest audit files during the search")

// Scan returns the next page of the lines that a request selects, from the audit file at path and its rotated files. It parses no JSON
// and keeps no state. A node may write and rotate the files at the same time.
func Scan(ctx context.Context, path string, req adminapi.AuditScan) (page adminapi.AuditPage, err error) {
	// The active file is opened before the others are listed. In the opposite order, a rotation in between would hide a file.
	active, err := os.Open(path)
	if err == nil {
		defer active.Close() //nolint:errcheck // read only
	} else if !errors.Is(err, fs.ErrNotExist) {
		return page, err
	}
	files, err := listLog(path, active)
	if err != nil {
		return page, err
	}
	at, offset := 0, int64(0)
	if req.From == nil {
		page.Oldest = oldestLine(files)
	} else {
		at, offset = findFile(files, req.From), req.From.Offset
	}
	if at < 0 {
		return page, ErrRotatedAway
	}
	for at < len(files) && offset == 0 && files[at].isOutside(&req) {
		at++
	}
	if at == len(files) {
		return page, nil
	}
	page.IsUnchained = strings.HasPrefix(files[at].suffix, plainInfix)
	offset, isAtEnd, err := files[at].scan(ctx, offset, &req, &page)
	if isAtEnd {
		at, offset = at+1, 0
	}
	if at < len(files) {
		page.Next = &adminapi.AuditCursor{Suffix: files[at].suffix, FirstLine: digestOf(files[at].firstLine()), Offset: offset}
		for _, f := range files[at:] {
			page.BytesLeft += f.info.Size()
		}
		page.BytesLeft -= offset
	}
	return page, err
}

// logFile is one file of an audit log.
type logFile struct {
	path, suffix string // the suffix of the active file is empty
	info         fs.FileInfo
	active       *os.File // nil for a rotated file
}

// listLog returns the files that are not empty, oldest first. The last is the one that was active when it was opened; active is nil if
// there was none.
func listLog(path string, active *os.File) (files []logFile, err error) {
	var activeInfo fs.FileInfo
	if active != nil {
		if activeInfo, err = active.Stat(); err != nil {
			return nil, err
		}
	}
	for _, infix := range []string{plainInfix, chainInfix} {
		rotated, err := listRotated(path + infix)
		if err != nil {
			return nil, err
		}
		for _, f := range rotated {
			if os.SameFile(f.info, activeInfo) {
				break
			}
			files = append(files, logFile{path: f.path, suffix: f.path[len(path):], info: f.info})
		}
	}
	if active != nil {
		files = append(files, logFile{path: path, info: activeInfo, active: active})
	}
	return slices.DeleteFunc(files, func(f logFile) bool { return f.info.Size() == 0 }), nil
}

// findFile returns the index of the cursor's file, or -1. The file that was active may have been rotated since, so the first line
// identifies it.
func findFile(files []logFile, cursor *adminapi.AuditCursor) int {
	for i, f := range slices.Backward(files) {
		if (cursor.Suffix == "" || cursor.Suffix == f.suffix) && digestOf(f.firstLine()) == cursor.FirstLine {
			return i
		}
	}
	return -1
}

func digestOf(line []byte) string {
	sum := sha256.Sum256(line)
	return hex.EncodeToString(sum[:16])
}

// visit calls more for the lines from an offset on, until it returns false.
func (f logFile) visit(offset int64, more func(fileLine) bool) (err error) {
	file := f.active
	if file == nil {
		if file, err = os.Open(f.path); errors.Is(err, fs.ErrNotExist) {
			return ErrRotatedAway
		} else if err != nil {
			return err
		}
		defer file.Close() //nolint:errcheck // read only
	}
	if _, err := file.Seek(offset, io.SeekStart); err != nil {
		return err
	}
	for line, err := range linesOf(file) {
		if err != nil || !more(line) {
			return err
		}
	}
	return nil
}

// headBytes is the length within which a line has its time, its node, its kind and its outcome.
const headBytes = 160

// firstLine returns the beginning of the first line, or nil if it cannot be read.
func (f logFile) firstLine() (first []byte) {
	_ = f.visit(0, func(l fileLine) bool {
		first = bytes.Clone(l.text[:min(len(l.text), 4<<10)])
		return false
	})
	return first
}

// oldestLine describes the first line of the files. It returns nil if there are none.
func oldestLine(files []logFile) *adminapi.AuditOldest {
	for _, f := range files {
		line := f.firstLine()
		if at, ok := timeOf(line); ok {
			has := func(o Outcome) bool { return isCoverage(line) && bytes.Contains(line, []byte(`"outcome":"`+o+`"`)) }
			return &adminapi.AuditOldest{Time: at, IsFounding: has(Founded), IsStart: has(Founded) || has(Started) || has(Upgraded) || has(Missing)}
		}
	}
	return nil
}

// isOutside reports whether a rotated file can have no line that the request selects.
func (f logFile) isOutside(req *adminapi.AuditScan) bool {
	switch {
	case f.active != nil:
		return false
	case f.info.ModTime().Add(timeSlack).Before(req.Since):
		return true
	case req.Until.IsZero() || req.WithLaterCoverage:
		return false
	}
	first, ok := timeOf(f.firstLine())
	return ok && first.After(req.Until.Add(timeSlack))
}

// scan adds lines to the page, and returns the offset after the last line that it has read.
func (f logFile) scan(ctx context.Context, offset int64, req *adminapi.AuditScan, page *adminapi.AuditPage) (next int64, isAtEnd bool, err error) {
	selects := NewSelector(req)
	next, isAtEnd = offset, true
	err = f.visit(offset, func(l fileLine) bool {
		// A line without its end is being written, or was cut off. But the last line of a copy may just lack the line end.
		if (!l.isTorn || bytes.HasSuffix(l.text, []byte("}"))) && selects(l.text) {
			page.Lines = append(append(page.Lines, l.text...), '\n')
		}
		next = offset + l.end
		isAtEnd = len(page.Lines) < adminapi.PageBytes && l.end < pageScanBytes
		return isAtEnd
	})
	return next, isAtEnd, errors.Join(err, ctx.Err())
}

// NewSelector returns a function that reports whether the request selects a line. A line without a time is selected, so that the
// search can report it.
func NewSelector(req *adminapi.AuditScan) func(line []byte) bool {
	return func(line []byte) bool {
		isNote := isCoverage(line)
		if !isNote && bytes.HasPrefix(line, []byte(`{"`)) {
			for _, choices := range req.Texts {
				if !slices.ContainsFunc(choices, func(text []byte) bool { return bytes.Contains(line, text) }) {
					return false
				}
			}
		}
		at, ok := timeOf(line)
		isEarlyEnough := req.Until.IsZero() || at.Before(req.Until) || (isNote && req.WithLaterCoverage)
		return !ok || (isEarlyEnough && !at.Before(req.Since))
	}
}

// isCoverage can rely on the text, because JSON escapes the quotes in a name that a client has chosen.
func isCoverage(line []byte) bool {
	return bytes.Contains(line[:min(len(line), headBytes)], []byte(`"kind":"`+Coverage+`"`))
}

func timeOf(line []byte) (at time.Time, ok bool) {
	_, rest, _ := bytes.Cut(line[:min(len(line), headBytes)], []byte(`"time":"`))
	text, _, _ := bytes.Cut(rest, []byte(`"`))
	err := at.UnmarshalText(text)
	return at, err == nil
}

// IsSearchable reports whether a node can read its audit file at path. It cannot if that is a pipe or a terminal, such as /dev/stdout.
func IsSearchable(path string) bool {
	info, err := os.Stat(path)
	return path != "" && (err != nil || info.Mode().IsRegular())
}
