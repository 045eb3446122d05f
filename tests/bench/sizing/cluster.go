package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const (
	nodes       = 3
	waitTimeout = 15 * time.Minute
)

// fixture is three nodes. The measured one coordinates all groups and gets all connections.
type fixture struct {
	cluster *cluster.Cluster
	client  *kgo.Client
	trust   *tls.Config

	measured   *cluster.Node
	admin      string // its administration port
	tlsAddress string // its listener with TLS

	held       []*peers.Conn
	batchBytes int64 // written to connectionsTopic
}

func (c *fixture) start(ctx context.Context, dir string) (err error) {
	keyStore := filepath.Join(dir, "broker.pem")
	if c.trust, err = writeKeyStore(keyStore); err != nil {
		return err
	}
	const tlsPort, adminPort = 0, 1 // among the spare ports
	configure := func(n *cluster.Node, options *peers.BrokerOptions) error {
		config := options.Config
		config["listeners"] += ",SSL://" + n.SpareAddress(tlsPort)
		config["advertised.listeners"] += ",SSL://" + n.SpareAddress(tlsPort)
		config["listener.security.protocol.map"] += ",SSL:SSL"
		maps.Copy(config, map[string]string{
			"ssl.keystore.type": "PEM", "ssl.keystore.location": keyStore, "barnabas.admin.listener": n.SpareAddress(adminPort),
			"offsets.topic.num.partitions": "1", "offsets.topic.replication.factor": "3", "auto.leader.rebalance.enable": "false",
			// The members send no heartbeats, and a busy machine must not move the coordinator.
			"group.consumer.session.timeout.ms": "3600000", "group.consumer.max.session.timeout.ms": "3600000", "broker.session.timeout.ms": "120000",
		})
		return nil
	}
	if c.cluster, err = cluster.New(cluster.Options{Dir: dir, Brokers: nodes, SparePorts: 2, Configure: configure}); err != nil {
		return err
	}
	if err := c.cluster.StartAll(); err != nil {
		return err
	}
	if c.client, err = kgo.NewClient(kgo.SeedBrokers(c.cluster.Addresses()[0]), kgo.RecordPartitioner(kgo.ManualPartitioner())); err != nil {
		return err
	}
	return testkit.Poll(ctx, "the group coordinator", func() error {
		found := kadm.NewClient(c.client).FindGroupCoordinators(ctx, groupName(0))[groupName(0)]
		if found.Err == nil && found.NodeID > 0 {
			n := c.cluster.Nodes()[found.NodeID-1]
			c.measured = n
			c.tlsAddress, c.admin = n.SpareAddress(tlsPort), n.SpareAddress(adminPort)
			return nil
		}
		return errors.Join(errors.New("no broker is the coordinator"), found.Err)
	}, testkit.Within(waitTimeout), testkit.Every(100*time.Millisecond))
}

// writeKeyStore writes a broker's key and certificate, and returns the configuration of a client that trusts them.
func writeKeyStore(path string) (*tls.Config, error) {
	ca, err := tlsconf.NewDevCA("sizing", time.Now)
	if err != nil {
		return nil, err
	}
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "broker", Hosts: []string{"127.0.0.1"}, Server: true})
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca.Certificate())
	return &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"}, os.WriteFile(path, pair.Joined(), 0o600)
}

func (c *fixture) close() {
	if c.client != nil {
		c.client.Close()
	}
	if c.cluster != nil {
		c.cluster.Close()
	}
	for _, conn := range c.held {
		conn.Close()
	}
}
