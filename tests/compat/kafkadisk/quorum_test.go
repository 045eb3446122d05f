//go:build long

package kafkadisk

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const quorumSize = 3

// quorum is a cluster of three combined nodes.
type quorum struct {
	nodes []*cluster.Node
}

// clusterIntoBarnabas fills three Apache nodes, ends them so that each has another end of the metadata log, and opens
// their directories with the same configuration in Barnabas.
func (r *runner) clusterIntoBarnabas(ctx context.Context, kind peers.Kind) error {
	c, err := cluster.New(quorumOptions(kind, filepath.Join(r.dir, "quorum-"+string(kind))))
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.StartAll(); err != nil {
		return err
	}
	q := &quorum{nodes: c.Nodes()}
	before, err := q.load(ctx)
	if err != nil {
		return fmt.Errorf("load %s: %w", kind, err)
	}

	alone := filepath.Join(r.dir, "alone-"+string(kind))
	if err := copyData(q.nodes[0].Dir, alone); err != nil {
		return err
	}
	if b, err := r.cache.StartBroker(peers.Barnabas, peers.BrokerOptions{Dir: alone, Import: true}); err == nil {
		b.Close()
		return errors.New("one of three nodes was opened alone")
	} else if !strings.Contains(err.Error(), "was kept by the nodes [1 2 3]") {
		return fmt.Errorf("one of three nodes alone: %w", err)
	}

	if err := c.StartAs(peers.Barnabas, q.nodes...); err != nil {
		return err
	}
	if err := q.waitForReplicas(ctx); err != nil {
		return err
	}
	for _, b := range q.nodes {
		after, err := captureCluster(ctx, b.Addr)
		if err != nil {
			return fmt.Errorf("read broker %d: %w", b.ID, err)
		}
		if err := before.compare(after); err != nil {
			return err
		}
	}
	if err := produce(ctx, q.nodes[1].Addr, "early", "none", 2, 5000, 1000); err != nil {
		return fmt.Errorf("produce afterwards: %w", err)
	}
	return nil
}

func quorumOptions(kind peers.Kind, dir string) cluster.Options {
	config := maps.Clone(stillConfig())
	maps.Copy(config, map[string]string{
		"offsets.topic.replication.factor": "3",
		"authorizer.class.name":            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":                      "User:ANONYMOUS",
		"log.segment.bytes":                "1048576", // the least that Apache 4 takes
		// On a busy machine the nodes would elect for ever.
		"controller.quorum.election.timeout.ms": "5000", "controller.quorum.fetch.timeout.ms": "10000", "controller.quorum.request.timeout.ms": "10000",
	})
	return cluster.Options{Dir: dir, Brokers: quorumSize, Kinds: []peers.Kind{kind}, Config: config, JVM: peers.ToolJVM,
		Configure: func(_ *cluster.Node, o *peers.BrokerOptions) error {
			o.Import = true
			return nil
		}}
}

// load fills the cluster and ends it: one node first, so that it misses what comes after, then the other two, killed.
func (q *quorum) load(ctx context.Context) (*clusterState, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*waitTimeout)
	defer cancel()
	addr := q.nodes[1].Addr
	admin, done, err := dial(addr)
	if err != nil {
		return nil, err
	}
	defer done()
	createTopic := func(name string) error {
		_, err := admin.CreateTopic(ctx, 2, quorumSize,
			map[string]*string{"min.insync.replicas": kadm.StringPtr("2"), "retention.ms": kadm.StringPtr("86400000")}, name)
		return err
	}
	if err := errors.Join(createTopic("early"), createTopic("deleted")); err != nil {
		return nil, err
	}
	if err := errors.Join(produce(ctx, addr, "early", "lz4", 2, 0, 3000), secure(ctx, admin, "early")); err != nil {
		return nil, err
	}
	if err := q.nodes[0].Stop(waitTimeout); err != nil {
		return nil, err
	}
	if _, err := admin.DeleteTopic(ctx, "deleted"); err != nil {
		return nil, err
	}
	if err := createTopic("late"); err != nil {
		return nil, err
	}
	if err := errors.Join(produce(ctx, addr, "late", "zstd", 2, 0, 3000),
		produce(ctx, addr, "early", "none", 2, 3000, 2000), secure(ctx, admin, "late")); err != nil {
		return nil, err
	}
	var offsets kadm.Offsets
	offsets.AddOffset("early", 0, 77, -1)
	offsets.AddOffset("late", 1, 1000, -1)
	if response, err := admin.CommitOffsets(ctx, "group", offsets); err != nil || response.Error() != nil {
		return nil, fmt.Errorf("commit: %w", errors.Join(err, response.Error()))
	}
	state, err := captureCluster(ctx, addr)
	q.nodes[1].Kill()
	q.nodes[2].Kill()
	return state, err
}

