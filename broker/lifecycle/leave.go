package lifecycle

import (
	"cmp"
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
)

// stopRequestInterval is the pause between two requests for the permission to stop.
const stopRequestInterval = 500 * time.Millisecond

// awaitPermissionToStop delays this broker's shutdown until the controller allows it; see [controller.Controller.RequestStop].
// Tools that replace brokers, such as Kubernetes, therefore never take away two that depend on each other, even if they do
// not check the cluster. It gives up after barnabas.shutdown.wait.ms, or at Options.WaitOver.
//
// A controller that does not respond gives no permission: this broker may have the last copy of the records and of the metadata.
func (n *Node) awaitPermissionToStop(ctx context.Context) {
	limit := n.Config().Broker().Network.ShutdownWait
	if limit <= 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	lastReason := ""
	for !n.hasPermissionToStop() {
		reason, err := n.requestStop(ctx)
		switch {
		case err == nil && reason == "":
			return
		case err != nil && n.currentStanding().isFenced: // the cluster already does without this broker
			return
		case err != nil && n.isServiceDeleted(ctx):
			n.Logger.Info("shutting down without a controller: the Service that names the brokers is deleted")
			return
		case err != nil:
			reason = cmp.Or(lastReason, "no controller responds")
		}
		if lastReason == "" {
			n.Logger.Warn("delaying the shutdown: the cluster needs this broker", "reason", reason, "atMost", limit.String())
		}
		lastReason = reason
		select {
		case <-time.After(stopRequestInterval):
			continue
		case <-ctx.Done():
		case <-n.opts.WaitOver:
		}
		n.Logger.Warn("shutting down although the cluster needs this broker", "reason", lastReason)
		return
	}
}

// isServiceDeleted reports whether Kubernetes has deleted the headless Service of the brokers' names, as it does when the cluster is
// uninstalled. The brokers then cannot find each other, so no controller will ever respond. The name of that Service is the domain
// of this broker's name, and resolves for as long as the pod exists. The broker's own name proves nothing: it is in /etc/hosts.
func (n *Node) isServiceDeleted(ctx context.Context) bool {
	c, self := n.Config().Broker(), n.Image().Broker(n.NodeID)
	if c.ReadyBrokersName == "" || self == nil {
		return false
	}
	endpoint, _ := self.Endpoint(c.Listeners.InterBroker().Name)
	_, service, hasDomain := strings.Cut(endpoint.Host, ".")
	if !hasDomain || net.ParseIP(endpoint.Host) != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	_, err := n.opts.LookupHost(ctx, service)
	dnsErr, ok := errors.AsType[*net.DNSError](err)
	return ok && dnsErr.IsNotFound
}

// hasPermissionToStop reports whether the metadata allows this broker to stop. When all brokers want to stop, the request of
// the last one gets the permission for all.
func (n *Node) hasPermissionToStop() bool {
	self := n.Image().Broker(n.NodeID)
	return self != nil && self.InControlledShutdown
}

// requestStop asks the controller once whether this broker may stop. It returns the reason to wait, or "" if it may.
func (n *Node) requestStop(ctx context.Context) (waitReason string, err error) {
	ctx, cancel := context.WithTimeout(ctx, controllerRequestTimeout)
	defer cancel()
	result, err := n.heartbeat(ctx, func(h *metadata.BrokerHeartbeat) { h.AsksToStop = true })
	if err != nil || result.MayStop || result.WaitReason != "" {
		return result.WaitReason, err
	}
	// Apache Kafka's controllers do not decide. The broker applies the controller's rule itself,
	// to the image that the heartbeat has brought up to date. Two brokers that do so at the same moment can both stop.
	image := n.Image()
	return controller.ReasonToDelayStop(image, n.NodeID, nil, func(topic string) int {
		return n.Config().TopicMinInsyncReplicas(image.Config(metadata.TopicResource, topic))
	}), nil
}
