package session

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/strimzi/secrets"
	"github.com/barnabas-broker/barnabas/internal/client/clientconf"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// ClientConfig returns the connection settings. They come from the command line, and from a profile or else from the
// --command-config file and the environment.
func (e *Env) ClientConfig() (*clientconf.Client, error) {
	if e.Config != nil {
		return e.Config, nil
	}
	fromProfile, err := e.useProfile()
	if err != nil {
		return nil, err
	}
	if e.AsNode != "" && e.CommandConfig == "" && len(e.Properties) == 0 {
		return e.interBrokerClientConfig()
	}
	more, err := e.PropertyFlags()
	if err != nil {
		return nil, err
	}
	file := e.CommandConfig
	if e.ToolProperties != nil {
		file, more = "", e.ToolProperties
	}
	c, err := clientconf.Load(file, append(fromProfile, more...), clientconf.Options{Getenv: e.Getenv, Network: e.Network})
	if err != nil {
		return nil, &Failure{What: "cannot use the client's properties", Cause: err}
	}
	if cmp.Or(e.Bootstrap, c.BootstrapServers, e.Controllers) == "" {
		e.addressErr = e.checkDefaultAddress()
	}
	if e.Bootstrap == "" {
		e.Bootstrap = cmp.Or(c.BootstrapServers, DefaultBootstrap)
	}
	for _, w := range c.Warnings {
		fmt.Fprintln(e.Stderr, "barnabas: warning:", w)
	}
	e.Config = c
	return c, nil
}

// PropertyFlags returns the client properties of the command line. It rejects a key that has no effect.
func (e *Env) PropertyFlags() (properties []config.Property, err error) {
	pairs, err := cmdline.KeyValues(e.Properties)
	if err != nil {
		return nil, err
	}
	for _, kv := range pairs {
		if !clientconf.Known(kv[0]) {
			return nil, cmdline.Usagef("-X: unsupported client property %s", kv[0])
		}
		properties = append(properties, config.Property{Name: kv[0], Value: kv[1]})
	}
	// A file or a profile may have the JAAS login of another user, such as the administrator. That login would take precedence,
	// and the command would not run as the user that the command line names.
	if slices.ContainsFunc(properties, func(p config.Property) bool { return p.Name == "sasl.username" }) {
		properties = slices.Insert(properties, 0, config.Property{Name: "sasl.jaas.config"})
	}
	return properties, nil
}

// interBrokerClientConfig returns the settings that the broker named by --as-node uses to connect to other brokers.
func (e *Env) interBrokerClientConfig() (*clientconf.Client, error) {
	o := config.Options{File: e.AsNode, Environ: os.Environ(), ForClient: true, SecureListeners: true, Providers: secrets.Providers()}
	if e.AsNode == "env" {
		o.File, o.MapEnvironment = "", true
	}
	c, err := config.Load(o)
	if err == nil && e.Controllers != "" {
		e.Config, err = clientconf.AsNodeAtControllers(e.Network, c)
	} else if err == nil {
		e.Config, err = clientconf.AsNode(e.Network, c)
	}
	if err != nil {
		return nil, &Failure{What: "cannot connect as the node of " + e.AsNode, Cause: err}
	}
	e.Bootstrap, e.NodeID = cmp.Or(e.Bootstrap, e.Config.BootstrapServers), c.Broker().NodeID
	return e.Config, nil
}

// Addresses returns the bootstrap servers, each as host:port.
func (e *Env) Addresses() []string { return config.BootstrapAddresses(e.Bootstrap) }

// FindCluster finds the bootstrap servers that respond, if there are several, and waits as [Env.ClusterWait] says. Later calls
// return the result of the first.
func (e *Env) FindCluster() error {
	c, err := e.ClientConfig()
	if err != nil {
		return err
	}
	if e.addressErr != nil {
		return e.addressErr
	}
	e.findSeeds.Do(func() {
		if e.ClusterWait > 0 {
			e.seedsErr = WrapFailure(e.awaitCluster(), "cannot connect to the cluster")
		} else {
			e.seeds = respondingSeeds(e.Ctx, c.Dialer(e.Timeout), e.Addresses(), e.Timeout/4)
		}
	})
	return e.seedsErr
}

