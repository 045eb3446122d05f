package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/base/fips"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/zkstore"
	"github.com/twmb/franz-go/pkg/sasl"
)

// zooKeeperOptions say how this broker connects to the ensemble that zookeeper.connect names.
func zooKeeperOptions(c *config.Config, logger *slog.Logger) (zkstore.Options, error) {
	b := c.Broker()
	login, err := zooKeeperLogin(c)
	if err != nil {
		return zkstore.Options{}, err
	}
	encryption, hasCertificate, err := zooKeeperTLS(c)
	if err != nil {
		return zkstore.Options{}, err
	}
	if b.ZooKeeper.SetACL && login == nil && !hasCertificate {
		return zkstore.Options{}, errors.New("zookeeper.set.acl=true: znodes can be protected only if the broker logs in to ZooKeeper, " +
			"with a Client section in the JAAS file or with a TLS client certificate")
	}
	return zkstore.Options{
		Connect: b.ZooKeeper.Connect, SessionTimeout: b.ZooKeeper.SessionTimeout, ConnectTimeout: b.ZooKeeper.ConnectionTimeout,
		TLS: encryption, SASL: login, SetACL: b.ZooKeeper.SetACL, Passwords: passwordEncoder(c), Logger: logger,
	}, nil
}

// passwordEncoder returns the encoder for passwords in dynamic settings, as configured by password.encoder.*.
func passwordEncoder(c *config.Config) zkstore.PasswordEncoder {
	text := func(key string) string {
		value, _ := c.Value("password.encoder." + key)
		return value
	}
	number := func(key string) int {
		n, _ := strconv.Atoi(text(key)) // checked by the configuration
		return n
	}
	return zkstore.PasswordEncoder{
		Secret: text("secret"), OldSecret: text("old.secret"), KeyFactory: text("keyfactory.algorithm"), Cipher: text("cipher.algorithm"),
		KeyLength: number("key.length"), Iterations: number("iterations"),
		IsPassword: func(key string) bool {
			k := config.LookupBroker(key)
			return k != nil && k.Sensitive()
		},
		IsRequired: func(key string) bool {
			return slices.ContainsFunc(authenticatingListeners(c.Broker(), true), func(l config.Listener) bool {
				return !l.Controller && c.IsSecurityKeyOf(l, key)
			})
		},
	}
}

// allocateZooKeeperBrokerID allocates a broker id in ZooKeeper, for a broker that has none.
func allocateZooKeeperBrokerID(ctx context.Context, c *config.Config, logger *slog.Logger) (int32, error) {
	options, err := zooKeeperOptions(c, logger)
	if err != nil {
		return -1, err
	}
	id, err := zkstore.DrawBrokerID(ctx, options, c.Broker().ZooKeeper.ReservedBrokerMaxID)
	if err != nil {
		return -1, fmt.Errorf("allocate a broker id in ZooKeeper: %w", withZooKeeperAdvice(err))
	}
	logger.Info("this broker got its id from ZooKeeper", "broker", id)
	return id, nil
}