// secure makes an ACL, a user and a quota.
func secure(ctx context.Context, admin *kadm.Client, name string) error {
	acl := kadm.NewACLs().Allow("User:"+name).Topics(name).Operations(kadm.OpRead, kadm.OpDescribe).ResourcePatternType(kadm.ACLPatternPrefixed)
	acls, err := admin.CreateACLs(ctx, acl)
	for _, result := range acls {
		err = errors.Join(err, result.Err)
	}
	users, scramErr := admin.AlterUserSCRAMs(ctx, nil,
		[]kadm.UpsertSCRAM{{User: name, Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "secret of " + name}})
	err = errors.Join(err, scramErr)
	for _, result := range users {
		err = errors.Join(err, result.Err)
	}
	quotas, quotaErr := admin.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{Entity: kadm.ClientQuotaEntity{{Type: "user", Name: &name}},
		Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1 << 30}}}})
	err = errors.Join(err, quotaErr)
	for _, result := range quotas {
		err = errors.Join(err, result.Err)
	}
	return err
}

// clusterState is a state with what belongs to security.
type clusterState struct {
	*state
	security []string
}

func captureCluster(ctx context.Context, addr string) (*clusterState, error) {
	s, err := capture(ctx, addr)
	if err != nil {
		return nil, err
	}
	admin, done, err := dial(addr)
	if err != nil {
		return nil, err
	}
	defer done()
	out := &clusterState{state: s}
	acls, err := admin.DescribeACLs(ctx, kadm.NewACLs().AnyResource().Allow().AllowHosts().Deny().DenyHosts().Operations().ResourcePatternType(kadm.ACLPatternAny))
	if err != nil {
		return nil, err
	}
	for _, filter := range acls {
		for _, a := range filter.Described {
			out.security = append(out.security, fmt.Sprint(a.Principal, a.Host, a.Type, a.Name, a.Pattern, a.Operation, a.Permission))
		}
	}
	users, err := admin.DescribeUserSCRAMs(ctx)
	if err != nil {
		return nil, err
	}
	for _, u := range users {
		out.security = append(out.security, fmt.Sprint(u.User, u.CredInfos))
	}
	quotas, err := admin.DescribeClientQuotas(ctx, false, []kadm.DescribeClientQuotaComponent{{Type: "user", MatchType: kmsg.QuotasMatchTypeAny}})
	if err != nil {
		return nil, err
	}
	for _, quota := range quotas {
		out.security = append(out.security, fmt.Sprint(quota.Entity.String(), quota.Values))
	}
	slices.Sort(out.security)
	return out, nil
}

func (s *clusterState) compare(other *clusterState) error {
	err := s.state.compare(other.state)
	if len(s.security) != 8 || !slices.Equal(s.security, other.security) {
		err = errors.Join(err, fmt.Errorf("ACLs, users and quotas are %q, were %q", other.security, s.security))
	}
	return err
}

// waitForReplicas waits until every replica is in sync.
func (q *quorum) waitForReplicas(ctx context.Context) error {
	admin, done, err := dial(q.nodes[0].Addr)
	if err != nil {
		return err
	}
	defer done()
	return testkit.Poll(ctx, "all replicas", func() error {
		topics, err := admin.ListTopicsWithInternal(ctx)
		behind := 0
		for _, t := range topics {
			for _, p := range t.Partitions {
				if len(p.ISR) != quorumSize || p.Err != nil {
					behind++
				}
			}
		}
		if err == nil && behind == 0 {
			return nil
		}
		return errors.Join(fmt.Errorf("%d partitions are not in sync", behind), err)
	}, testkit.Within(waitTimeout))
}
