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

const (
	// pageScanBytes is how much of the files one call of Scan reads, so that a search shows progress and can be interrupted.
	pageScanBytes = 64 << 20
	// blockBytes is the size of one read. A [prefilter] passes over a block several times, so it should stay in the processor's cache.
	blockBytes = 128 << 10
	// sampleBytes is the length of the sample for [newPrefilter].
	sampleBytes = 32 << 10
)

// timeSlack is how far the time of an entry may differ from the time at which it was written.
const timeSlack = 5 * time.Minute

// ErrRotatedAway means that the file in which a search had paused has been deleted.
var ErrRotatedAway = errors.New("the node has deleted its oldest audit files during the search")

var errCRAlone = errors.New("its lines end with CR alone; save it with LF")

// Scan returns the next page of the lines that a request selects, from the audit file at path and its rotated files. It parses no JSON
// and keeps no state. A node may write and rotate the files at the same time.
//
// A text of the request also selects the failed logins in which it is the hidden name, and the page has that name in place of its hash.
func Scan(ctx context.Context, path string, req adminapi.AuditScan) (page adminapi.AuditPage, err error) {
	files, closeFiles, err := openLog(path)
	defer closeFiles()
	if err != nil {
		return page, err
	}
	if req.IsEstimate {
		for _, f := range files {
			if !f.isOutside(&req) {
				page.ScannedBytes += f.info.Size()
			}
		}
		return page, nil
	}
	at, offset := 0, int64(0)
	if req.From == nil {
		page.Oldest, page.Holes = oldestLine(files), holesBetween(files)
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
	key, _ := readNameKey(path) // without it, the caller learns from the page that hidden names were not compared
	names := key.addHashes(&req)
	isAtEnd, err := files[at].scan(ctx, offset, &req, &page)
	page.Lines, page.HiddenPrefix = names.reveal(page.Lines), key.prefix()
	offset += page.ScannedBytes
	if isAtEnd {
		at, offset = at+1, 0
	}
	if at < len(files) {
		page.Next = &adminapi.AuditCursor{Suffix: files[at].suffix, FirstLine: digestOf(files[at].firstLine()), Offset: offset}
	}
	return page, err
}

// logFile is one file of an audit log.
type logFile struct {
	path, suffix string // the suffix of the active file is empty
	info         fs.FileInfo
	active       *os.File // nil for a rotated file
}

// openLog returns the files of the log at path; see listLog. The caller must call closeFiles, also after an error.
func openLog(path string) (files []logFile, closeFiles func(), err error) {
	// The active file is opened before the others are listed. In the opposite order, a rotation in between would hide a file.
	active, err := os.Open(path)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		files, err = listLog(path, active)
	}
	return files, func() { _ = active.Close() }, err // it is only read; Close of a nil file does nothing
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

// read calls use with the open file.
func (f logFile) read(use func(*os.File) error) error {
	if f.active != nil {
		return use(f.active)
	}
	file, err := os.Open(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return ErrRotatedAway
	} else if err != nil {
		return err
	}
	defer file.Close() //nolint:errcheck // read only
	return use(file)
}

// visit calls more for the lines from an offset on, until it returns false.
func (f logFile) visit(offset int64, more func(fileLine) bool) error {
	return f.read(func(file *os.File) error { return visitFrom(file, offset, more) })
}

func visitFrom(file *os.File, offset int64, more func(fileLine) bool) error {
	for line, err := range linesOf(file, offset) {
		if err != nil || !more(line) {
			return err
		}
	}
	return nil
}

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

// scan adds the lines from an offset on to an empty page, until that is full.
func (f logFile) scan(ctx context.Context, offset int64, req *adminapi.AuditScan, page *adminapi.AuditPage) (isAtEnd bool, err error) {
	selects, hasDamage := NewSelector(req), false
	add := func(line []byte) {
		hasDamage = hasDamage || isDamaged(line)
		if selects(line) {
			page.Lines = append(append(page.Lines, line...), '\n')
		}
	}
	err = f.read(func(file *os.File) error {
		var filter prefilter
		buffer := make([]byte, blockBytes)
		for !isAtEnd && len(page.Lines) < adminapi.PageBytes && page.ScannedBytes < pageScanBytes {
			n, err := salvaged{file}.ReadAt(buffer, offset+page.ScannedBytes)
			if err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			if page.ScannedBytes == 0 {
				filter = newPrefilter(req, buffer[:min(n, sampleBytes)])
			}
			block := buffer[:bytes.LastIndexByte(buffer[:n], '\n')+1]
			for line := range filter.candidates(block) {
				add(line)
			}
			page.ScannedBytes += int64(len(block))
			if len(block) > 0 {
				continue
			}
			// The file ends here, or the next line is longer than the buffer, or it has no line end.
			if bytes.Contains(buffer[:n], []byte("}\r{")) {
				return errCRAlone
			}
			isAtEnd = true
			err = visitFrom(file, offset+page.ScannedBytes, func(l fileLine) bool {
				// A line without its end is being written, or was cut off. But the last line of a copy may just lack the line end.
				if !l.isTorn || bytes.HasSuffix(l.text, []byte("}")) {
					add(l.text)
				}
				page.ScannedBytes, isAtEnd = page.ScannedBytes+l.end, l.isTorn
				return false
			})
			if err != nil {
				return err
			}
		}
		if !hasDamage {
			return nil
		}
		holes, err := f.damagedHoles(file, offset, offset+page.ScannedBytes)
		page.Holes = append(page.Holes, holes...)
		return err
	})
	return isAtEnd, errors.Join(err, ctx.Err())
}

// isSearchable reports whether a node can read its audit file at path. It cannot if that is a pipe or a terminal, such as /dev/stdout.
func isSearchable(path string) bool {
	info, err := os.Stat(path)
	return path != "" && (err != nil || info.Mode().IsRegular())
}