// openZooKeeper opens the store on the ensemble that zookeeper.connect names.
func (n *Node) openZooKeeper(ctx context.Context, c *config.Config, running *atomic.Pointer[broker.Broker],
	decisions controller.Options, logger *slog.Logger) error {
	b := c.Broker()
	options, err := zooKeeperOptions(c, logger)
	if err != nil {
		return err
	}
	dialer := &zooKeeperDialer{listener: b.Listeners.InterBroker(), running: running}
	if dialer.listener == nil {
		return errors.New("inter.broker.listener.name names no listener")
	}
	dialer.configure(c)
	options.Dial = dialer.dial
	options.NodeID, options.ClusterID, options.Controller = n.logs.NodeID(), n.logs.ClusterID(), decisions
	options.RebalanceInterval, options.ImbalancePercentage = b.Replication.LeaderImbalanceCheckInterval, b.Replication.LeaderImbalancePercentage
	options.NoRebalance, options.NoTopicDeletion = !b.Replication.AutoLeaderRebalanceEnable, !b.Topics.DeleteEnable
	options.MoveVoters = moveVoters(b)
	options.RequireProtection = c.IsStrict()
	// Apache Kafka does not start on ZooKeeper with this protocol, so the file is not meant for a rollback.
	options.CloseIfNew = slices.Contains(b.Group.RebalanceProtocols, "consumer")
	giveUp := n.guardLostLogs(&options, b.LogDirs)
	opened, err := zkstore.Open(ctx, options)
	if moved, ok := errors.AsType[*zkstore.MovedError](err); ok {
		return moved
	}
	if IsIDInUse(err) {
		return err
	}
	var empty *zkstore.EmptyDiskError
	if errors.As(err, &empty) {
		return fmt.Errorf("%w. Mount the old disk, or start the other brokers first; if none of them is in the ISR, elect one by "+
			"`barnabas cluster elect TOPIC --unclean --execute`. To give the records up instead: %s", err, giveUp(empty.ClusterID).Bare())
	}
	if open, ok := errors.AsType[*zkstore.OpenZnodesError](err); ok {
		return checkZnodeProfile(c, open)
	}
	if ZooKeeperAdvice(err) != "" {
		return fmt.Errorf("open the metadata store: %w", withZooKeeperAdvice(err))
	}
	if err != nil {
		return fmt.Errorf("open the metadata store: %w (zookeeper.connect=%s; to use the embedded store, "+
			"which needs no ZooKeeper, start with --override zookeeper.connect=)",
			err, b.ZooKeeper.Connect)
	}
	if count := n.logs.Count(); count > 0 && opened.Image().TopicCount() == 0 {
		return errors.Join(
			fmt.Errorf("the data directories hold partitions (%d), but ZooKeeper at %s knows no topic: is the chroot path in zookeeper.connect correct?",
				count, b.ZooKeeper.Connect), opened.Close())
	}
	if err := n.storeDirCount(b.LogDirs); err != nil {
		logger.Warn("cannot store the number of data directories, so the next start may not notice that one was removed", "err", err)
	}
	if opened.Supports(metadata.NewGroups) != nil {
		logger.Info("this cluster is open to Apache Kafka's brokers, so it has no consumer (KIP-848), share or streams groups; " +
			"`barnabas cluster close-to-apache` turns them on, and ends the way back to Apache Kafka: no broker can be rolled back afterwards")
	}
	if effective := c.WithStored(opened.Image(), n.NodeID()); len(effective.DynamicSecurityKeys(*dialer.listener)) > 0 {
		dialer.configure(effective)
	}
	n.store = opened
	return nil
}

// IsIDInUse reports whether a start has failed because a running broker has the same id in ZooKeeper.
func IsIDInUse(err error) bool { return errors.As(err, new(*zkstore.IDInUseError)) }

// zooKeeperDialer connects the store to the inter-broker listeners. It has the settings of the file until the store has read the
// dynamic ones, and uses the broker's dialer once that runs.
type zooKeeperDialer struct {
	listener *config.Listener
	running  *atomic.Pointer[broker.Broker]
	early    atomic.Pointer[interbroker.Dialer] // nil while the settings do not load
}

// configure ignores errors, because the broker's start fails with those of the effective settings.
func (d *zooKeeperDialer) configure(c *config.Config) {
	var secret *interbroker.Secret // authenticates this broker on a PLAINTEXT listener
	if d.listener.Protocol == config.Plaintext {
		var err error
		if secret, err = interbroker.ClusterSecret(c.Broker()); err != nil {
			return
		}
	}
	if dialer, err := interbroker.NewDialer(nil, c, d.listener.Name, d.listener.Protocol, secret); err == nil {
		d.early.Store(dialer)
	}
}

