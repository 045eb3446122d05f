package security

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/config"
)

// StoredSettingsError says that a listener has dynamic settings, and that its effective settings do not load. No edit of the broker's
// file may repair that, so the broker runs without the listener if it can.
type StoredSettingsError struct {
	Listener string
	Keys     []string // the dynamic settings
	Err      error    // it may quote a file with secrets
}

// Error implements error.
func (e *StoredSettingsError) Error() string {
	return fmt.Sprintf("%v (the dynamic settings %s take precedence over the file)", e.Err, strings.Join(e.Keys, ", "))
}

// Listen reads the security settings of a listener. It fails if the listener's protocol needs something that is missing or
// invalid. The error can be a [StoredSettingsError]. All listeners are made before Start.
func (m *Manager) Listen(ctx context.Context, cfg config.Listener) (*Listener, error) {
	l, err := m.newListener(ctx, cfg)
	if err == nil {
		return l, nil
	}
	// If only a KDC or an issuer is down, the start fails, so that the next one tries again.
	c := m.config.Load()
	keys := c.DynamicSecurityKeys(cfg)
	if len(keys) == 0 || CheckListener(ctx, c, cfg, true).loads() {
		return nil, err
	}
	closed := &StoredSettingsError{Listener: cfg.Name, Keys: keys, Err: err}
	m.logger.Error("a listener stays closed, because its settings do not load", "listener", cfg.Name, "err", closed)
	m.closed = append(m.closed, closed)
	return nil, closed
}

// ClosedListeners returns each [StoredSettingsError] of Listen.
func (m *Manager) ClosedListeners() []*StoredSettingsError { return m.closed }

func (c ListenerCheck) loads() bool {
	hasFailed := func(m MechanismCheck) bool { return m.Err != nil }
	return c.TLSErr == nil && c.SASLErr == nil && !slices.ContainsFunc(c.Mechanisms, hasFailed)
}
