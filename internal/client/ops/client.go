package ops

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

// Client sends Kafka requests on behalf of one user. It chooses the version of each request. See [NewClient].
type Client interface {
	// Request sends a request that one broker handles.
	kmsg.Requestor
	// RequestSharded splits a request among the brokers that must handle it, such as the leaders of its partitions or the
	// coordinators of its groups. Each shard holds a part of the request, and its response or its error.
	RequestSharded(context.Context, kmsg.Request) []kgo.ResponseShard
	// RequestBroker sends a request to the broker with the given id.
	RequestBroker(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error)
}

// NewClient returns a Client that sends its requests through cl, with the retries that cl is configured for.
func NewClient(cl *kgo.Client) Client { return kgoClient{cl} }

type kgoClient struct{ *kgo.Client }

// RequestBroker implements Client.
func (c kgoClient) RequestBroker(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error) {
	return c.Broker(int(id)).RetriableRequest(ctx, req)
}

// ClientOptions returns the options of a kgo client for short operations. The client gives up on a request after timeout.
func ClientOptions(timeout time.Duration) []kgo.Opt {
	return []kgo.Opt{
		kgo.ClientID("barnabas"),
		adminapi.ClientOption(),
		kgo.DisableClientMetrics(),
		kgo.DialTimeout(timeout),
		kgo.RetryTimeout(timeout),
		kgo.RequestTimeoutOverhead(min(max(timeout, 100*time.Millisecond), 15*time.Minute)), // the range that kgo accepts
		kgo.RequestRetries(4),
		// A user is waiting, and the library's first backoff of 250 ms is longer than most commands take.
		kgo.RetryBackoffFn(func(n int) time.Duration { return min(time.Duration(n)*25*time.Millisecond, 250*time.Millisecond) }),
		kgo.MetadataMinAge(10 * time.Millisecond),
		kgo.RecheckPreferredReplicaInterval(time.Minute), // by default a consumer waits 30 minutes for a follower that has stopped
	}
}

// Cluster reads and changes the brokers and replicas of a cluster. It is safe for concurrent use.
type Cluster struct {
	client    Client
	connect   func(...kgo.Opt) (*kgo.Client, error)
	timeoutMs int32

	mu     sync.Mutex
	direct map[string]*kgo.Client // clients for single brokers, by address; see At
}

// NewCluster returns a Cluster that sends its requests through client. The controller may take up to timeout for a change.
// connect creates a further client of the same user, with additional options; it is called once for each broker that is
// asked directly. The caller must call Close.
func NewCluster(client Client, timeout time.Duration, connect func(...kgo.Opt) (*kgo.Client, error)) *Cluster {
	return &Cluster{
		client:    client,
		connect:   connect,
		timeoutMs: int32(min(timeout.Milliseconds(), math.MaxInt32)),
		direct:    map[string]*kgo.Client{},
	}
}

// At returns a requestor for the broker at the given address. It bypasses the client's own list of brokers, which comes
// from a single broker and may lack a broker that has just joined.
func (c *Cluster) At(address string) kmsg.Requestor {
	return requestorFunc(func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		cl, err := c.clientFor(address)
		if err != nil {
			return nil, err
		}
		return cl.SeedBrokers()[0].RetriableRequest(ctx, req)
	})
}

func (c *Cluster) clientFor(address string) (*kgo.Client, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.direct[address] == nil {
		cl, err := c.connect(kgo.SeedBrokers(address))
		if err != nil {
			return nil, err
		}
		c.direct[address] = cl
	}
	return c.direct[address], nil
}

// Close ends the connections to single brokers. The client that was given to NewCluster stays open.
func (c *Cluster) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cl := range c.direct {
		cl.Close()
	}
	clear(c.direct)
}

// requestorFunc is a function that sends requests.
type requestorFunc func(context.Context, kmsg.Request) (kmsg.Response, error)

// Request implements kmsg.Requestor.
func (f requestorFunc) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return f(ctx, req)
}

// AtBroker returns a requestor for the broker with the given id.
func AtBroker(client Client, id int32) kmsg.Requestor {
	return requestorFunc(func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		return client.RequestBroker(ctx, id, req)
	})
}

// Timed gives each request its own time limit, for a command or a response that can have many pages.
func Timed(to kmsg.Requestor, timeout time.Duration) kmsg.Requestor {
	return requestorFunc(func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return to.Request(ctx, req)
	})
}

// requestOf is a request whose response is a *R.
type requestOf[R any] interface {
	kmsg.Request
	RequestWith(context.Context, kmsg.Requestor) (*R, error)
}

// request sends a request. After a failure it returns an empty response, so the caller need not check the error first.
func request[R any](ctx context.Context, to kmsg.Requestor, req requestOf[R]) (*R, error) {
	resp, err := req.RequestWith(ctx, to)
	return orZero(resp), err
}

// requestShard is [request] for a request that one certain broker must handle, such as the coordinator of a group. It also returns
// that broker.
func requestShard[R any](ctx context.Context, client Client, req requestOf[R]) (*R, kgo.BrokerMetadata, error) {
	shard, missing := only(client.RequestSharded(ctx, req), nil)
	resp, _ := any(shard.Resp).(*R)
	return orZero(resp), shard.Meta, cmp.Or(missing, shard.Err)
}

// requestIfSupported is [request] for one broker. It returns kerr.UnsupportedVersion if that broker lacks the API. kgo has no
// exported error for this case, so after a failure the broker is asked for its APIs.
func requestIfSupported[R any](ctx context.Context, client Client, broker int32, req requestOf[R]) (*R, error) {
	resp, err := request(ctx, AtBroker(client, broker), req)
	if err != nil && lacksAPI(ctx, client, broker, req.Key()) {
		return resp, kerr.UnsupportedVersion
	}
	return resp, err
}

// only returns the entry of a response that must have exactly one. err is the error of the request.
func only[T any](entries []T, err error) (none T, _ error) {
	if err != nil || len(entries) != 1 {
		return none, cmp.Or(err, errNoResponse)
	}
	return entries[0], nil
}

// lacksAPI reports whether a broker responds that it does not have the API with the given key.
func lacksAPI(ctx context.Context, client Client, broker int32, key int16) bool {
	versions, err := request(ctx, AtBroker(client, broker), APIVersionsRequest())
	return err == nil && versions.ErrorCode == 0 && !hasAPI(versions, key)
}

func hasAPI(versions *kmsg.ApiVersionsResponse, key int16) bool {
	return slices.ContainsFunc(versions.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == key })
}
