package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/broker/drift"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	peerCheckTimeout = 5 * time.Second
	peerMechanismKey = "sasl.mechanism.inter.broker.protocol"
	cutOffAdvice     = `follow "Change the inter-broker listener" in the security reference`
)

// nextCutOff returns why this broker and the other running ones could not connect after its next start.
//
// A start with a new inter-broker listener succeeds even if the other brokers reject it there. The broker then leads nothing, and
// never gets in sync. Only the other brokers know whom they accept, so the check asks them. That is why it runs only for
// can-restart, and only if the listeners have changed. It is no incident, and does not delay a stop, because an operator who stops
// all brokers may change the listener in one step.
func (n *Node) nextCutOff(ctx context.Context) (reasons []string) {
	if isStream(n.opts.Config.File()) {
		return nil
	}
	file, err := n.opts.Config.Reload()
	if err != nil {
		return nil // checkFiles reports it
	}
	image := n.store.Image()
	present, next := n.broker.Config(), file.WithStored(image, n.NodeID())
	if present.Broker().Listeners.InterBroker() == nil || next.Broker().Listeners.InterBroker() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, peerCheckTimeout)
	defer cancel()
	if outgoingSettings(present) != outgoingSettings(next) {
		if peers, err := n.checkPeers(ctx, image, n.newTrialLogin(next)); err != nil {
			reasons = append(reasons, fmt.Sprintf("After the restart, it could not connect to %s: %v; %s", peers, err, cutOffAdvice))
		}
	}
	if incomingSettings(present) != incomingSettings(next) {
		check := func(ctx context.Context, peer *metadata.Broker) error {
			return n.checkIncoming(ctx, peer, present, next)
		}
		if peers, err := n.checkPeers(ctx, image, check); err != nil {
			reasons = append(reasons, fmt.Sprintf("After the restart, %s could not connect to it: %v; %s", peers, err, cutOffAdvice))
		}
	}
	return reasons
}

// outgoingSettings describes where and how a broker logs in to the others.
func outgoingSettings(c *config.Config) string {
	l, mechanism := c.Broker().Listeners.InterBroker(), ""
	if l.Protocol.SASL() {
		mechanism, _ = c.Value(peerMechanismKey)
	}
	return fmt.Sprintln(l.Name, l.Protocol, mechanism, l.Protocol == config.Plaintext && c.Broker().Metadata.ProvesSecret())
}

// incomingSettings describes all that checkIncoming reads of a configuration.
func incomingSettings(c *config.Config) string {
	text := fmt.Sprintln(outgoingSettings(c), c.NodePrincipals(), c.Broker().Metadata.Secret != "", c.Broker().Metadata.RequiresSecret())
	for _, l := range c.Broker().Listeners {
		text += fmt.Sprintln(l.Name, l.Protocol, l.Advertised, enabledMechanisms(c, l.Name))
	}
	return text
}

func enabledMechanisms(c *config.Config, listener string) []string {
	enabled, _ := c.ListenerValue(listener, "", "sasl.enabled.mechanisms")
	return config.SplitCSV(enabled)
}

// peerCheck examines one direction between this broker and another one.
type peerCheck func(ctx context.Context, peer *metadata.Broker) error

// checkPeers runs a check for all other brokers that are not fenced. It names those that fail, and returns the error of the first,
// because they usually have one cause.
func (n *Node) checkPeers(ctx context.Context, image *metadata.Image, check peerCheck) (failed string, first error) {
	peers := image.Brokers()
	errs := make([]error, len(peers))
	var checking sync.WaitGroup
	for i, peer := range peers {
		if peer.ID != n.NodeID() && !peer.Fenced {
			checking.Go(func() { errs[i] = check(ctx, peer) })
		}
	}
	checking.Wait()
	var ids []string
	for i, err := range errs {
		if err != nil {
			ids = append(ids, strconv.Itoa(int(peers[i].ID)))
		}
	}
	noun := "broker "
	if len(ids) > 1 {
		noun = "brokers "
	}
	return noun + strings.Join(ids, ", "), cmp.Or(errs...)
}

