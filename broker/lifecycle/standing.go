package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
)

// This file decides whether a broker that is cut off from the metadata is still ready. Two failures look the same to it:
//
//   - It is isolated. The controller has fenced it, so it must not be ready, or a disruption budget lets a good broker go.
//   - The quorum is lost, or ZooKeeper is down. No broker is fenced, and it must stay ready, or a load balancer has no broker left.
//
// So it asks the other brokers whether their metadata still lists it. That is a Metadata request, which works on each store and with
// Apache Kafka's brokers. A broker that gets no response needs a witness outside the cluster: the orchestrator's list of ready brokers.

const (
	standingInterval = time.Second
	// surveyPause is the time between two surveys of a broker that stays cut off, and surveyTimeout limits each of a survey's two steps.
	surveyPause   = 2 * time.Second
	surveyTimeout = 4 * time.Second
	// reconnectPeriod is how long a verdict outlasts the reconnection. The image is still old at first, and does not show the fencing.
	reconnectPeriod = 3 * time.Second
	// maxSurveyed is how many brokers one survey asks. When the quorum is lost, all brokers make surveys at once.
	maxSurveyed = 8
)

// standing is a verdict on this broker's place in the cluster. The zero value is that of a broker that may be ready.
type standing struct {
	absence  string    // why the broker is not ready
	isFenced bool      // it is known, and not only possible, that the cluster goes on without this broker
	began    time.Time // of the survey; zero if the verdict is from the image
}

// survey is what a broker that is cut off has learned. The first four fields count the brokers that it has asked.
type survey struct {
	listing int // their metadata lists this broker as alive
	fencing int // their metadata does not
	refused int // their machine refuses the connection
	silent  int // all others
	// informant is one of the brokers that are counted in fencing, if there is any.
	informant int32
	// witness is nil if barnabas.ready.brokers.dns.name is not set, or if all brokers have responded.
	witness *witness
}

// witness is what the orchestrator says.
type witness struct {
	err       error // of the lookup
	unreached int   // ready addresses that belong neither to this broker nor to one that has responded
}

// decide returns the verdict that follows from a survey.
func (s survey) decide() standing {
	const cutOff = "this broker is cut off from the metadata"
	switch {
	case s.fencing > 0:
		return standing{absence: cutOff + ", and another broker reports that it is fenced", isFenced: true}
	case s.witness != nil && s.witness.err != nil:
		return standing{absence: cutOff + " and from other brokers, and cannot look up which of them are ready"}
	case s.witness != nil && s.witness.unreached > 0:
		return standing{absence: cutOff + ", and from other brokers that are ready"}
	case s.witness == nil && s.silent > s.listing:
		return standing{absence: fmt.Sprintf("%s, and from %d of %d other brokers", cutOff, s.silent, s.listing+s.refused+s.silent)}
	}
	return standing{}
}

// Absence returns why the cluster cannot count on this broker although it runs, or "".
func (n *Node) Absence() string { return n.currentStanding().absence }

// IsFenced reports whether the metadata of this broker or of another one says that the cluster goes on without it. What another
// broker has said ends with the next heartbeat that the controller accepts.
func (n *Node) IsFenced() bool {
	s := n.currentStanding()
	return s.isFenced && (s.began.IsZero() || !n.lease.wasAcceptedAfter(s.began))
}

func (n *Node) currentStanding() standing {
	if n.opts.Clustered && !n.RoutingImage().IsAlive(n.NodeID) {
		return standing{absence: "this broker is fenced", isFenced: true}
	}
	if verdict := n.verdictOfSurvey.Load(); verdict != nil && verdict.absence != "" {
		return *verdict
	}
	// On ZooKeeper, a broker's own image always lists it. The broker does not count as fenced here, because all brokers may have
	// lost their znodes at once, and no other would then lead its partitions.
	if store, ok := metadata.Serving(n.Metadata).(metadata.ZooKeeperStore); ok && store.ZooKeeperStatus().HasLostRegistration {
		return standing{absence: "this broker has lost its registration in ZooKeeper"}
	}
	return standing{}
}

// watchStanding makes surveys while the broker is cut off, until ctx ends. The first comes after a session timeout: an election takes less,
// and the controller fences no broker sooner.
func (n *Node) watchStanding(ctx context.Context) {
	var first, last, surveyed time.Time // first and last are when the broker was seen to be cut off; first is zero if it is not
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pace.Coarse(standingInterval)):
		}
		if !metadata.IsCutOff(n.Metadata) {
			if !first.IsZero() && time.Since(last) >= reconnectPeriod && !n.isStillFenced(ctx) {
				first = time.Time{}
				n.setVerdictOfSurvey(standing{})
				n.peerReport.Store(nil)
			}
			continue
		}
		if first.IsZero() {
			first = time.Now()
		}
		isDue := time.Since(surveyed) >= surveyPauseAmong(len(n.Image().Brokers()))
		if isDue && time.Since(first) >= n.Config().Broker().Metadata.BrokerSessionTimeout {
			began := time.Now()
			result := n.survey(ctx)
			verdict := result.decide()
			verdict.began = began
			if ctx.Err() != nil {
				return
			}
			n.setVerdictOfSurvey(verdict)
			n.renewPeerReport(ctx, result)
			surveyed = time.Now()
		}
		last = time.Now()
	}
}

// isStillFenced reports whether other brokers still do not list this one after its reconnection. With ZooKeeper, its own image stays old
// until it has registered again.
func (n *Node) isStillFenced(ctx context.Context) bool {
	verdict := n.verdictOfSurvey.Load()
	return verdict != nil && verdict.isFenced && n.survey(ctx).fencing > 0
}

