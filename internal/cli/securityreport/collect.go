package securityreport

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
)

// cluster is what has been read of a cluster.
type cluster struct {
	id           string
	brokers      []*facts.Broker // those that have responded, by id
	allResponded bool
	acls         *acl.Snapshot // nil if they could not be read
	topics       []Topic       // by name
	deniedNames  map[string]facts.NameFinding
	notSeen      []string
	incidents    []incident.Incident // the open ones of all brokers
}

func (c *cluster) addMissing(format string, args ...any) {
	c.notSeen = append(c.notSeen, fmt.Sprintf(format, args...))
}

// Collect asks a cluster and returns its report. It fails only if it cannot list the brokers and the topics.
func Collect(ctx context.Context, a *ops.Admin, limits Limits) (*Report, error) {
	c := &cluster{allResponded: true}
	nodes, err := a.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	if nodes.QuorumErr != nil {
		c.addMissing("The list of controllers: %v", nodes.QuorumErr)
	}
	for _, id := range nodes.OnlyControllers {
		c.addMissing("Listeners, certificates and settings of node %d: it is only a controller, and serves no clients. Run barnabas doctor there.", id)
	}
	brokers, err := c.readTopics(ctx, nodes.Newest, nodes.Brokers)
	if err != nil {
		return nil, err
	}
	c.readEncryption(ctx, nodes.Newest)
	if list, err := nodes.Newest.DescribeACLs(ctx, &acl.Everything); err == nil {
		c.acls = acl.NewSnapshot(slices.Values(list))
		var q facts.NameQuestion
		for i := range list {
			q.Add(&list[i])
		}
		c.deniedNames = nodes.Newest.CheckDeniedNames(ctx, q)
	} else if !errors.Is(err, kerr.SecurityDisabled) {
		c.addMissing("ACLs, for which Describe on the cluster is needed: %v", err)
	}
	c.askBrokers(ctx, a.Cluster(), brokers)
	lists, _, _ := a.Cluster().Incidents(ctx, brokers) // askBrokers has noted the brokers that say nothing
	c.incidents = incident.Merge(lists)
	return c.report(time.Now(), limits), nil
}

// readTopics lists the topics. It returns brokers with those added that only the lists of replicas name: ZooKeeper
// forgets a broker that is down.
func (c *cluster) readTopics(ctx context.Context, a *ops.Admin, brokers []ops.Broker) ([]ops.Broker, error) {
	m, err := a.AllTopics(ctx)
	if err != nil {
		return nil, err
	}
	if m.ClusterID != nil {
		c.id = *m.ClusterID
	}
	for _, t := range m.Topics {
		if t.Topic != nil {
			c.topics = append(c.topics, Topic{Name: *t.Topic, Internal: t.IsInternal})
		}
		for _, p := range t.Partitions {
			for _, id := range p.Replicas {
				if !slices.ContainsFunc(brokers, func(b ops.Broker) bool { return b.ID == id }) {
					brokers = append(brokers, ops.Broker{ID: id})
				}
			}
		}
	}
	slices.SortFunc(c.topics, func(a, b Topic) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(brokers, func(a, b ops.Broker) int { return int(a.ID) - int(b.ID) })
	return brokers, nil
}

func (c *cluster) readEncryption(ctx context.Context, a *ops.Admin) {
	encrypted := map[string]*bool{}
	var failure error
	for topics := range slices.Chunk(c.topics, 1000) {
		var names []string
		for _, t := range topics {
			names = append(names, t.Name)
		}
		resp, err := ops.ConfigsRequest(kmsg.ConfigResourceTypeTopic, names, metadata.EncryptionKey).RequestWith(ctx, a.AsClient())
		if err != nil {
			failure = err
			break
		}
		for _, r := range resp.Resources {
			if r.ErrorCode != 0 {
				failure = kerr.ErrorForCode(r.ErrorCode)
				continue
			}
			encrypted[r.ResourceName] = new(slices.ContainsFunc(r.Configs, func(e kmsg.DescribeConfigsResponseResourceConfig) bool {
				return e.Name == metadata.EncryptionKey && e.Value != nil && metadata.IsTrue(*e.Value)
			}))
		}
	}
	for i := range c.topics {
		c.topics[i].Encrypted = encrypted[c.topics[i].Name]
	}
	if failure != nil {
		c.addMissing("The encryption of %s, for which DescribeConfigs on the topic is needed: %v", ops.FormatCount(len(c.topics)-len(encrypted), "topic"), failure)
	}
}

func (c *cluster) askBrokers(ctx context.Context, through *ops.Cluster, brokers []ops.Broker) {
	responses, errs := ops.AskLive(through, brokers, func(broker kmsg.Requestor) (*facts.Broker, error) { return askBroker(ctx, broker) })
	for i, b := range brokers {
		if errs[i] != nil {
			c.allResponded = false
			c.addMissing("Listeners, certificates, users, settings and the use of ACLs on broker %d: %v", b.ID, errs[i])
			continue
		}
		c.brokers = append(c.brokers, responses[i])
	}
}

func askBroker(ctx context.Context, broker kmsg.Requestor) (*facts.Broker, error) {
	resp, err := adminapi.SecurityFacts.Call(ctx, broker, adminapi.None{})
	if err != nil {
		return nil, err
	}
	if resp == nil {
		return nil, errors.New("its response is empty")
	}
	if resp.UnusedACLs, err = adminapi.UnusedACLs.All(ctx, broker, adminapi.None{}); err != nil {
		return nil, err
	}
	if !resp.UseKnownSince.IsZero() { // an earlier version lacks the method
		if resp.UserUses, err = adminapi.UserUses.All(ctx, broker, adminapi.None{}); err != nil {
			return nil, err
		}
	}
	resp.Passwords, err = adminapi.Passwords.All(ctx, broker, adminapi.None{})
	return resp, err
}
