package ops

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// mixedCluster is a cluster on ZooKeeper. Any request for versions reaches a broker that lists DescribeQuorum, but that
// request itself goes to the controller, broker 2.
type mixedCluster struct{ controllerHasAPI bool }

var errRequestNotSent = errors.New("the request was not sent")

func versionsWithQuorum(has bool) *kmsg.ApiVersionsResponse {
	resp := kmsg.NewPtrApiVersionsResponse()
	if has {
		resp.ApiKeys = []kmsg.ApiVersionsResponseApiKey{{ApiKey: kmsg.DescribeQuorum.Int16()}}
	}
	return resp
}

func (mixedCluster) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	if req.Key() == kmsg.ApiVersions.Int16() {
		return versionsWithQuorum(true), nil
	}
	return nil, errRequestNotSent
}

func (mixedCluster) RequestSharded(context.Context, kmsg.Request) []kgo.ResponseShard {
	return []kgo.ResponseShard{{Meta: kgo.BrokerMetadata{NodeID: 2}, Err: errRequestNotSent}}
}

func (c mixedCluster) RequestBroker(_ context.Context, id int32, _ kmsg.Request) (kmsg.Response, error) {
	return versionsWithQuorum(id != 2 || c.controllerHasAPI), nil
}

func TestMixedClusterOnZooKeeperHasNoQuorum(t *testing.T) {
	if q, err := ReadQuorum(t.Context(), mixedCluster{}); q != nil || err != nil {
		t.Errorf("the controller lacks the API: %v, %v", q, err)
	}
	if _, err := ReadQuorum(t.Context(), mixedCluster{controllerHasAPI: true}); !errors.Is(err, errRequestNotSent) {
		t.Errorf("the request fails for another reason: %v", err)
	}
}

// startingCluster is a cluster on ZooKeeper whose brokers do not list their controller yet. The client then chooses no broker.
type startingCluster struct{ mixedCluster }

func (startingCluster) RequestSharded(context.Context, kmsg.Request) []kgo.ResponseShard {
	return []kgo.ResponseShard{{Meta: kgo.BrokerMetadata{NodeID: -1}, Err: errRequestNotSent}}
}

func TestUnknownControllerIsRetriable(t *testing.T) {
	_, err := ReadQuorum(t.Context(), startingCluster{})
	if !errors.Is(err, errRequestNotSent) || !kerr.IsRetriable(err) {
		t.Errorf("the error is %v, so --wait would end at once", err)
	}
}
