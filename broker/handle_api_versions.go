package broker

import (
	"slices"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// handleAPIVersions serves API key 18, v0-v5 (KIP-35, KIP-511, KIP-584, KIP-1242). It returns the APIs and versions that
// this broker serves. An unknown version of ApiVersions gets a response in the format of v0 with the supported range, so
// that the client can retry. If an authenticated client sends a cluster id or node id that differs from this broker's, the
// response makes it bootstrap again. Needs no ACL.
func (h *handlers) handleAPIVersions(r *network.Request) {
	var resp protocol.APIVersionsResponse
	if !r.API.Serves(r.Version) {
		resp.ErrorCode = protocol.ErrUnsupportedVersion
		resp.APIs = []protocol.APIVersionRange{{Key: r.Key, Min: r.API.Min, Max: r.API.Max}}
		r.Encoded = resp.AppendFrame(r.Encoded[:0], 0, r.CorrelationID)
		r.CountCode(resp.ErrorCode)
		r.ReplyEncoded()
		return
	}
	var req protocol.APIVersionsRequest
	if err := req.Decode(r.Version, r.Body); err != nil {
		r.HangUp(err)
		return
	}
	image := h.Image()
	resp.FinalizedFeaturesEpoch = -1
	valid := req.Valid(r.Version)
	if valid && r.Version >= 3 {
		c := request.ClientOf(r)
		c.SoftwareName, c.SoftwareVersion = string(req.ClientSoftwareName), string(req.ClientSoftwareVersion)
		if own, isOfBroker := r.Conn.Handler().(*client); isOfBroker {
			own.tracking.NoteSoftware(r)
		}
	}
	switch {
	case !valid:
		resp.ErrorCode = protocol.ErrInvalidRequest
	case req.ClusterID != nil && r.Conn.Authenticated() && (string(req.ClusterID) != image.ClusterID() || req.NodeID != h.NodeID):
		resp.ErrorCode = protocol.ErrRebootstrapRequired
	default:
		r.Encoded = h.apiVersionsResponse(image).AppendTo(slices.Grow(r.BeginResponse(r.Version >= 3), apiVersionsBytes), r.Version)
		r.CountCode(resp.ErrorCode)
		r.ReplyEncoded()
		return
	}
	r.Encoded = resp.AppendFrame(r.Encoded[:0], r.Version, r.CorrelationID)
	r.CountCode(resp.ErrorCode)
	r.ReplyEncoded()
}

// apiVersionsBytes is enough room for the body of a response to ApiVersions.
const apiVersionsBytes = 1024

// apiVersionsResponse returns the response that lists the APIs and features of this broker. Nearly every connection begins
// with this request, so the response is cached, and the caller must not modify it. It changes with the version of the
// image, which is the epoch of the features.
func (h *handlers) apiVersionsResponse(image *metadata.Image) *protocol.APIVersionsResponse {
	known := h.apiVersions.Load()
	// Tools raise each feature that is listed, and Apache Kafka's controllers would reject the whole request with ours.
	hasLevels := h.Metadata.Supports(metadata.Levels) == nil
	listsLevels := len(known.SupportedFeatures) > 0 && known.SupportedFeatures[0].Name == metadata.LevelFeature
	if known.FinalizedFeaturesEpoch == image.Version() && listsLevels == hasLevels {
		return known
	}
	resp := &protocol.APIVersionsResponse{APIs: known.APIs, FinalizedFeaturesEpoch: image.Version()}
	if h.mayGainAPIs {
		resp.APIs = h.supportedVersions().APIs
	}
	if hasLevels {
		resp.SupportedFeatures = []protocol.SupportedFeature{
			{Name: metadata.LevelFeature, Min: int16(metadata.FirstLevel), Max: int16(image.NewestLevel())}}
	}
	for _, f := range SupportedFeatures() {
		resp.SupportedFeatures = append(resp.SupportedFeatures, protocol.SupportedFeature{Name: f.Name, Min: f.Min, Max: f.Max})
	}
	if !hasLevels && image.Feature(metadata.LevelFeature) > 0 { // a closed cluster on ZooKeeper
		resp.SupportedFeatures = slices.DeleteFunc(resp.SupportedFeatures, func(f protocol.SupportedFeature) bool { return !metadata.IsZooKeeperFeature(f.Name) })
		resp.SupportedFeatures = append(resp.SupportedFeatures,
			protocol.SupportedFeature{Name: metadata.LevelFeature, Min: int16(metadata.FirstLevel), Max: int16(metadata.FirstLevel)})
	}
	for _, name := range image.Features() {
		level := image.Feature(name)
		resp.FinalizedFeatures = append(resp.FinalizedFeatures, protocol.FinalizedFeature{Name: name, Min: level, Max: level})
	}
	h.apiVersions.Store(resp)
	return resp
}

// supportedVersions returns the response to ApiVersions without the features.
func (h *handlers) supportedVersions() *protocol.APIVersionsResponse {
	resp := &protocol.APIVersionsResponse{FinalizedFeaturesEpoch: -1, APIs: make([]protocol.APIVersionRange, 0, len(h.table))}
	for i := range h.table {
		a := &h.table[i]
		if !h.telemetry.Enabled() && (a.Key == protocol.KeyGetTelemetrySubscriptions || a.Key == protocol.KeyPushTelemetry) {
			continue
		}
		if featureOf[a.Key] != "" && h.Metadata.Supports(metadata.NewGroups) != nil {
			continue
		}
		resp.APIs = append(resp.APIs, protocol.APIVersionRange{Key: a.Key, Min: a.Min, Max: a.Max})
	}
	return resp
}

// SupportedFeatures returns the features of Kafka that this broker implements, with their levels. A new cluster gets the
// highest level of each, except for kraft.version; see finalizeFeatures. [metadata.LevelFeature] is not among them: the
// store takes care of it.
//
//   - eligible.leader.replicas.version 1 makes the controller keep eligible leader replicas (KIP-966).
//   - kraft.version (KIP-853) is listed because kafka-features.sh upgrade --release-version changes all features of a
//     release or none. No response depends on it. Level 1 allows controllers to join and leave, which is always possible here.
//   - metadata.version shows clients which release of Apache Kafka the cluster corresponds to: 7 is 3.3-IV3, 33 is
//     4.4-IV2. No response depends on it.
//   - transaction.version determines how clients run transactions. At level 2 and above they follow KIP-890.
//   - group.version 1 stands for consumer groups (KIP-848), and streams.version 1 for streams groups (KIP-1071). Both
//     are served at level 0 too.
//   - share.version 1 stands for share groups (KIP-932), which are served at level 0 too. Their dead letter queues need
//     level 2.
func SupportedFeatures() []metadata.FeatureRange {
	return []metadata.FeatureRange{
		{Name: metadata.EligibleReplicasFeature, Min: 0, Max: 1},
		{Name: "group.version", Min: 0, Max: 1},
		{Name: "kraft.version", Min: 0, Max: 1},
		{Name: "metadata.version", Min: 7, Max: 33},
		{Name: "share.version", Min: 0, Max: 2},
		{Name: "streams.version", Min: 0, Max: 1},
		{Name: "transaction.version", Min: 0, Max: 2},
	}
}

// handleSASLHandshake serves API key 17, v0-v1. It only gets handshakes that do not belong to an authentication; package
// network handles the others before they get here. As on Apache, the response is ILLEGAL_SASL_STATE, and the connection
// stays open.
func (h *handlers) handleSASLHandshake(r *network.Request) {
	var req protocol.SASLHandshakeRequest
	if err := req.Decode(r.Version, r.Body); err != nil {
		r.HangUp(err)
		return
	}
	resp := protocol.SASLHandshakeResponse{ErrorCode: protocol.ErrIllegalSASLState}
	r.Encoded = resp.AppendFrame(r.Encoded[:0], r.Version, r.CorrelationID)
	r.CountCode(resp.ErrorCode)
	r.ReplyEncoded()
}

// handleSASLAuthenticate serves API key 36, v0-v2; see handleSASLHandshake.
func (h *handlers) handleSASLAuthenticate(r *network.Request) {
	var req protocol.SASLAuthenticateRequest
	if err := req.Decode(r.Version, r.Body); err != nil {
		r.HangUp(err)
		return
	}
	resp := protocol.SASLAuthenticateResponse{
		ErrorCode:    protocol.ErrIllegalSASLState,
		ErrorMessage: "SaslAuthenticate request received after successful authentication",
	}
	r.Encoded = resp.AppendFrame(r.Encoded[:0], r.Version, r.CorrelationID)
	r.CountCode(resp.ErrorCode)
	r.ReplyEncoded()
}
