package admin

import (
	"slices"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// describeAuditHeads returns the heads of audit logs that keys names; see [metadata.AuditHeadKey].
func describeAuditHeads(image *metadata.Image, keys []string) (entries []config.Entry) {
	for key, value := range image.Config(metadata.BrokerResource, "") {
		if metadata.IsAuditHeadKey(key) && slices.Contains(keys, key) {
			entries = append(entries, config.Entry{Name: key, Value: &value, ReadOnly: true,
				ConfigType: kmsg.ConfigTypeString, Source: kmsg.ConfigSourceDynamicDefaultBrokerConfig})
		}
	}
	return entries
}
