//go:build peers

package conformance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// startCluster starts three brokers, and returns the first. It leads the internal topics too, and so coordinates all groups and
// transactions.
func startCluster(cache *peers.Cache, opts options, kind peers.Kind, dir string) (*target, func(), error) {
	const nodes = clusterNodes
	if opts.nodes != nodes || opts.secured {
		return nil, nil, errors.New("clusters have three brokers, without an authorizer")
	}
	ports, err := peers.FreePorts(2 * nodes)
	if err != nil {
		return nil, nil, err
	}
	var started [nodes]*peers.Broker
	var errs [nodes]error
	stop := func() {
		for _, b := range started {
			if b != nil {
				b.Kill()
				b.Close()
			}
		}
	}
	var wg sync.WaitGroup
	for i := range nodes {
		config := opts.settings()
		maps.Copy(config, map[string]string{"offsets.topic.replication.factor": "3", "transaction.state.log.replication.factor": "3",
			"share.coordinator.state.topic.replication.factor": "3"})
		maps.Copy(config, peers.CombinedNode(i+1, ports))
		wg.Go(func() { // each waits for the others
			started[i], errs[i] = cache.StartBroker(kind,
				peers.BrokerOptions{Port: ports[i], Dir: filepath.Join(dir, fmt.Sprint("broker-", i+1)), Config: config, JVM: jvmOptions})
		})
	}
	wg.Wait()
	err = errors.Join(errs[:]...)
	if err == nil {
		err = makeInternalTopics(started[0].Addr)
	}
	var t *target
	if err == nil {
		t, err = newTarget(kind, started[0].Addr)
	}
	if err == nil {
		err = t.warmUp()
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", kind, err)
	}
	return t, stop, err
}

// makeInternalTopics makes the topics of the coordinators before they do, for them to be led by the first broker.
func makeInternalTopics(addr string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(addr))
	if err != nil {
		return err
	}
	defer client.Close()
	err = testkit.Poll(ctx, "all three brokers", func() bool {
		list, err := kadm.NewClient(client).ListBrokers(ctx)
		return err == nil && len(list) == 3
	})
	if err != nil {
		return err
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 30_000
	for _, name := range []string{"__consumer_offsets", "__transaction_state", "__share_group_state"} {
		req.Topics = append(req.Topics, newTopic(name, 5, 1, "cleanup.policy", "compact"))
	}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		if t.ErrorCode != 0 {
			err = errors.Join(err, fmt.Errorf("create %s: error %d: %s", t.Topic, t.ErrorCode, *cmp.Or(t.ErrorMessage, new(string))))
		}
	}
	return err
}
