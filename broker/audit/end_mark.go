package audit

import (
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/log"
)

// An end mark says where a node's audit log has ended. If the log is replaced by an older copy while the node is stopped, the next run
// continues that copy, and nothing in the files shows the loss. So the node keeps the mark in a data directory, under a name that a
// pattern for the audit files does not match, and compares it with the files at each start.
//
// The mark has the digest of the active file's first line, and that file's size. It is never synced: an old mark only notices less.
//
// The mark also says whether the run has finished its log. A run that is killed loses what it holds in memory, such as counts and the last
// uses of connections. And if the disk is full until the stop, the entry for the lost events is lost too.
const (
	endMarkName   = ".barnabas-audit-end"
	endMarkFormat = "%32s %20d %5t\n" // of a fixed length, so that it is overwritten in place, also on a full disk
	endMarkDelay  = time.Second       // how long the mark may lag behind the log

	// unauditedDigest stands for the digest after a run without an audit log.
	unauditedDigest = "unaudited"
)

// The reasons of entries with the outcome Missing.
const (
	reasonUnaudited  = "the node had no audit log"
	reasonUnfinished = "the node has stopped before it had written all entries"
	reasonLostEnd    = "its log has lost its end, for example to an older copy or a power failure"
	reasonLostMark   = "its note of where its log had ended is damaged"
)

// NoteUnauditedRun makes the next [Open] record that the node has run without an audit log. It is for dedicated controllers, which
// have no other notes about their runs. dirs are the data directories that are online.
func NoteUnauditedRun(dirs []string) error {
	if len(dirs) == 0 {
		return nil
	}
	path := newestFile(dirs, endMarkName)
	if _, err := os.Stat(path); err != nil {
		return nil // there is no earlier log, so the search will say when the log begins
	}
	return os.WriteFile(path, fmt.Appendf(nil, endMarkFormat, unauditedDigest, 0, true), 0o600)
}

// logEnd is what a start finds at the end of the audit files.
type logEnd struct {
	hasEntries bool
	lastEntry  time.Time // zero if it is not known
	lossReason string    // empty unless the mark shows that entries are missing
}

// inspectEnd compares the files of the log at path with the mark in dirs.
func inspectEnd(path string, dirs []string) (end logEnd) {
	if !isSearchable(path) {
		return end
	}
	files, closeFiles, err := openLog(path)
	defer closeFiles()
	if err != nil || len(files) == 0 {
		return end
	}
	end.hasEntries = true
	newest := files[len(files)-1]
	_, end.lastEntry = newest.lastEntry(newest.info.Size())
	if len(dirs) == 0 {
		return end
	}
	text, err := os.ReadFile(newestFile(dirs, endMarkName))
	if err != nil && !log.IsUnreadable(err) {
		return end // the node has written no mark yet
	}
	var mark adminapi.AuditCursor
	var isFinished bool
	if _, err := fmt.Sscan(string(text), &mark.FirstLine, &mark.Offset, &isFinished); err != nil {
		end.lossReason = reasonLostMark
	} else if mark.FirstLine == unauditedDigest {
		end.lossReason = reasonUnaudited
	} else if at := findFile(files, &mark); at < 0 || files[at].info.Size() < mark.Offset {
		end.lossReason = reasonLostEnd
	} else if !isFinished {
		end.lossReason = reasonUnfinished
	}
	return end
}

// markedFile is the sink of an audit file that keeps the end mark up to date. A timer writes the mark, because the log may be on
// another disk, and its writers must not wait for that of a data directory.
type markedFile struct {
	Sink
	path string
	mark *os.File

	hasFailed atomic.Bool // the last line could not be written, or the file could not be closed

	saving sync.Mutex // serializes saveMark

	mu       sync.Mutex
	timer    *time.Timer // nil while the mark has all lines
	isClosed bool
}

// withEndMark returns a sink that also writes the mark, if that is possible.
func withEndMark(sink Sink, path string, dirs []string, logger *slog.Logger) Sink {
	if len(dirs) == 0 || !isSearchable(path) {
		return sink
	}
	mark, err := os.OpenFile(newestFile(dirs, endMarkName), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		logger.Warn("cannot note where the audit log ends; a search would not notice an older copy in its place", "err", err)
		return sink
	}
	m := &markedFile{Sink: sink, path: path, mark: mark}
	m.saveMark() // the mark may still say that the log is finished
	return m
}

// Write implements Sink.
func (m *markedFile) Write(line []byte, done func(error)) {
	m.Sink.Write(line, func(err error) {
		m.hasFailed.Store(err != nil)
		done(err)
	})
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.timer == nil && !m.isClosed {
		m.timer = time.AfterFunc(endMarkDelay, m.saveMark)
	}
}

// saveMark leaves the old mark if it fails, or if the active file is empty. The old mark is still true.
func (m *markedFile) saveMark() {
	m.saving.Lock()
	defer m.saving.Unlock()
	m.mu.Lock()
	if m.timer != nil {
		m.timer.Stop()
		m.timer = nil
	}
	isFinished := m.isClosed && !m.hasFailed.Load()
	m.mu.Unlock()
	active, err := os.Open(m.path)
	if err != nil {
		return
	}
	defer active.Close() //nolint:errcheck // read only
	if info, err := active.Stat(); err == nil && info.Size() > 0 {
		if first := (logFile{active: active}).firstLine(); first != nil {
			text := fmt.Appendf(nil, endMarkFormat, digestOf(first), info.Size(), isFinished)
			// A write to a part of an unreadable page fails, also in later runs. So the old mark must go first then.
			if _, err := m.mark.WriteAt(text, 0); err != nil && hasUnreadableEnd(m.mark.Name()) {
				_ = m.mark.Truncate(0)
				_, _ = m.mark.WriteAt(text, 0)
			}
		}
	}
}

// Close implements Sink.
func (m *markedFile) Close() error {
	err := m.Sink.Close()
	if err != nil {
		m.hasFailed.Store(true)
	}
	m.mu.Lock()
	m.isClosed = true
	m.mu.Unlock()
	m.saveMark()
	_ = m.mark.Close() // see saveMark
	return err
}
