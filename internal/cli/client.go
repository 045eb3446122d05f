package cli

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/clientconf"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/ops"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// client returns the connection settings. They come from the command line, the --command-config file and the environment.
func (e *env) client() (*clientconf.Client, error) {
	if e.conf != nil {
		return e.conf, nil
	}
	if e.asNode != "" && e.commandConfig == "" && len(e.properties) == 0 {
		return e.nodeClient()
	}
	var more []config.Property
	pairs, err := keyValues(e.properties)
	if err != nil {
		return nil, err
	}
	for _, kv := range pairs {
		if !clientconf.Known(kv[0]) {
			return nil, badUsage("-X: unsupported client property %s", kv[0])
		}
		more = append(more, config.Property{Name: kv[0], Value: kv[1]})
	}
	c, err := clientconf.Load(e.commandConfig, more, clientconf.Options{Getenv: e.getenv})
	if err != nil {
		return nil, &failure{what: "cannot use the client's properties", why: err.Error()}
	}
	if e.bootstrap == "" {
		e.bootstrap = cmp.Or(c.BootstrapServers, defaultBootstrap)
	}
	for _, w := range c.Warnings {
		fmt.Fprintln(e.stderr, "barnabas: warning:", w)
	}
	e.conf = c
	return c, nil
}

// nodeClient returns the settings that the broker named by --as-node uses to connect to other brokers.
func (e *env) nodeClient() (*clientconf.Client, error) {
	o := config.Options{File: e.asNode, Environ: os.Environ(), SecureListeners: true}
	if e.asNode == "env" {
		o.File, o.MapEnvironment = "", true
	}
	c, err := config.Load(o)
	if err == nil {
		e.conf, err = clientconf.AsNode(c)
	}
	if err != nil {
		return nil, &failure{what: "cannot connect as the node of " + e.asNode, why: err.Error()}
	}
	e.bootstrap, e.nodeID = cmp.Or(e.bootstrap, e.conf.BootstrapServers), c.Broker().NodeID
	return e.conf, nil
}

// connect creates a client. The client does not open a connection until its first request.
func (e *env) connect(opts ...kgo.Opt) (*kgo.Client, error) {
	c, err := e.client()
	if err != nil {
		return nil, err
	}
	cl, err := kgo.NewClient(slices.Concat(ops.ClientOptions(e.timeout), []kgo.Opt{kgo.SeedBrokers(splitList(e.bootstrap)...)}, c.Kgo(), opts)...)
	if err != nil {
		return nil, &failure{what: "cannot use these settings", why: err.Error()}
	}
	return cl, nil
}

// withAdmin connects to the cluster and calls fn once with an admin client. The context of fn expires after --timeout.
func (e *env) withAdmin(fn func(ctx context.Context, c *admin) error) error {
	return e.pollWithAdmin(0, 0, func(ctx context.Context, a *admin) (bool, error) { return true, fn(ctx, a) })
}

// pollWithAdmin calls fn with an admin client every interval, until fn reports done or the duration patience has elapsed. Each
// call is limited by --timeout. Transient errors, such as those from a restarting broker, do not end the loop early.
func (e *env) pollWithAdmin(interval, patience time.Duration, fn func(ctx context.Context, a *admin) (done bool, err error)) error {
	cl, err := e.connect()
	if err != nil {
		return err
	}
	a := &admin{Client: kadm.NewClient(cl), raw: cl, env: e, timeoutMs: int32(min(e.timeout.Milliseconds(), 1<<31-1))}
	defer a.close()
	a.SetTimeoutMillis(a.timeoutMs)
	for deadline := time.Now().Add(patience); ; {
		ctx, cancel := context.WithTimeout(e.ctx, e.timeout)
		done, err := fn(ctx, a)
		cancel()
		passes := err == nil || e.isUnreachable(err) || kerr.IsRetriable(err)
		if done || !passes || !time.Now().Before(deadline) {
			return err
		}
		select {
		case <-e.ctx.Done():
			return e.ctx.Err()
		case <-time.After(interval):
		}
	}
}

// admin is the kadm client, plus the underlying kgo client for the requests that kadm does not cover.
type admin struct {
	*kadm.Client
	raw       *kgo.Client
	timeoutMs int32

	env  *env
	once sync.Once
	ops  *ops.Cluster // created by the first call of cluster
}

// client returns the client for the functions of package ops.
func (a *admin) client() ops.Client { return ops.NewClient(a.raw) }

// cluster returns the operations on the brokers and replicas of the cluster.
func (a *admin) cluster() *ops.Cluster {
	a.once.Do(func() { a.ops = ops.NewCluster(a.client(), a.env.timeout, a.env.connect) })
	return a.ops
}

// close ends all connections.
func (a *admin) close() {
	a.raw.Close()
	a.cluster().Close()
}

// topics returns the metadata of the named topics, or of all topics if no name is given. It returns an error if a named
// topic does not exist.
func (a *admin) topics(ctx context.Context, names ...string) (kadm.Metadata, error) {
	m, err := a.Metadata(ctx, names...)
	if err != nil {
		return m, wrapFailure(err, "cannot list topics")
	}
	for _, name := range names {
		if t := m.Topics[name]; t.Err != nil {
			return m, wrapFailure(t.Err, "cannot read topic %s", name)
		}
	}
	return m, nil
}

// request sends a kmsg request and returns the response as type T.
func request[T kmsg.Response](ctx context.Context, a *admin, req kmsg.Request) (T, error) {
	resp, err := a.raw.Request(ctx, req)
	if err != nil {
		var none T
		return none, err
	}
	return resp.(T), nil
}
