package brokerclient

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Connection is a connection to another broker.
type Connection struct {
	*interbroker.Conn
	timeout time.Duration   // limit for one request, on top of a fetch's MaxWaitMillis
	closed  <-chan struct{} // ready when this broker has closed the connection
}

// Fetch implements replication.LeaderConnection.
func (c Connection) Fetch(ctx context.Context, r *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(r.MaxWaitMillis)*time.Millisecond+c.timeout)
	defer cancel()
	if err := c.LowerVersion(r); err != nil {
		return nil, err
	}
	// Older versions carry the follower's id in ReplicaID, and Apache Kafka rejects them if ReplicaState is set.
	if r.Version < 15 {
		r.ReplicaID, r.ReplicaState = r.ReplicaState.ID, kmsg.NewFetchRequestReplicaState()
	}
	response, err := c.RequestReusing(ctx, r)
	if err != nil {
		return nil, err
	}
	return response.(*kmsg.FetchResponse), nil
}

// ListOffsets implements replication.LeaderConnection.
func (c Connection) ListOffsets(ctx context.Context, r *kmsg.ListOffsetsRequest) (*kmsg.ListOffsetsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	response, err := c.Request(ctx, r)
	if err != nil {
		return nil, err
	}
	return response.(*kmsg.ListOffsetsResponse), nil
}

// DescribeCompaction implements replication.LeaderConnection.
func (c Connection) DescribeCompaction(ctx context.Context, r metadata.CompactionRequest) ([]metadata.ReplicaCompaction, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	states, err := adminapi.DescribeCompaction.Call(ctx, c, r)
	if errors.Is(err, adminapi.ErrNotSupported) {
		return nil, errors.ErrUnsupported
	}
	return states, err
}

// ReadCopy implements replication.RepairConnection.
func (c Connection) ReadCopy(ctx context.Context, r metadata.CopyRequest) (metadata.ReplicaCopy, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	found, err := adminapi.ReadCopy.Call(ctx, c, r)
	if rejection, ok := errors.AsType[*adminapi.Error](err); ok {
		return found, protocol.Errorf(protocol.ErrorCode(rejection.Code.Code), "%v", rejection)
	}
	if errors.Is(err, adminapi.ErrNotSupported) {
		return found, errors.ErrUnsupported
	}
	return found, err
}

// OpenStream opens a replica stream to a leader. brokerEpoch is that of this broker's registration.
func (p *Pool) OpenStream(ctx context.Context, leader int32, brokerEpoch int64) (interbroker.ReplicaStream, error) {
	c, err := p.ConnectToLeader(ctx, leader)
	if err != nil {
		return interbroker.ReplicaStream{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	asked := adminapi.ReplicaStream{Version: protocol.StreamVersion, Broker: p.NodeID, BrokerEpoch: brokerEpoch}
	if _, err := adminapi.OpenReplicaStream.Call(ctx, c, asked); err != nil {
		c.Close()
		return interbroker.ReplicaStream{}, err
	}
	return c.AsReplicaStream(c.timeout), nil
}
