package broker

import (
	"crypto/tls"
	"net/netip"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// nodeListener is a PLAINTEXT listener that also accepts TLS from the other nodes of the cluster, which authenticate with
// the shared cluster secret. Clients connect without TLS, as on every PLAINTEXT listener.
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

// readClusterSecret reads the cluster's secret, if brokers use it to authenticate each other.
func (b *Broker) readClusterSecret() (err error) {
	c := b.opts.Config.Broker()
	if !c.Authorization.BrokersProveSecret {
		return nil
	}
	b.secret, err = interbroker.ClusterSecret(c)
	return err
}

// authenticator returns how a listener authenticates its clients.
func (b *Broker) authenticator(cfg config.Listener, l *security.Listener) network.Authenticator {
	if b.secret != nil && cfg.InterBroker {
		return nodeListener{l, b.secret}
	}
	return l
}