func (n *Node) setVerdictOfSurvey(verdict standing) {
	before := n.verdictOfSurvey.Swap(&verdict)
	if verdict.absence != "" && (before == nil || before.absence != verdict.absence) {
		n.Logger.Warn("this broker is not ready", "reason", verdict.absence)
	}
}

// surveyPauseAmong returns the time between two surveys in a cluster of so many brokers. Each survey costs logins, and the quorum may
// be lost only because the cluster is short of CPU time.
func surveyPauseAmong(brokers int) time.Duration {
	return surveyPause * time.Duration(min(max(1, brokers/(2*maxSurveyed)), 5))
}

// surveyedBrokers returns the other live brokers, or maxSurveyed of them. Each rack has its share of those, so that a broker in a rack
// that is cut off hears from as few of them as of all.
func surveyedBrokers(image *metadata.Image, self int32) (brokers []*metadata.Broker, isSample bool) {
	all := slices.DeleteFunc(slices.Clone(image.Brokers()), func(b *metadata.Broker) bool { return b.Fenced && b.ID != self })
	slices.SortStableFunc(all, func(a, b *metadata.Broker) int { return strings.Compare(a.Rack, b.Rack) })
	own := slices.IndexFunc(all, func(b *metadata.Broker) bool { return b.ID == self })
	if len(all) <= maxSurveyed+1 {
		return slices.DeleteFunc(all, func(b *metadata.Broker) bool { return b.ID == self }), false
	}
	for i := 1; i <= maxSurveyed; i++ {
		brokers = append(brokers, all[(own+i*len(all)/(maxSurveyed+1))%len(all)])
	}
	return brokers, true
}

// survey asks other brokers, and then the witness if one of them does not respond.
func (n *Node) survey(ctx context.Context) (s survey) {
	image := n.Image()
	brokers, isSample := surveyedBrokers(image, n.NodeID)
	isListed, errs := make([]bool, len(brokers)), make([]error, len(brokers))
	var asking sync.WaitGroup
	for i, b := range brokers {
		asking.Go(func() { isListed[i], errs[i] = n.isListedBy(ctx, b.ID) })
	}
	asking.Wait()
	var reached, missed []*metadata.Broker
	if self := image.Broker(n.NodeID); self != nil {
		reached = append(reached, self)
	}
	for i, b := range brokers {
		switch {
		case errors.Is(errs[i], syscall.ECONNREFUSED):
			s.refused++
			missed = append(missed, b)
		case errs[i] != nil:
			s.silent++
			missed = append(missed, b)
		case isListed[i]:
			s.listing++
			reached = append(reached, b)
		default:
			s.fencing++
			s.informant = b.ID
		}
	}
	if name := n.Config().Broker().ReadyBrokersName; name != "" && s.fencing == 0 && s.refused+s.silent > 0 {
		s.witness = &witness{}
		if isSample { // the other ready addresses belong to brokers that were not asked
			s.witness.unreached, _, s.witness.err = n.countReady(ctx, name, missed)
		} else {
			_, s.witness.unreached, s.witness.err = n.countReady(ctx, name, reached)
		}
	}
	return s
}

// isListedBy reports whether the metadata of another broker has this one as alive.
func (n *Node) isListedBy(ctx context.Context, broker int32) (bool, error) {
	resp, err := n.metadataOf(ctx, broker, []kmsg.MetadataRequestTopic{}) // nil would ask for all topics
	if err != nil {
		return false, err
	}
	isListed, _ := n.findSelf(resp)
	return isListed, nil
}

// metadataOf asks another broker for its metadata. The request creates no topic.
func (n *Node) metadataOf(ctx context.Context, broker int32, topics []kmsg.MetadataRequestTopic) (*kmsg.MetadataResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	conn, err := n.opts.Connect(ctx, broker)
	if err != nil {
		return nil, err
	}
	defer conn.Close() //nolint:errcheck // the response has been read
	req := kmsg.NewPtrMetadataRequest()
	req.Version, req.Topics, req.AllowAutoTopicCreation = 10, topics, false // the first version with topic ids
	resp, err := req.RequestWith(ctx, conn)
	if err != nil {
		return nil, err
	}
	if len(resp.Brokers) == 0 {
		return nil, errors.New("the broker has no metadata yet")
	}
	return resp, nil
}

// countReady returns how many addresses of a DNS name belong to the given brokers, and how many to none of them. A name that does not
// exist has no address.
func (n *Node) countReady(ctx context.Context, name string, brokers []*metadata.Broker) (ofBrokers, ofOthers int, _ error) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	lookUp := func(host string) ([]string, error) {
		addresses, err := n.opts.LookupHost(ctx, host)
		if dnsErr, ok := errors.AsType[*net.DNSError](err); ok && dnsErr.IsNotFound {
			return nil, nil
		}
		return addresses, err
	}
	ready, err := lookUp(name)
	if err != nil || len(ready) == 0 {
		return 0, 0, err
	}
	// The lookups share one timeout, so they run at the same time.
	addresses, errs := make([][]string, len(brokers)), make([]error, len(brokers))
	var lookups sync.WaitGroup
	for i, b := range brokers {
		endpoint, _ := b.Endpoint(n.Config().Broker().Listeners.InterBroker().Name)
		lookups.Go(func() { addresses[i], errs[i] = lookUp(endpoint.Host) })
	}
	lookups.Wait()
	if err := errors.Join(errs...); err != nil {
		return 0, 0, err
	}
	known := slices.Concat(addresses...)
	for _, address := range ready {
		if slices.Contains(known, address) {
			ofBrokers++
		}
	}
	return ofBrokers, len(ready) - ofBrokers, nil
}
