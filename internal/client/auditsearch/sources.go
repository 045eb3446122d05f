package auditsearch

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// AddFile adds the regular file at path, with its rotated files. Messages call it by name.
func (s *Search) AddFile(name, path string) {
	s.Sources = append(s.Sources, Source{Name: name, Scan: func(ctx context.Context, req adminapi.AuditScan) (adminapi.AuditPage, error) {
		return audit.Scan(ctx, path, req)
	}})
}

// AddCluster adds all nodes of a cluster. Each later request has the given timeout, and the whole search has none.
// It fails if the caller may not search.
func (s *Search) AddCluster(ctx context.Context, a *ops.Admin, timeout time.Duration) error {
	nodes, err := a.Nodes(ctx)
	if err != nil {
		return err
	}
	s.TopicState, err = adminapi.AuditTopicState.Call(ctx, nodes.Newest.AsClient(), adminapi.AuditedTopic{Name: s.Topic})
	if IsDenial(err) {
		return err
	}
	s.Unreached = map[int32]string{}
	for _, b := range nodes.Brokers {
		if !b.Live {
			s.Unreached[b.ID] = "it is down"
			continue
		}
		s.Sources = append(s.Sources, nodeSource(b.ID, ops.Timed(a.Cluster().At(b.Address), timeout)))
	}
	s.QuorumErr = nodes.QuorumErr
	for _, id := range slices.Concat(nodes.OnlyControllers, nodes.OnlyObservers) {
		s.Sources = append(s.Sources, controllerSource(id, ops.Timed(nodes.Newest.AsClient(), timeout)))
	}
	return s.addForgottenBrokers(ctx, nodes)
}

// IsDenial reports whether an error of [Search.AddCluster] means that the caller lacks a permission.
func IsDenial(err error) bool {
	return errors.Is(err, kerr.ClusterAuthorizationFailed) || errors.Is(err, kerr.TopicAuthorizationFailed)
}

// addForgottenBrokers adds the brokers that only the lists of replicas name. ZooKeeper forgets a broker that is down.
func (s *Search) addForgottenBrokers(ctx context.Context, nodes *ops.Nodes) error {
	m, err := nodes.Newest.AllTopics(ctx)
	if err != nil {
		return err
	}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			for _, id := range p.Replicas {
				if !slices.ContainsFunc(nodes.Brokers, func(b ops.Broker) bool { return b.ID == id }) {
					s.Unreached[id] = "it is down"
				}
			}
		}
	}
	return nil
}

var errNoSearch = errors.New("it runs Apache Kafka or an earlier version; search its files")

func nodeSource(id int32, broker kmsg.Requestor) Source {
	return Source{Name: nodeName(id), Node: id,
		Scan: func(ctx context.Context, req adminapi.AuditScan) (adminapi.AuditPage, error) {
			return adminapi.ScanAudit.Call(ctx, broker, req)
		},
		Unwritten: func(ctx context.Context, req adminapi.AuditScan) ([]adminapi.UnwrittenAudit, error) {
			list, err := adminapi.ListUnwrittenAudit.All(ctx, broker, req)
			if errors.Is(err, adminapi.ErrNotSupported) {
				return nil, errNoSearch
			}
			return list, err
		}}
}

// controllerSource returns the log of a dedicated controller, which a broker reads.
func controllerSource(id int32, broker kmsg.Requestor) Source {
	return Source{Name: nodeName(id), Node: id, IsController: true,
		Scan: func(ctx context.Context, req adminapi.AuditScan) (adminapi.AuditPage, error) {
			req.Controller = &id
			page, err := adminapi.ScanAudit.Call(ctx, broker, req)
			if errors.Is(err, adminapi.ErrNotSupported) || errors.Is(err, kerr.UnsupportedVersion) {
				err = errors.New("it or the broker that was asked runs Apache Kafka or an earlier version; search its files")
			}
			return page, err
		},
		Unwritten: func(context.Context, adminapi.AuditScan) ([]adminapi.UnwrittenAudit, error) {
			return nil, nil // its first page has them
		}}
}
