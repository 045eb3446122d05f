package audit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	noteInterval = 10 * time.Second // how often a changed head is noted
	stopTimeout  = 2 * time.Second  // how long a stop waits for the last saveHead; the controllers may have stopped first
)

// chainedFile is a File whose entries form a chain, and whose head is noted in a headStore.
//
// An attacker can change the files, also while the node is stopped. So the head never depends on what the files lack:
//
//   - Head.Last moves only along entries that continue the noted head, and is noted after they have been synced.
//   - Head.First moves only as far as the bound on the size asks, and is noted before a file is deleted.
type chainedFile struct {
	*File
	maxBytes int64
	heads    headStore
	logger   *slog.Logger
	// lacksHead is true if the files did not have the entry of the noted head when they were opened.
	lacksHead bool

	rotated chan struct{} // capacity 1; wakes the goroutine that saves the head
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func openChainedFile(ctx context.Context, f *File, k *chainKeys, maxBytes int64, heads headStore, logger *slog.Logger) (*chainedFile, error) {
	c := &chainedFile{File: f, maxBytes: maxBytes, heads: heads, logger: logger, rotated: make(chan struct{}, 1), cancel: func() {}}
	f.keys, f.head, f.infix, f.rotateBytes = k, emptyHead, chainInfix, fileBytesFor(maxBytes)
	f.onRotated = func() {
		select {
		case c.rotated <- struct{}{}:
		default:
		}
	}
	noted, err := heads.load(ctx)
	if err == nil && noted != "" {
		f.head, err = ParseHead(noted)
	}
	if err != nil {
		return nil, fmt.Errorf("read the head of the chain from the metadata: %w", err)
	}
	if err := c.resume(ctx, noted != ""); err != nil {
		return nil, err
	}
	if info, err := os.Stat(f.path); noted == "" && f.head.Last == 0 && err == nil && info.Size() > 0 {
		if err := renameToRotated(f.path, plainInfix); err != nil { // it was written before the node had a key
			return nil, err
		}
	}
	return c, f.open()
}

// resume moves the head along the entries that were written after the last saveHead. If the files end before the head, the
// next entry follows the head nevertheless, and the gap stays visible. If the metadata has no head, as that of a new cluster,
// the chain continues from the oldest entry in the files.
func (c *chainedFile) resume(ctx context.Context, isNoted bool) error {
	files, err := listRotated(c.path + chainInfix)
	if err != nil {
		return err
	}
	files = append(files, rotatedFile{path: c.path})
	noted := c.head
	for i, file := range slices.Backward(files) {
		if first, ok := c.firstLink(file.path); ok && first.Seq <= noted.Last {
			files = files[i:]
			break
		}
	}
	hasNoted, next := noted.Last == 0, entryPrefix(noted.Last+1)
	notedSuffix := []byte(macField + noted.MAC + `"}`)
	visit := func(line fileLine) error {
		if line.isTorn {
			c.logger.Warn("the last line of an audit file is incomplete, and is not part of the chain", "file", line.file, "bytes", len(line.text))
			return nil
		}
		hasNoted = hasNoted || bytes.HasSuffix(line.text, notedSuffix)
		takesAny := !isNoted && c.head.Last == 0
		if !takesAny && !bytes.HasPrefix(line.text, next) {
			return nil
		}
		if l, err := c.keys.check(line.text); err == nil && (takesAny || l.Prev == c.head.MAC) {
			c.head.Last, c.head.Size, c.head.MAC = l.Seq, l.Pos+int64(len(line.text))+1, l.MAC
			next = entryPrefix(l.Seq + 1)
		}
		return nil
	}
	for _, file := range files {
		if err := visitPath(ctx, file.path, visit); err != nil {
			return err
		}
	}
	c.lacksHead = !hasNoted
	if c.lacksHead {
		c.logger.Error("the audit log lacks an entry that this node has written; run barnabas audit verify", "file", c.path, "entry", noted.Last)
	}
	return nil
}

// firstLink returns the link of a file's first line, if this node has written that line.
func (c *chainedFile) firstLink(path string) (link, bool) {
	f, err := os.Open(path)
	if err != nil {
		return link{}, false
	}
	defer f.Close() //nolint:errcheck // read only
	for line, err := range linesOf(f, 0) {
		if err != nil {
			break
		}
		l, err := c.keys.check(line.text)
		return l, err == nil
	}
	return link{}, false
}

// start saves the head now, after each rotation and at intervals, until Close.
func (c *chainedFile) start() {
	ctx, cancel := context.WithCancel(context.Background())
	c.cancel = cancel
	c.running.Go(func() {
		ticker := time.NewTicker(noteInterval)
		defer ticker.Stop()
		for ctx.Err() == nil {
			c.saveHeadOrLog(ctx, noteInterval)
			select {
			case <-ctx.Done():
			case <-ticker.C:
			case <-c.rotated:
			}
		}
	})
}

func (c *chainedFile) saveHeadOrLog(ctx context.Context, timeout time.Duration) {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := c.saveHead(limited); err != nil && ctx.Err() == nil {
		c.logger.Warn("cannot save the head of the audit log in the metadata, or delete its old files", "err", err)
	}
}

// saveHead syncs the file, saves the head, and deletes the files that exceed the bound. One goroutine at a time calls it.
func (c *chainedFile) saveHead(ctx context.Context) error {
	head, err := c.sync()
	if err != nil {
		return err
	}
	expired, first, listErr := c.expiredFiles(head)
	head.First = max(head.First, first)
	c.mu.Lock()
	c.head.First = head.First
	c.mu.Unlock()
	if err := c.heads.save(ctx, head.String()); err != nil {
		return err
	}
	return errors.Join(listErr, removeFiles(expired))
}

// expiredFiles returns the files that exceed the bound, and the first entry after them. It measures by the positions in the
// entries. If it used the sizes of the files, an attacker could enlarge one to make the node delete the others.
func (c *chainedFile) expiredFiles(head Head) (expired []rotatedFile, first int64, err error) {
	if c.maxBytes <= 0 {
		return nil, 0, nil
	}
	keptBytes := c.maxBytes - 2*c.rotateBytes // at least; the oldest file and the growth until the next rotation come on top
	files, err := listRotated(c.path + chainInfix)
	for i := 1; i < len(files); i++ {
		l, ok := c.firstLink(files[i].path)
		if !ok {
			continue
		}
		if head.Size-l.Pos < keptBytes {
			break
		}
		expired, first = files[:i], l.Seq
	}
	return expired, first, err
}

// Close closes the file and saves the head.
func (c *chainedFile) Close() error {
	c.cancel()
	c.running.Wait()
	if err := c.File.Close(); err != nil {
		return err
	}
	c.saveHeadOrLog(context.Background(), stopTimeout)
	return nil
}
