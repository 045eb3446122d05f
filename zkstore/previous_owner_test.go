package zkstore

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/metadata"
)

func TestBrokerThatHasInheritedAnAddressIsNotItsPreviousOwner(t *testing.T) {
	owner := &metadata.Broker{ID: 2, Endpoints: []metadata.Endpoint{{Host: "10.0.0.2", Port: 9092}}}
	at := func(id int32, host string) kmsg.MetadataResponseBroker {
		return kmsg.MetadataResponseBroker{NodeID: id, Host: host, Port: 9092}
	}
	for _, tt := range []struct {
		name, cluster string
		listed        []kmsg.MetadataResponseBroker
		want          bool
	}{
		{"the owner", "ours", []kmsg.MetadataResponseBroker{at(1, "10.0.0.1"), at(2, "10.0.0.2")}, true},
		{"another broker", "ours", []kmsg.MetadataResponseBroker{at(3, "10.0.0.2")}, false},
		{"another broker that still lists the owner", "ours", []kmsg.MetadataResponseBroker{at(2, "10.0.0.2"), at(3, "10.0.0.2")}, false},
		{"a broker of another cluster", "theirs", []kmsg.MetadataResponseBroker{at(2, "10.0.0.2")}, false},
	} {
		if got := isResponseOf(owner, "ours", &kmsg.MetadataResponse{ClusterID: &tt.cluster, Brokers: tt.listed}); got != tt.want {
			t.Errorf("%s: got %v", tt.name, got)
		}
	}
}
