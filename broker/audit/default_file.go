package audit

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// DefaultName is the name of the default file. It is no directory, because Apache Kafka does not start if a data directory has
// one that is not a partition.
const DefaultName = "barnabas-audit.jsonl"

const (
	maxQueuedBytes   = 32 << 20 // further lines are lost; one request can cause several megabytes
	reopenPause      = 10 * time.Second
	mostDefaultBytes = 1 << 30
)

var errQueueFull = errors.New("the disk of the audit log does not keep up")

// DefaultFile is the sink of a node whose operator has named no file. The operator has not asked for it, so it must not delay a start,
// a request or a stop, whatever the disk does. One goroutine therefore opens and writes the file, and all others only queue lines.
type DefaultFile struct {
	Path    string
	NameKey NameKey // for each Log that writes to the file

	cancel  context.CancelFunc
	wake    chan struct{} // capacity 1
	stopped chan struct{}

	mu          sync.Mutex
	queue       []queuedLine
	queuedBytes int // includes the lines that are being written
	closed      bool
}

// queuedLine is a line or, if text is nil, the mark of a call of Flush.
type queuedLine struct {
	text []byte
	done func(error)
}

// OpenDefault returns the default file without opening it. dirs are the data directories that are online. The file stays in the one that has it
// already, so that another order of log.dirs does not hide the history. The store must stay open until the file is closed.
func OpenDefault(dirs []string, c config.Audit, node int32, store metadata.Store, logger *slog.Logger) *DefaultFile {
	c.LogFile = newestFile(dirs, DefaultName)
	f := startDefaultFile(c.LogFile, func(ctx context.Context) (Sink, error) {
		if c.IsBoundByDisk {
			total, _, _ := platform.DiskSpace(filepath.Dir(c.LogFile))
			c.MaxBytes = defaultMaxBytes(total)
		}
		sink, err := Open(ctx, c, node, dirs, store, logger)
		if err != nil && ctx.Err() == nil {
			logger.Error("cannot open the audit log", "file", c.LogFile, "err", err)
		}
		return sink, err
	})
	f.NameKey = OpenNameKey(c.LogFile, logger)
	return f
}

// newestFile returns the path of the newest file with a name in one of the directories. If none has it, the path is in the first.
func newestFile(dirs []string, name string) string {
	found := filepath.Join(dirs[0], name)
	var newest time.Time
	for _, dir := range dirs {
		path := filepath.Join(dir, name)
		if info, err := os.Stat(path); err == nil && info.ModTime().After(newest) {
			found, newest = path, info.ModTime()
		}
	}
	return found
}

// defaultMaxBytes returns the bound for a disk of the given size, which is 0 if it is unknown.
func defaultMaxBytes(diskBytes int64) int64 {
	if diskBytes <= 0 {
		return mostDefaultBytes
	}
	return min(max(diskBytes/100, 1<<20), mostDefaultBytes)
}

func startDefaultFile(path string, open func(context.Context) (Sink, error)) *DefaultFile {
	ctx, cancel := context.WithCancel(context.Background())
	f := &DefaultFile{Path: path, cancel: cancel, wake: make(chan struct{}, 1), stopped: make(chan struct{})}
	go func() {
		defer close(f.stopped)
		f.run(ctx, open)
	}()
	return f
}

func (f *DefaultFile) run(ctx context.Context, open func(context.Context) (Sink, error)) {
	sink, err := open(ctx)
	opened := time.Now()
	for isLast := false; !isLast; {
		<-f.wake
		if sink == nil && time.Since(opened) >= reopenPause {
			sink, err = open(ctx)
			opened = time.Now()
		}
		f.mu.Lock()
		lines, size := f.queue, 0
		f.queue, isLast = nil, f.closed
		f.mu.Unlock()
		for _, line := range lines {
			size += len(line.text)
			switch {
			case line.text == nil:
				line.done(nil)
			case sink == nil:
				line.done(err)
			default:
				sink.Write(line.text, line.done)
			}
		}
		f.mu.Lock()
		f.queuedBytes -= size
		f.mu.Unlock()
	}
	if sink != nil {
		_ = sink.Close() // each line has had its result
	}
}

// Write implements Sink.
func (f *DefaultFile) Write(line []byte, done func(error)) {
	var err error
	f.mu.Lock()
	switch {
	case f.closed:
		err = os.ErrClosed
	case f.queuedBytes+len(line) > maxQueuedBytes:
		err = errQueueFull
	default:
		f.queue = append(f.queue, queuedLine{bytes.Clone(line), done})
		f.queuedBytes += len(line)
	}
	f.mu.Unlock()
	if err != nil {
		done(err)
		return
	}
	f.notify()
}

func (f *DefaultFile) notify() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// Flush waits until the lines that are queued now have had their result.
func (f *DefaultFile) Flush(ctx context.Context) error {
	result := make(chan error, 1)
	f.Write(nil, func(err error) { result <- err })
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return errQueueFull
	}
}

// Close waits a short time for the queued lines and for the head of a chain. It may be called more than once.
func (f *DefaultFile) Close() error {
	f.mu.Lock()
	wasClosed := f.closed
	f.closed = true
	f.mu.Unlock()
	if wasClosed {
		return nil
	}
	f.notify()
	defer f.cancel() // not earlier, because a chain that is just being opened would lose the queued lines
	select {
	case <-f.stopped:
		return nil
	case <-time.After(stopTimeout + time.Second):
		return errQueueFull
	}
}
