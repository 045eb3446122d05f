package console

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/request"
)

// oneBroker is a connection to a cluster whose only broker has an IPv6 address.
type oneBroker struct{ leaderless }

func (oneBroker) Request(context.Context, kmsg.Request) (kmsg.Response, error) {
	return &kmsg.DescribeClusterResponse{Brokers: []kmsg.DescribeClusterResponseBroker{{Host: "::1", Port: 9092}}}, nil
}

func TestIPv6AddressOfABrokerHasBrackets(t *testing.T) {
	c := &cluster{ctx: t.Context(), conns: map[int32]*brokerConn{}, options: &Options{
		Connect: func(context.Context, *request.Caller, int32) (Conn, error) { return oneBroker{}, nil }}}
	if info, err := c.describe(); err != nil || info.Brokers[0].Address != "[::1]:9092" {
		t.Errorf("got %+v, %v", info, err)
	}
}
