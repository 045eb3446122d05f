package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/zkstore"
)

// addZooKeeperFlag declares --zookeeper, which scripts for Kafka 2 use. The tool finds a broker there, and sends its requests to that.
func (e *env) addZooKeeperFlag(f *toolFlags) {
	f.String(&e.zooKeeper, "zookeeper", 0, "HOST:PORT,.../PATH", "connect to a PLAINTEXT listener that is registered in this ZooKeeper")
	f.NotEmpty()
}

func (e *env) zooKeeperOptions() (zkstore.Options, error) {
	c, err := config.Load(config.Options{Overrides: []string{"zookeeper.connect=" + e.zooKeeper},
		Environ: []string{"KAFKA_OPTS=" + e.Getenv("KAFKA_OPTS")}, SecureListeners: true})
	if err != nil {
		return zkstore.Options{}, err
	}
	options, err := node.ZooKeeperOptions(c)
	options.ConnectTimeout = e.ClusterWait
	options.SetACL = options.SASL != nil || options.TLS != nil // a tool with an identity must not create open znodes
	return options, err
}

// bootstrapFromZooKeeper waits for a broker of the cluster in --zookeeper, and makes it the bootstrap server.
func (e *env) bootstrapFromZooKeeper() error {
	options, err := e.zooKeeperOptions()
	if err != nil {
		return err
	}
	for began := time.Now(); time.Since(began) < e.ClusterWait; time.Sleep(brokerPollInterval) {
		ctx, cancel := context.WithTimeout(e.Ctx, e.ClusterWait)
		clusterID, endpoints, err := zkstore.FindBrokers(ctx, options)
		cancel()
		if err != nil {
			return err
		}
		addresses := plaintextAddresses(endpoints)
		if len(addresses) == 0 && len(endpoints) > 0 {
			return errors.New("--zookeeper: the brokers have no PLAINTEXT listener; use --bootstrap-server and --command-config")
		}
		for _, address := range addresses {
			if isBrokerOf(e.Ctx, address, clusterID) {
				e.Bootstrap = address
				return nil
			}
		}
	}
	return errors.New("--zookeeper: no broker is registered with an address that responds; use --bootstrap-server")
}

// plaintextAddresses returns the addresses of PLAINTEXT listeners. Those on loopback come last: in a container, they reach only one broker.
func plaintextAddresses(endpoints []metadata.Endpoint) []string {
	var remote, local []string
	for _, p := range endpoints {
		address := net.JoinHostPort(p.Host, strconv.Itoa(int(p.Port)))
		switch {
		case p.SecurityProtocol != metadata.Plaintext:
		case p.Host == "localhost" || net.ParseIP(p.Host).IsLoopback():
			local = append(local, address)
		default:
			remote = append(remote, address)
		}
	}
	return append(remote, local...)
}

// isBrokerOf reports whether a broker of the cluster responds at an address. From this machine, an advertised address such as
// localhost:9092 may lead to another cluster, whose topics the tool must not change.
func isBrokerOf(ctx context.Context, address, clusterID string) bool {
	cl, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.RequestRetries(0))
	if err != nil {
		return false
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	m, err := kadm.NewClient(cl).BrokerMetadata(ctx)
	return err == nil && m.Cluster == clusterID
}

// setsOnlyPasswords reports whether a change of kafka-configs sets SCRAM passwords of one user, and nothing else.
func (t *quotaTarget) setsOnlyPasswords(add, del []string) bool {
	isOneUser := slices.Equal(t.types, []string{"users"}) && len(t.names) == 1 && t.names[0] != ""
	return isOneUser && len(add) > 0 && len(del) == 0 && countPasswords(add) == len(add)
}

// setPasswordsInZooKeeper needs no broker: scripts create the first users before the brokers start.
func (e *env) setPasswordsInZooKeeper(user string, add []string) error {
	pairs, err := cmdline.KeyValues(add)
	if err != nil {
		return err
	}
	passwords, err := parsePasswords(pairs)
	if err != nil {
		return err
	}
	credentials := map[metadata.ScramMechanism]*metadata.ScramCredential{}
	for _, p := range passwords {
		if p.Password == "" || p.Iterations > ops.ScramMaxIterations {
			return cmdline.Usagef("%s needs a password, and at most %d iterations", p.Mechanism, ops.ScramMaxIterations)
		}
		c := auth.DeriveScram(auth.ScramHash(p.Mechanism), p.Password, auth.NewScramSalt(), int32(p.Iterations))
		credentials[metadata.ScramMechanism(p.Mechanism)] = &metadata.ScramCredential{
			Salt: c.Salt, StoredKey: c.StoredKey, ServerKey: c.ServerKey, Iterations: c.Iterations}
	}
	options, err := e.zooKeeperOptions()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(e.Ctx, e.ClusterWait)
	defer cancel()
	if err := zkstore.SetCredentials(ctx, options, user, credentials); err != nil {
		return err
	}
	fmt.Fprintf(e.Stdout, "Completed updating config for entity: user-principal '%s'.\n", user)
	return nil
}
