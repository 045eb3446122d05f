package admin

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
)

func TestDescriptionUnderApacheHasOnlyKeysThatItAccepts(t *testing.T) {
	const zooKeeper, v39, v40, v43, v44 = 0, 21, 22, 30, 31
	for _, tt := range []struct {
		key                  string
		metadataVersion      int16
		whenUnset, whenIsSet bool
	}{
		{"retention.ms", zooKeeper, true, true},
		{"retention.ms", v44, true, true},
		{"barnabas.durable", zooKeeper, false, true},
		{"barnabas.durable", v39, false, false},
		{"barnabas.encryption", v44, false, false},
		{"message.format.version", zooKeeper, true, true},
		{"message.format.version", v39, false, true},
		{"message.format.version", v40, false, false},
		{"remote.copy.lag.ms", zooKeeper, false, true},
		{"remote.copy.lag.ms", v43, false, true},
		{"remote.copy.lag.ms", v44, true, true},
	} {
		release := config.Lookup(config.ScopeTopic, tt.key).Release
		whenUnset, whenIsSet := isDescribedUnderApache(release, false, tt.metadataVersion), isDescribedUnderApache(release, true, tt.metadataVersion)
		if whenUnset != tt.whenUnset || whenIsSet != tt.whenIsSet {
			t.Errorf("%+v: got %t and %t", tt, whenUnset, whenIsSet)
		}
	}
}