// newTrialLogin returns a check that logs in to a broker with the next settings, and sends a request that needs ClusterAction.
func (n *Node) newTrialLogin(next *config.Config) peerCheck {
	b := next.Broker()
	l := b.Listeners.InterBroker()
	var secret *interbroker.Secret
	if l.Protocol == config.Plaintext {
		secret, _ = interbroker.ClusterSecret(b) // checkFiles reports an error
	}
	dialer, dialerErr := interbroker.NewDialer(n.opts.Env.Network, next, l.Name, l.Protocol, secret)
	return func(ctx context.Context, peer *metadata.Broker) error {
		endpoint, ok := peer.Endpoint(l.Name)
		switch {
		case !ok:
			return fmt.Errorf("broker %d has no listener %s", peer.ID, l.Name)
		case dialerErr != nil:
			return withoutContent(dialerErr)
		}
		conn, err := dialer.Connect(ctx, net.JoinHostPort(endpoint.Host, strconv.Itoa(int(endpoint.Port))))
		if err != nil {
			return fmt.Errorf("a trial login at listener %s fails (%.400s); broker %d logs the reason, which may be its %s",
				l.Name, incident.Reason(err), peer.ID, config.NodePrincipalsKey)
		}
		defer conn.Close()
		_, err = adminapi.CanTakeOver.Call(ctx, conn, adminapi.None{}) // it changes nothing; Apache Kafka does not have it
		switch {
		case !errors.Is(err, kerr.ClusterAuthorizationFailed):
			return nil
		case n.broker.UsesClusterSecret: // then no ACL would help
			return fmt.Errorf("broker %d accepts only brokers that prove barnabas.cluster.secret, or log in as one of its super.users", peer.ID)
		}
		return fmt.Errorf("its principal at listener %s is not in super.users of broker %d, and lacks ClusterAction", l.Name, peer.ID)
	}
}

// checkIncoming returns an error if the next settings would reject the connections of a broker that the present ones accept.
func (n *Node) checkIncoming(ctx context.Context, peer *metadata.Broker, present, next *config.Config) error {
	entries, err := drift.Describe(ctx, n.broker.Parts().Peers.Broker(peer.ID), strconv.Itoa(int(peer.ID)))
	if err != nil {
		return nil // this broker may be cut off now, and the restart may be the repair
	}
	settings := map[string]string{}
	for _, e := range entries {
		if e.Value != nil {
			settings[e.Name] = strings.TrimSpace(*e.Value)
		}
	}
	name := strings.ToUpper(cmp.Or(settings["inter.broker.listener.name"], settings["security.inter.broker.protocol"]))
	mechanism := settings[peerMechanismKey]
	before, after := present.Broker().Listeners.Find(name), next.Broker().Listeners.Find(name)
	switch {
	case next.Broker().Metadata.RequiresSecret() && settings[config.SecretModeKey] == config.SecretAccepted:
		return fmt.Errorf("broker %d does not prove the cluster secret yet; first give all nodes %s=prove", peer.ID, config.SecretModeKey)
	case before == nil || !before.Advertised:
		return nil
	case after == nil || !after.Advertised:
		return fmt.Errorf("broker %d uses the listener %s, which it would lack", peer.ID, name)
	case after.Protocol != before.Protocol:
		return fmt.Errorf("broker %d uses the listener %s with %v, which would have %v", peer.ID, name, before.Protocol, after.Protocol)
	case after.Protocol.SASL() && slices.Contains(enabledMechanisms(present, name), mechanism) && !slices.Contains(enabledMechanisms(next, name), mechanism):
		return fmt.Errorf("broker %d uses %s, which the listener %s would lack", peer.ID, mechanism, name)
	}

	// No setting says which principal the other broker has here. Its open connections do.
	isConnected := func(principal string) bool {
		return n.broker.Sockets.HasSession(func(s *network.Session) bool { return s.Listener.Name() == name && s.Principal.String() == principal })
	}
	if before.Protocol == config.Plaintext && next.Broker().Metadata.Secret == "" && isConnected(request.NodePrincipal.String()) {
		return fmt.Errorf("broker %d proves barnabas.cluster.secret at the listener %s, which would no longer accept it", peer.ID, name)
	}
	if i := slices.IndexFunc(next.NodePrincipals(), isConnected); i >= 0 && !after.InterBroker {
		return fmt.Errorf("broker %d uses the listener %s, where %s would reject %s", peer.ID, name, config.NodePrincipalsKey, next.NodePrincipals()[i])
	}
	return nil
}
