package config

// SecretModeKey is the setting with which a running cluster gets its first secret. Its values are the steps of that change.
const SecretModeKey = "barnabas.cluster.secret.mode"

// The first and the last value of [SecretModeKey]. With the value between them, a node proves the secret and does not require it.
const (
	SecretAccepted = "accept"
	SecretRequired = "require"
)

// ProvesSecret reports whether this node proves the cluster secret when it connects to other nodes.
func (m *Metadata) ProvesSecret() bool { return m.Secret != "" && m.SecretMode != SecretAccepted }

// RequiresSecret reports whether other nodes must prove the cluster secret. Only then does it protect anything.
func (m *Metadata) RequiresSecret() bool { return m.Secret != "" && m.SecretMode == SecretRequired }

// checkSecretMode rejects an optional secret beside another login. The controller listener tells the two kinds of nodes apart by
// whether they begin with TLS.
func (l *loader) checkSecretMode() {
	if m := &l.c.broker.Metadata; m.Secret != "" && !m.RequiresSecret() && m.ControllerProtocol != Plaintext {
		l.failKey(SecretModeKey, "%s needs a PLAINTEXT controller listener, and %s has %v", m.SecretMode, m.ControllerListener, m.ControllerProtocol)
	}
}
