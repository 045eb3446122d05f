package security

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// ListenerCheck is the result of reading a listener's security settings in the same way as at startup.
type ListenerCheck struct {
	TLS    *tlsconf.Server // nil without TLS
	TLSErr error

	// AnonymousErr is the error, if any, in the settings that assign principals to clients that do not authenticate.
	AnonymousErr error

	// LookupErr is the error of a listener that is tied to a directory.
	LookupErr error

	Mechanisms []MechanismCheck // one entry for each mechanism in sasl.enabled.mechanisms
	SASLErr    error            // an error that affects all mechanisms
}

// MechanismCheck is one SASL mechanism of a listener.
type MechanismCheck struct {
	Name    string
	Err     error
	Skipped bool // the checks that contact other machines were skipped; the others passed
}

// CheckListener reads the stores, keytabs and users that a listener's settings name. Unless offline is set, it also logs in
// to the KDC and the directory, and fetches the issuer's keys. It does not open the listener's socket.
func CheckListener(ctx context.Context, c *config.Config, l config.Listener, offline bool) (check ListenerCheck) {
	manager := New(Options{Config: c, Logger: slog.New(slog.DiscardHandler)})
	defer manager.Close()
	_, check.AnonymousErr = readAnonymousPrincipals(c, l)
	if l.Protocol.TLS() {
		check.TLS, check.TLSErr = tlsconf.NewServer(tlsOptions(c, l))
		if check.TLSErr == nil && mapsCertificates(c, l) {
			_, check.TLSErr = readSSLPrincipalMapper(c, l)
		}
		if err := c.CheckDynamicTLSSecrets(l); err != nil {
			check.TLSErr = err
		}
	}
	var lookup *accountLookup
	lookup, check.LookupErr = manager.newAccountLookup(c, l.Name)
	if lookup != nil && !offline && !hasMechanism(c, l.Name, auth.MechanismPlain) { // PLAIN has the same check
		check.LookupErr = lookup.directory.servers.Check(ctx)
	}
	if !l.Protocol.SASL() {
		return check
	}
	file, err := c.JAASFile(auth.ReadFile)
	if err != nil {
		check.SASLErr = err
		return check
	}
	enabled, _ := c.ListenerValue(l.Name, "", "sasl.enabled.mechanisms")
	for _, name := range config.SplitCSV(enabled) {
		m := MechanismCheck{Name: name}
		var made preparedMechanism
		made, m.Err = manager.newMechanism(c, l.Name, name, file)
		if made.diagnose != nil {
			made.check = made.diagnose
		}
		if m.Err == nil && made.check != nil {
			m.Skipped = offline
			if !offline {
				m.Err = made.check(ctx)
			}
		}
		check.Mechanisms = append(check.Mechanisms, m)
	}
	if len(check.Mechanisms) == 0 {
		check.SASLErr = fmt.Errorf("sasl.enabled.mechanisms is empty")
	}
	return check
}