func (d *zooKeeperDialer) dial(ctx context.Context, other *metadata.Broker) (zkstore.Conn, error) {
	endpoint, ok := other.Endpoint(d.listener.Name)
	if !ok {
		return nil, fmt.Errorf("broker %d has no listener %s, which is the inter-broker listener", other.ID, d.listener.Name)
	}
	current := d.early.Load()
	if b := d.running.Load(); b != nil {
		current = b.InterBroker()
	}
	if current == nil {
		return nil, fmt.Errorf("the settings of listener %s are not loaded yet", d.listener.Name)
	}
	conn, err := current.Connect(ctx, net.JoinHostPort(endpoint.Host, strconv.Itoa(int(endpoint.Port))))
	if err != nil {
		return nil, err // a nil *interbroker.Conn would be a non-nil zkstore.Conn
	}
	return conn, nil
}

// zooKeeperLogin returns the mechanism by which the broker logs in to ZooKeeper, from the section Client of the JAAS file. It is nil if
// there is no such section.
func zooKeeperLogin(c *config.Config) (sasl.Mechanism, error) {
	if strings.EqualFold(c.JVMProperty("zookeeper.sasl.client"), "false") {
		return nil, nil
	}
	file, err := c.JAASFile(auth.ReadFile)
	if err != nil {
		return nil, err
	}
	section := cmp.Or(c.JVMProperty("zookeeper.sasl.clientconfig"), "Client")
	entries := file[section]
	if len(entries) == 0 {
		return nil, nil
	}
	if strings.HasSuffix(entries[0].Module, "Krb5LoginModule") {
		login, err := interbroker.Kerberos(c, cmp.Or(c.JVMProperty("zookeeper.sasl.client.username"), "zookeeper"), entries)
		if err != nil {
			return nil, fmt.Errorf("log in to ZooKeeper by the section %s of the JAAS file: %w", section, err)
		}
		return login, nil
	}
	user, _ := entries[0].Option("username")
	password, _ := entries[0].Option("password")
	if user == "" || password == "" {
		return nil, fmt.Errorf("the section %s of the JAAS file, by which the broker logs in to ZooKeeper, has no username and password", section)
	}
	if err := fips.Reject("the login to ZooKeeper with DIGEST-MD5"); err != nil {
		return nil, fmt.Errorf("the section %s of the JAAS file: %w; use a client certificate", section, err)
	}
	return zkstore.Digest(user, password), nil
}

// zooKeeperTLS reads zookeeper.ssl.* and the equivalent system properties of ZooKeeper's own client. It returns a function
// that yields the TLS settings for a new connection, or nil if TLS is off.
func zooKeeperTLS(c *config.Config) (encryption func(host string) *tls.Config, hasCertificate bool, err error) {
	text := func(key, property string) string {
		value, _ := c.Value(key)
		if c.IsSet(key) {
			return value
		}
		return cmp.Or(c.JVMProperty(property), value)
	}
	if !strings.EqualFold(text("zookeeper.ssl.client.enable", "zookeeper.client.secure"), "true") {
		return nil, false, nil
	}
	verifyHost := !strings.EqualFold(c.JVMProperty("zookeeper.ssl.hostnameVerification"), "false")
	if c.IsSet("zookeeper.ssl.endpoint.identification.algorithm") {
		algorithm, _ := c.Value("zookeeper.ssl.endpoint.identification.algorithm")
		verifyHost = algorithm != ""
	}
	property := strings.NewReplacer("keystore", "keyStore", "truststore", "trustStore", "enabled.protocols", "enabledProtocols", "cipher.suites", "ciphersuites")
	o := tlsconf.ReadOptions(func(key string) (string, bool) {
		value := text("zookeeper."+key, "zookeeper."+property.Replace(key))
		return value, value != ""
	})
	o.StrongSuitesOnly = c.IsStrict()
	client, err := tlsconf.NewClient(o, verifyHost)
	if err != nil {
		return nil, false, fmt.Errorf("TLS to ZooKeeper: %w", err)
	}
	hostRule := tlsconf.HostRuleOf(c.IsStrict())
	return func(host string) *tls.Config { return hostRule.ForHost(client.Config(), host) }, o.KeystoreLocation != "", nil
}
