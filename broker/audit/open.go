package audit

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"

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
func Open(ctx context.Context, c config.Audit, node int32, store metadata.Store, logger *slog.Logger) (Sink, error) {
	ring, err := checkAndReadKeys(c)
	if err != nil {
		return nil, err
	}
	f := &File{path: c.LogFile}
	if ring != nil {
		chain, err := openChainedFile(ctx, f, newChainKeys(ring, node), c.MaxBytes, storedHead{store, metadata.AuditHeadKey(node)}, logger)
		if err != nil {
			return nil, err
		}
		chain.start()
		return chain, nil
	}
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
