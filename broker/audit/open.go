package audit

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// CheckConfig returns the reason why a node cannot start with these settings, or nil. It writes nothing.
func CheckConfig(c config.Audit) error {
	_, err := checkAndReadKeys(c)
	return err
}

func checkAndReadKeys(c config.Audit) (keys.Ring, error) {
	if c.KeyFile == "" && c.MaxBytes <= 0 {
		return nil, nil
	}
	if info, err := os.Lstat(c.LogFile); (c.LogFile == "" && !c.HasDefaultFile) || (err == nil && !info.Mode().IsRegular()) {
		return nil, errors.New("barnabas.audit.key.file and barnabas.audit.log.max.bytes need a regular file in barnabas.audit.log.file")
	}
	if c.KeyFile == "" {
		return nil, nil
	}
	ring, err := keys.ReadFile(c.KeyFile)
	if err != nil {
		return nil, fmt.Errorf("barnabas.audit.key.file: %w", err)
	}
	return ring, nil
}

// Open opens the sink for barnabas.audit.log.file. With a key it waits until the controller responds or ctx ends, and the
// store must stay open until the sink is closed. Without a key it returns a sink even if the file cannot be opened, and each
// line tries again.
//
// If the files lack entries that the node has written, Open records that. dirs are the data directories that are online, of which
// one has the end mark. There may be none.
func Open(ctx context.Context, c config.Audit, node int32, dirs []string, store metadata.Store, logger *slog.Logger) (Sink, error) {
	ring, err := checkAndReadKeys(c)
	if err != nil {
		return nil, err
	}
	end := inspectEnd(c.LogFile, dirs)
	var sink Sink
	if ring == nil {
		sink, err = openPlainFile(c, node, logger)
	} else {
		chain, err := openChainedFile(ctx, &File{path: c.LogFile}, newChainKeys(ring, node), c.MaxBytes, storedHead{store, metadata.AuditHeadKey(node)}, logger)
		if err != nil {
			return nil, err
		}
		if chain.lacksHead && end.hasEntries { // the mark may have been restored together with the files
			end.lossReason = reasonLostEnd
		}
		chain.start()
		sink = chain
	}
	if end.lossReason != "" {
		logger.Warn("entries are missing at the end of the audit log", "file", c.LogFile, "reason", end.lossReason)
		loss := Event{Time: time.Now(), Node: node, Kind: Coverage, Outcome: Missing, Reason: end.lossReason}
		if !end.lastEntry.IsZero() {
			loss.Since = end.lastEntry.Add(-defaultEvery) // a lost count may have had events from before the last entry
		}
		line, _ := json.Marshal(&loss) // no field can fail
		sink = &afterLoss{Sink: sink, loss: line}
	}
	return withEndMark(sink, c.LogFile, dirs, logger), err
}

// afterLoss is a file that takes no line before it has the entry for a loss. The disk may still be full at the start. If that entry were
// dropped, the log would go on as if nothing was missing.
type afterLoss struct {
	Sink // calls done before Write returns

	mu   sync.Mutex
	loss []byte // nil once it is written
}

func (a *afterLoss) writeLoss() (err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.loss != nil {
		a.Sink.Write(a.loss, func(failed error) { err = failed })
	}
	if err == nil {
		a.loss = nil
	}
	return err
}

// Write implements Sink.
func (a *afterLoss) Write(line []byte, done func(error)) {
	if err := a.writeLoss(); err != nil {
		done(err)
		return
	}
	a.Sink.Write(line, done)
}

// Close implements Sink. A run whose start has failed may have written no line, and must not forget the loss.
func (a *afterLoss) Close() error {
	err := a.writeLoss()
	return errors.Join(err, a.Sink.Close())
}

func openPlainFile(c config.Audit, node int32, logger *slog.Logger) (*File, error) {
	f := &File{path: c.LogFile, node: node}
	if c.MaxBytes > 0 {
		f.rotateBytes, f.infix = fileBytesFor(c.MaxBytes), plainInfix
		f.onRotated = func() {
			if err := removeOldPlainFiles(c.LogFile, c.MaxBytes); err != nil {
				logger.Error("cannot delete old audit files", "err", err)
			}
		}
	}
	return f, f.open()
}