// Connect calls FindCluster, and creates a client. The client does not open a connection until its first request.
func (e *Env) Connect(opts ...kgo.Opt) (*kgo.Client, error) {
	if err := e.FindCluster(); err != nil {
		return nil, err
	}
	return e.newClient(opts...)
}

func (e *Env) newClient(opts ...kgo.Opt) (*kgo.Client, error) {
	settings := *e.Config
	if settings.Mechanism != nil {
		settings.Mechanism = timedMechanism{Mechanism: settings.Mechanism, timeout: e.Timeout}
	}
	connection := []kgo.Opt{kgo.SeedBrokers(e.seeds...), kgo.Dialer(e.dialer(e.Config))}
	cl, err := kgo.NewClient(slices.Concat(ops.ClientOptions(e.Timeout), settings.Kgo(), connection, opts)...)
	if err != nil {
		return nil, &Failure{What: "cannot use these settings", Cause: err}
	}
	return cl, nil
}

// WrapConnections returns an option for Connect that passes each new connection through wrap, above TLS.
func (e *Env) WrapConnections(wrap func(net.Conn) net.Conn) kgo.Opt {
	return kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := e.dialer(e.Config)(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return wrap(conn), nil
	})
}

// timedMechanism limits the wait for a KDC or an issuer of tokens. The client library does not pass a request's context to a login.
type timedMechanism struct {
	sasl.Mechanism
	timeout time.Duration
}

// Authenticate implements [sasl.Mechanism].
func (m timedMechanism) Authenticate(ctx context.Context, address string) (sasl.Session, []byte, error) {
	ctx, cancel := context.WithTimeout(ctx, m.timeout)
	defer cancel()
	return m.Mechanism.Authenticate(ctx, address)
}

// WithAdmin connects to the cluster and calls fn once with an admin client. The context of fn expires after --timeout.
func (e *Env) WithAdmin(fn func(ctx context.Context, c *ops.Admin) error) error {
	if e.Controllers != "" {
		return e.withControllers(fn)
	}
	return e.PollWithAdmin(0, 0, func(ctx context.Context, a *ops.Admin) (bool, error) { return true, fn(ctx, a) })
}

// maxPollRest is the longest pause of PollWithAdmin after a slow attempt.
const maxPollRest = 3 * time.Second

// PollWithAdmin calls fn with an admin client every interval, until fn reports done or timeout has elapsed. Each
// call is limited by --timeout. Transient errors, such as those from a restarting broker, do not end the loop early.
func (e *Env) PollWithAdmin(interval, timeout time.Duration, fn func(ctx context.Context, a *ops.Admin) (done bool, err error), opts ...kgo.Opt) error {
	cl, err := e.Connect(opts...)
	if err != nil {
		return err
	}
	a := ops.NewAdmin(cl, e.Timeout, e.Connect)
	defer a.Close()
	for deadline := time.Now().Add(timeout); ; {
		began := time.Now()
		ctx, cancel := context.WithTimeout(e.Ctx, e.Timeout)
		done, err := fn(ctx, a)
		cancel()
		passes := err == nil || e.IsUnreachable(err) || kerr.IsRetriable(err)
		if done || !passes || !time.Now().Before(deadline) {
			return err
		}
		// An attempt can ask all brokers, and must not keep a slow cluster busy.
		rest := min(2*time.Since(began), maxPollRest, time.Until(deadline))
		if err := pace.Sleep(e.Ctx, max(interval, rest)); err != nil {
			return err
		}
	}
}

// ForEach calls fn with each name, in order, until it returns an error. Each call has all of --timeout, so that a command
// does not fail only because a cluster has thousands of groups or topics.
func (e *Env) ForEach(names []string, fn func(ctx context.Context, name string) error) error {
	for _, name := range names {
		ctx, cancel := context.WithTimeout(e.Ctx, e.Timeout)
		err := fn(ctx, name)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

// WarnOfEavesdroppers prints a warning before a password-equivalent secret is sent over the network unencrypted.
func (e *Env) WarnOfEavesdroppers() {
	if e.Config == nil || e.Config.Protocol.TLS() {
		return
	}
	if slices.ContainsFunc(e.Addresses(), func(server string) bool { return !isLoopback(server) }) {
		fmt.Fprintln(e.Stderr, "barnabas: warning: the connection is not encrypted; an eavesdropper could log in as the user")
	}
}
