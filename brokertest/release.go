package brokertest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/protocol"
)

// apacheRelease is a release of Apache Kafka whose APIs and versions the broker offers instead of its own. The broker closes the
// connection on any other request, as that release does.
type apacheRelease struct {
	name         string
	versions     *kversion.Versions
	major, minor int
}

// lastOfSeries expands a two-part version before 1.0, such as 0.10, to the last release of that series. Before 1.0, releases
// had three-part numbers.
var lastOfSeries = map[string]string{"0.8": "0.8.2", "0.9": "0.9.0", "0.10": "0.10.2", "0.11": "0.11.0"}

// earlierDefaults are the settings that affect responses and whose default has changed: each value was the default before
// the given release. The newer of two changes of a setting comes first. The values are those of the class Defaults in
// Apache Kafka's jars, or of the KIP.
var earlierDefaults = []struct {
	major, minor int
	option       string
}{
	{4, 0, "log.message.timestamp.after.max.ms=9223372036854775807"}, // KIP-1030
	{3, 6, "transaction.partition.verification.enable=false"},        // KIP-890
	{2, 5, "message.max.bytes=1000012"},
	{2, 3, "group.max.session.timeout.ms=300000"},
	{2, 0, "offsets.retention.minutes=1440"},
	{1, 0, "delete.topic.enable=false"},
	{0, 11, "unclean.leader.election.enable=true"},
	{0, 10, "group.max.session.timeout.ms=30000"},
}

// expandReleaseOption replaces the option "as=2.8" by the defaults of that release, which the other options override. It returns
// nil if there is no such option.
func expandReleaseOption(options []string) (*apacheRelease, []string, error) {
	i := slices.IndexFunc(options, func(o string) bool { return strings.HasPrefix(o, "as=") })
	if i < 0 {
		return nil, options, nil
	}
	name := strings.TrimPrefix(options[i], "as=")
	r := &apacheRelease{name: name, versions: kversion.FromString(cmp.Or(lastOfSeries[name], name))}
	if r.versions == nil {
		return nil, nil, fmt.Errorf("as=%s: there is no such release of Apache Kafka; the releases are 0.8.0 to 4.4, such as 0.10.2, 2.8 and 4.0", name)
	}
	_, _ = fmt.Sscanf(strings.TrimPrefix(name, "v"), "%d.%d", &r.major, &r.minor) // kversion has accepted the name
	var defaults []string
	for _, d := range earlierDefaults {
		if !r.isAtLeast(d.major, d.minor) {
			defaults = append(defaults, d.option)
		}
	}
	return r, slices.Concat(defaults, options[:i], options[i+1:]), nil
}

func (r *apacheRelease) isAtLeast(major, minor int) bool {
	return r.major > major || (r.major == major && r.minor >= minor)
}

// lowest holds the minimum version of each API since Kafka 4.0 (KIP-896), for the APIs where it is not 0.
var lowest = map[int16]int16{
	protocol.KeyFetch: 4, protocol.KeyListOffsets: 1, protocol.KeyOffsetCommit: 2,
	protocol.KeyOffsetFetch: 1, protocol.KeyCreateTopics: 2, protocol.KeyDeleteTopics: 1,
	protocol.KeyOffsetForLeaderEpoch: 2, protocol.KeyWriteTxnMarkers: 1, protocol.KeyDescribeACLs: 1,
	protocol.KeyCreateACLs: 1, protocol.KeyDeleteACLs: 1, protocol.KeyDescribeConfigs: 1,
	protocol.KeyAlterReplicaLogDirs: 1, protocol.KeyDescribeLogDirs: 1, protocol.KeyCreateDelegationToken: 1,
	protocol.KeyRenewDelegationToken: 1, protocol.KeyExpireDelegationToken: 1,
	protocol.KeyDescribeDelegationToken: 1, protocol.KeyAlterPartition: 2,
	protocol.KeyShareGroupHeartbeat: 1, protocol.KeyShareGroupDescribe: 1, protocol.KeyShareFetch: 1, protocol.KeyShareAcknowledge: 1,
}

// versionsOf returns the lowest and the highest version that the release lists for an API.
func (r *apacheRelease) versionsOf(key int16) (low, high int16, ok bool) {
	high, ok = r.versions.LookupMaxKeyVersion(key)
	if r.isAtLeast(4, 0) {
		low = min(lowest[key], high)
	}
	if key == protocol.KeyJoinGroup && r.isAtLeast(4, 0) && !r.isAtLeast(4, 1) {
		low = 2 // versions 0 and 1 came back later (KAFKA-19444)
	}
	return low, high, ok
}

// handler returns the function that should serve a request: normally handle, but for ApiVersions one that responds as the
// release does. If the release does not support the request, handler closes the connection and returns nil.
func (r *apacheRelease) handler(req *network.Request, handle func(*network.Request)) func(*network.Request) {
	low, high, ok := r.versionsOf(req.Key)
	if req.Key == protocol.KeyProduce && r.isAtLeast(4, 0) {
		low = 3 // Kafka 4 advertises lower versions, because librdkafka needs that, but rejects them
	}
	switch {
	case ok && req.Key == protocol.KeyAPIVersions:
		return r.handleAPIVersions
	case !ok || req.Version < low || req.Version > high:
		req.HangUp(fmt.Errorf("version %d of %s is not known to Apache Kafka %s", req.Version, req.APIName(), r.name))
		return nil
	}
	return handle
}

func (r *apacheRelease) handleAPIVersions(req *network.Request) {
	_, high, _ := r.versionsOf(protocol.KeyAPIVersions)
	resp := protocol.APIVersionsResponse{FinalizedFeaturesEpoch: -1}
	version := req.Version
	if version > high && req.Conn.Authenticated() { // before authenticating, a client may send ApiVersions only once
		version, resp.ErrorCode = 0, protocol.ErrUnsupportedVersion
		if r.isAtLeast(2, 4) { // KIP-511; earlier releases send no range, and clients fall back to version 0
			resp.APIs = []protocol.APIVersionRange{{Key: protocol.KeyAPIVersions, Max: high}}
		}
	} else {
		r.versions.EachMaxKeyVersion(func(key, _ int16) {
			low, high, _ := r.versionsOf(key)
			resp.APIs = append(resp.APIs, protocol.APIVersionRange{Key: key, Min: low, Max: high})
		})
		r.versions.EachSupportedFeature(func(name string, low, high int16) {
			resp.SupportedFeatures = append(resp.SupportedFeatures, protocol.SupportedFeature{Name: name, Min: low, Max: high})
		})
		r.versions.EachFinalizedFeature(func(name string, level int16) {
			resp.FinalizedFeaturesEpoch = 0
			resp.FinalizedFeatures = append(resp.FinalizedFeatures, protocol.FinalizedFeature{Name: name, Min: level, Max: level})
		})
	}
	req.Encoded = resp.AppendFrame(req.Encoded[:0], version, req.CorrelationID)
	req.ReplyEncoded()
}
