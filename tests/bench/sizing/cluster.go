package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	nodes       = 3
	waitTimeout = 15 * time.Minute
)

// cluster is three nodes. The measured one coordinates all groups and gets all connections.
type cluster struct {
	brokers      [nodes]*peers.Broker
	releasePorts func()
	client       *kgo.Client
	trust        *tls.Config

	measured   *peers.Broker
	measuredID int32
	admin      string // its administration port
	tlsAddress string // its listener with TLS

	held       []*peers.Conn
	batchBytes int64 // written to connectionsTopic
}

func (c *cluster) start(ctx context.Context, dir string) error {
	cache, err := peers.OpenCache(os.Stderr)
	if err != nil {
		return err
	}
	program, err := cache.Barnabas()
	if err != nil {
		return err
	}
	keyStore := filepath.Join(dir, "broker.pem")
	if c.trust, err = writeKeyStore(keyStore); err != nil {
		return err
	}
	var ports []int // for clients, controllers, clients with TLS, and administration
	if ports, c.releasePorts, err = peers.HoldPorts(4 * nodes); err != nil {
		return err
	}
	address := func(kind, node int) string { return fmt.Sprint("127.0.0.1:", ports[kind*nodes+node]) }
	var errs [nodes]error
	var wg sync.WaitGroup
	for i := range nodes {
		config := peers.CombinedNode(i+1, ports[:2*nodes])
		config["listeners"] += ",SSL://" + address(2, i)
		config["advertised.listeners"] += ",SSL://" + address(2, i)
		config["listener.security.protocol.map"] += ",SSL:SSL"
		maps.Copy(config, map[string]string{
			"ssl.keystore.type": "PEM", "ssl.keystore.location": keyStore, "barnabas.admin.listener": address(3, i),
			"offsets.topic.num.partitions": "1", "offsets.topic.replication.factor": "3", "auto.leader.rebalance.enable": "false",
			// The members send no heartbeats, and a busy machine must not move the coordinator.
			"group.consumer.session.timeout.ms": "3600000", "group.consumer.max.session.timeout.ms": "3600000", "broker.session.timeout.ms": "120000",
		})
		options := peers.BrokerOptions{Dir: filepath.Join(dir, fmt.Sprint(i+1)), Program: program, Port: ports[i], Config: config}
		wg.Go(func() { c.brokers[i], errs[i] = cache.StartBroker(peers.Barnabas, options) })
	}
	wg.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		return err
	}
	if c.client, err = kgo.NewClient(kgo.SeedBrokers(address(0, 0)), kgo.RecordPartitioner(kgo.ManualPartitioner())); err != nil {
		return err
	}
	return testkit.Poll(ctx, "the group coordinator", func() error {
		found := kadm.NewClient(c.client).FindGroupCoordinators(ctx, groupName(0))[groupName(0)]
		if found.Err == nil && found.NodeID > 0 {
			i := int(found.NodeID) - 1
			c.measured, c.measuredID = c.brokers[i], found.NodeID
			c.tlsAddress, c.admin = address(2, i), address(3, i)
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

func (c *cluster) close() {
	if c.client != nil {
		c.client.Close()
	}
	for _, b := range c.brokers {
		if b != nil {
			b.Kill()
			b.Close()
		}
	}
	for _, conn := range c.held {
		conn.Close()
	}
	if c.releasePorts != nil {
		c.releasePorts()
	}
}
