package broker

import (
	"crypto/tls"
	"net/netip"
	"slices"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// nodeListener is a PLAINTEXT listener that also accepts TLS from the other nodes of the cluster, which authenticate with
// the shared cluster secret. Clients connect without TLS, as on every PLAINTEXT listener.
//
// Each PLAINTEXT listener is one, and not only the inter-broker listener. While a rolling restart moves the brokers to another listener,
// those that have not restarted yet still connect to the old one.
type nodeListener struct {
	*security.Listener
	secret *interbroker.Secret
}

// TLS implements network.Authenticator.
func (l nodeListener) TLS() *tls.Config { return l.secret.Config() }

// PlaintextAllowed implements network.Authenticator.
func (l nodeListener) PlaintextAllowed() bool { return true }

// CertificateIdentity implements network.Authenticator. The TLS handshake has already checked that the other node has the
// secret.
func (l nodeListener) CertificateIdentity(tls.ConnectionState, netip.Addr) (auth.Identity, error) {
	return auth.Identity{Principal: request.NodePrincipal}, nil
}

// ExplainHandshake adds a hint to a TLS handshake error if the cluster secret is the cause.
func (l nodeListener) ExplainHandshake(err error) error { return l.secret.Explain(err) }

// readClusterSecret reads the cluster's secret, if this broker has a listener at which other brokers can prove it.
func (b *Broker) readClusterSecret() (err error) {
	c := b.opts.Config.Broker()
	if slices.ContainsFunc(c.Listeners, takesSecret) {
		b.secret, err = interbroker.ClusterSecret(c)
	}
	b.AcceptsClusterSecret = b.secret != nil
	return err
}

// takesSecret reports whether brokers prove the cluster secret at a listener. The other protocols authenticate brokers themselves.
func takesSecret(l config.Listener) bool { return l.Protocol == config.Plaintext && !l.Controller }

// authenticator returns how a listener authenticates its clients.
func (b *Broker) authenticator(cfg config.Listener, l *security.Listener) network.Authenticator {
	if b.secret != nil && takesSecret(cfg) {
		return nodeListener{l, b.secret}
	}
	return l
}
