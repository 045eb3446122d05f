package security

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// StoredSettingsError says that a listener has dynamic settings, and that its effective settings do not load. No edit of the broker's
// file may repair that, so the broker runs without the listener if it can.
type StoredSettingsError struct {
	Listener string
	Keys     []string // the dynamic settings
	AtFault  []string // those without which the listener would load; empty if no deletion helps
	MayGo    bool     // there are some, and none of them decides who can log in; see [metadata.ProtectsListener]
	Err      error    // it may quote a file with secrets
}

// Error implements error.
func (e *StoredSettingsError) Error() string {
	return fmt.Sprintf("%v (the dynamic settings %s take precedence over the file)", e.Err, strings.Join(e.Keys, ", "))
}

// Listen reads the security settings of a listener. It fails if the listener's protocol needs something that is missing or
// invalid. The error can be a [StoredSettingsError]. All listeners are made before Start.
func (m *Manager) Listen(ctx context.Context, cfg config.Listener) (*Listener, error) {
	c := m.config.Load()
	err := c.CheckDynamicTLSSecrets(cfg)
	if err == nil {
		var l *Listener
		if l, err = m.newListener(ctx, cfg); err == nil {
			return l, nil
		}
	}
	// If only a KDC or an issuer is down, the start fails, so that the next one tries again.
	keys := c.DynamicSecurityKeys(cfg)
	if len(keys) == 0 || CheckListener(ctx, c, cfg, true).loads() {
		return nil, err
	}
	closed := &StoredSettingsError{Listener: cfg.Name, Keys: keys, AtFault: keysAtFault(ctx, c, cfg), Err: err}
	closed.MayGo = len(closed.AtFault) > 0 && !slices.ContainsFunc(closed.AtFault, func(key string) bool {
		value, _ := c.Value(key)
		return metadata.ProtectsListener(key, value)
	})
	m.logger.Error("a listener stays closed, because its settings do not load", "listener", cfg.Name, "err", closed)
	m.closed = append(m.closed, closed)
	return nil, closed
}

// keysAtFault returns the dynamic settings that keep a listener closed. An error does not say which setting causes it, so the function
// tries which deletions would let the listener load.
func keysAtFault(ctx context.Context, c *config.Config, l config.Listener) []string {
	loadsWithout := func(keys []string) bool { return CheckListener(ctx, c.WithoutDynamic(keys), l, true).loads() }

	// A file and its password work only together, so whole parts are deleted first. The bits of choice select them, and a choice comes
	// after all its subsets.
	var deleted []string
	for choice := 1; choice < 1<<partCount && deleted == nil; choice++ {
		keys := slices.DeleteFunc(c.DynamicSecurityKeys(l), func(key string) bool { return choice&(1<<partOf(key)) == 0 })
		if len(keys) > 0 && loadsWithout(keys) {
			deleted = keys
		}
	}
	// Each of these settings with which the listener still loads is not at fault.
	for _, key := range slices.Clone(deleted) {
		fewer := slices.DeleteFunc(slices.Clone(deleted), func(other string) bool { return other == key })
		if loadsWithout(fewer) {
			deleted = fewer
		}
	}
	return deleted
}

// The parts of a listener's settings.
const (
	keyStorePart = iota
	trustStorePart
	otherTLSPart
	saslPart
	partCount
)

func partOf(key string) int {
	switch name := config.LookupBroker(key).Name; {
	case strings.HasPrefix(name, "ssl.key"):
		return keyStorePart
	case strings.HasPrefix(name, "ssl.truststore."):
		return trustStorePart
	case strings.HasPrefix(name, "ssl."):
		return otherTLSPart
	}
	return saslPart
}

// ClosedListeners returns each [StoredSettingsError] of Listen.
func (m *Manager) ClosedListeners() []*StoredSettingsError { return m.closed }

func (c ListenerCheck) loads() bool {
	hasFailed := func(m MechanismCheck) bool { return m.Err != nil }
	return c.TLSErr == nil && c.SASLErr == nil && !slices.ContainsFunc(c.Mechanisms, hasFailed)
}
