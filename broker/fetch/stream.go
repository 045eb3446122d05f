package fetch

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// stream is the leader's end of a replica stream: a connection on which the leader sends records to a follower without Fetch requests
// (docs/decisions/0010-replica-stream.md). The [replication.StreamSender] builds the frames. stream adds the work that the Fetch handler
// would otherwise do: authorization, the audit log, the count for the replication throttle, and the metrics.
type stream struct {
	h      *Handlers
	opened *network.Request // identifies the sender of the opening request, for authorization and the audit log
	sender *replication.StreamSender
	rack   *request.RackMeter
	ctx    context.Context // ends when the connection is closed and no more frames are read
	cancel context.CancelFunc

	attachments []network.Attachment // used only by Run
}

var errStreamNotAllowed = protocol.Errorf(protocol.ErrClusterAuthorizationFailed, "A replica stream needs ClusterAction on the cluster.")

// OpenStream turns the connection of r into a replica stream; see [adminapi.OpenReplicaStream]. It returns an error if the client lacks
// ClusterAction, if the request is invalid, or if this broker does not use streams. The caller responds to r in either case.
func (h *Handlers) OpenStream(r *network.Request, in adminapi.ReplicaStream) error {
	s := &stream{h: h, rack: request.ClientOf(r).Rack, opened: r.Origin()}
	switch {
	case !s.isAllowed():
		return errStreamNotAllowed
	case in.Version != protocol.StreamVersion:
		return protocol.Errorf(protocol.ErrInvalidRequest, "This broker has version %d of the replica stream.", protocol.StreamVersion)
	case in.Broker < 0 || in.Broker == h.NodeID:
		return protocol.Errorf(protocol.ErrInvalidRequest, "Broker %d cannot follow this one.", in.Broker)
	case !h.Config().Broker().Replication.UsesStreams || !h.Image().HasReplicaStreams():
		return protocol.Errorf(protocol.ErrInvalidRequest, "This broker replicates by Fetch alone.")
	}
	err := r.Upgrade(func() network.FrameHandler {
		s.rack.NoteBroker(in.Broker)
		s.sender = h.Replicas.NewStreamSender(in.Broker, in.BrokerEpoch)
		s.ctx, s.cancel = context.WithCancel(context.Background())
		return s
	})
	if err != nil {
		return protocol.Errorf(protocol.ErrInvalidRequest, "No replica stream can be opened: %v.", err)
	}
	request.ExemptFromQuota(r)
	return nil
}

// isAllowed reports whether the principal may replicate now. It is called for each frame in both directions, because the ACLs can change
// while the stream is open.
//
// In dry run mode (acl.Options.DryRun), a denied operation is normally recorded and then allowed. isAllowed still returns false for it.
// The follower then falls back to Fetch requests, which are allowed and record each denial.
func (s *stream) isAllowed() bool {
	if s.h.Decide(s.opened, acl.ClusterAction, acl.Cluster()).Denied() {
		s.h.Authorize(s.opened, acl.ClusterAction, acl.Cluster()) // logs and audits the denial
		return false
	}
	return true
}

// Receive implements [network.FrameHandler].
func (s *stream) Receive(frame []byte) error {
	if !s.isAllowed() {
		return errStreamNotAllowed
	}
	s.rack.NoteRequest()
	s.rack.CountFrame(len(frame))
	return s.sender.Receive(frame)
}

// Run implements [network.FrameHandler].
func (s *stream) Run() {
	_ = s.sender.Run(s.ctx, s.send) // its error is a denial, which has been logged, or the end of the connection
	// Close the connection, and wait until the reading goroutine has called Close. Until then, Receive may still use the sender.
	s.opened.Conn.Abort()
	<-s.ctx.Done()
	s.sender.Close()
}

// Close implements [network.FrameHandler].
func (s *stream) Close() { s.cancel() }

// send writes one frame to the follower, and returns when the socket has taken it. The regions of the frame are released in any case.
func (s *stream) send(frame *replication.StreamFrame) error {
	if !s.isAllowed() {
		for i := range frame.Records {
			frame.Records[i].Region.Release()
		}
		return errStreamNotAllowed
	}
	image, now := s.h.Image(), time.Now()
	s.attachments = s.attachments[:0]
	bytes := int64(0)
	for i := range frame.Records {
		records := &frame.Records[i]
		_ = s.h.AuditAccess(s.opened, image, acl.ClusterAction, records.Partition.Topic) // it does not fail for a follower
		s.h.sending.Record(records.Partition.TopicPartition, records.Size, now)
		records.Partition.Traffic.ReplicationBytesOut.Add(records.Size)
		bytes += records.Size
		if records.Region.Size() > 0 {
			s.attachments = append(s.attachments, network.Attachment{At: records.At, Region: records.Region})
		}
	}
	s.h.Metrics.ReplicationBytesOut.Add(bytes)
	s.rack.CountFrame(int(binary.BigEndian.Uint32(frame.Bytes)))
	return s.opened.Conn.Push(frame.Bytes, s.attachments)
}
