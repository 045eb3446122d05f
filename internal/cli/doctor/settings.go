package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/drift"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// errRejected means that a broker has accepted a connection, and that TLS or the login has then failed. A node with such a file would
// start and vote, but could not replicate.
var errRejected = errors.New("TLS or the login fails")

const rejectionAdvice = "Give this node the authority, the credentials and the cluster secret that the running brokers use between each other. " +
	"If all nodes change at once, stop them first."

// asRejection wraps errRejected around the error of a connection to a broker, unless no broker runs there. err may be nil.
func asRejection(address string, err error) error {
	if err == nil || isUnreachable(err) {
		return err
	}
	return fmt.Errorf("%w at the running broker %s: %w", errRejected, address, err)
}

// checkSettingsDrift logs in to the running brokers, and reports a problem if that fails. It then compares the file with
// their settings, as the broker will after its start. It does not ask the broker, because the file may have changed since the
// broker read it. A difference is only a warning: a rolling change has to begin with one broker.
func (x *examination) checkSettingsDrift(ctx context.Context) {
	seeds := x.seedBrokers()
	if len(seeds) == 0 || x.o.Offline {
		return
	}
	b := x.c.Broker()
	l := b.Listeners.InterBroker()
	var secret *interbroker.Secret
	if l.Protocol == config.Plaintext { // the other protocols authenticate brokers themselves
		secret, _ = interbroker.ClusterSecret(b) // the check of the controllers reports a bad secret
	}
	dialer, err := interbroker.NewDialer(nil, x.c, l.Name, l.Protocol, secret)
	if err != nil {
		return // the check of the listener reports it
	}
	var brokers []kmsg.MetadataResponseBroker
	var cluster map[string]string
	var rejected error
	for _, seed := range seeds {
		if brokers, cluster, err = x.fetchBrokersAndDefaults(ctx, dialer, seed); err == nil {
			break
		}
		// If this node runs, it has the settings from before the file was changed. So its own rejection says nothing about the next start.
		if errors.Is(err, errRejected) && seed != net.JoinHostPort(x.advertisedAddress(*l)) {
			rejected = err
		}
	}
	if err != nil && rejected != nil {
		x.add("brokers", Problem, rejectionAdvice, "%v", rejected)
		return
	}
	if err != nil {
		x.add("settings", Skipped, "After the start, `barnabas cluster status` names settings that differ.",
			"no broker responds, so the settings are not compared with those of others: %v", err)
		return
	}
	all := x.fetchPeerSettings(ctx, dialer, brokers)
	if len(all) == 0 {
		return
	}
	// The file is compared with each of the others: all but this broker count as having replicas.
	others := map[int32]int{}
	for id := range all {
		others[id] = 1
	}
	effective, _ := x.c.WithDynamic(nil, cluster)
	all[x.start.NodeID] = drift.Of(effective)
	differences := drift.Compare(all, func() map[int32]int { return others })
	for _, d := range differences {
		x.add("settings", Warning, "Unless this is a step of a rolling change, "+drift.Advice([]drift.Difference{d})+".", "broker %d: %s", d.Broker, d)
	}
	if len(differences) == 0 {
		x.add("settings", OK, "", "retention and access settings agree with those of %s", ops.FormatCount(len(others), "other broker"))
	}
}

// seedBrokers returns addresses at which brokers of the cluster may run: this broker if it runs, and the machines of the
// other controllers. Their ports are assumed to be laid out like those of this node, as `cluster plan` does.
func (x *examination) seedBrokers() (seeds []string) {
	b := x.c.Broker()
	l := b.Listeners.InterBroker()
	if l == nil {
		return nil
	}
	own := x.start.ControllerListener
	for _, v := range b.Metadata.Controllers {
		port := cmp.Or(l.AdvertisedPort, l.Port)
		if own != nil {
			port = v.Port + l.Port - own.Port
		}
		if !x.start.IsSelf(v) {
			seeds = append(seeds, net.JoinHostPort(v.Host, strconv.Itoa(port)))
		}
	}
	if x.running && (len(seeds) > 0 || b.ZooKeeper.Connect != "") {
		seeds = slices.Insert(seeds, 0, net.JoinHostPort(x.advertisedAddress(*l)))
	}
	return seeds
}

// fetchBrokersAndDefaults asks one broker for the running brokers, and for the values that are set for the cluster.
func (x *examination) fetchBrokersAndDefaults(ctx context.Context, dialer *interbroker.Dialer,
	address string) ([]kmsg.MetadataResponseBroker, map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := x.s.ConnectBroker(ctx, dialer, address)
	if err != nil {
		return nil, nil, asRejection(address, err)
	}
	defer func() { _ = conn.Close() }()
	req := kmsg.NewPtrMetadataRequest()
	req.SetVersion(9)
	req.Topics = []kmsg.MetadataRequestTopic{}
	resp, err := req.RequestWith(ctx, conn)
	if err != nil {
		return nil, nil, asRejection(address, err)
	}
	entries, err := drift.Describe(ctx, conn, "")
	cluster := map[string]string{}
	for _, e := range entries {
		if e.Value != nil {
			cluster[e.Name] = *e.Value
		}
	}
	return resp.Brokers, cluster, err
}

// fetchPeerSettings returns the settings of the other brokers, by id. It reports those that do not respond.
func (x *examination) fetchPeerSettings(ctx context.Context, dialer *interbroker.Dialer, brokers []kmsg.MetadataResponseBroker) map[int32]drift.Settings {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(brokers), func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == x.start.NodeID })
	settings, errs := ops.AskEach(others, func(b kmsg.MetadataResponseBroker) (none drift.Settings, _ error) {
		address := net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
		conn, err := x.s.ConnectBroker(ctx, dialer, address)
		if err != nil {
			return none, asRejection(address, err)
		}
		defer func() { _ = conn.Close() }()
		return drift.Ask(ctx, conn, b.NodeID)
	})
	all := map[int32]drift.Settings{}
	for i, b := range others {
		switch err := errs[i]; {
		case errors.Is(err, errRejected):
			x.add("brokers", Problem, rejectionAdvice, "%v", err)
		case err != nil:
			x.add("settings", Skipped, "", "the settings of broker %d are not known: %v", b.NodeID, err)
		default:
			all[b.NodeID] = settings[i]
		}
	}
	return all
}
