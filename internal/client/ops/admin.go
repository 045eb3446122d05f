package ops

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Admin is the kadm client, plus the underlying kgo client for the requests that kadm does not cover. It is safe for
// concurrent use. Its own methods return an [Error]; some of them hide the method of kadm that has the same name.
type Admin struct {
	*kadm.Client
	Raw       *kgo.Client
	TimeoutMs int32 // for requests that carry a timeout for the broker

	cluster *Cluster
	target  kmsg.Requestor // gets the requests of AsClient: Raw, one broker, or the controllers
}

// NewAdmin returns an Admin that sends its requests through cl. timeout and connect are as for [NewCluster]. Close also
// closes cl.
func NewAdmin(cl *kgo.Client, timeout time.Duration, connect func(...kgo.Opt) (*kgo.Client, error)) *Admin {
	cluster := NewCluster(NewClient(cl), timeout, connect)
	a := &Admin{Client: kadm.NewClient(cl), Raw: cl, TimeoutMs: cluster.timeoutMs, cluster: cluster, target: cl}
	a.SetTimeoutMillis(a.TimeoutMs)
	return a
}

// AsClient returns the client for the functions of this package.
func (a *Admin) AsClient() Client { return adminClient{a.cluster.client, a} }

// adminClient sends the requests that any broker can handle to the target of an Admin.
type adminClient struct {
	Client
	admin *Admin
}

// Request implements Client.
func (c adminClient) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return c.admin.target.Request(ctx, req)
}

// usesControllers reports whether a client is connected to controllers, which know no records and serve no Metadata.
func usesControllers(client Client) bool {
	c, _ := client.(adminClient)
	_, isController := c.Client.(*controllerClient)
	return isController
}

// changeTimeoutMs returns how long the controller may take for a change.
func changeTimeoutMs(client Client) int32 {
	if c, isAdmin := client.(adminClient); isAdmin {
		return c.admin.TimeoutMs
	}
	return 10_000
}

// Cluster returns the operations on the brokers and replicas of the cluster.
func (a *Admin) Cluster() *Cluster { return a.cluster }

// Close ends all connections.
func (a *Admin) Close() {
	a.Raw.Close()
	a.cluster.Close()
}

// TopicMetadata returns the metadata of the named topics, or of all topics if no name is given. It returns an error if a named
// topic does not exist.
func (a *Admin) TopicMetadata(ctx context.Context, names ...string) (kadm.Metadata, error) {
	m, err := a.Metadata(ctx, names...)
	if err != nil && len(names) == 1 && errors.As(err, new(*kadm.AuthError)) {
		return m, wrapError(err, "cannot read topic %s", names[0])
	}
	if err != nil {
		return m, wrapError(err, "cannot list topics")
	}
	for _, name := range names {
		if t := m.Topics[name]; t.Err != nil {
			return m, wrapError(t.Err, "cannot read topic %s", name)
		}
	}
	return m, nil
}

// LogDirs describes the log directories of a broker.
func (a *Admin) LogDirs(ctx context.Context, broker int32) (kadm.DescribedLogDirs, error) {
	dirs, err := a.DescribeBrokerLogDirs(ctx, broker, nil)
	return dirs, wrapError(err, "cannot read the log directories of broker %d", broker)
}
