package ops

import (
	"context"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// AuditHead returns the head of a node's audit log as the metadata has it, or "" if the node has noted none.
func (a *Admin) AuditHead(ctx context.Context, node int32) (string, error) {
	key := metadata.AuditHeadKey(node)
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ConfigNames: []string{key}}}
	resources, err := a.DescribeConfigs(ctx, req)
	for _, r := range resources {
		for _, c := range r.Configs {
			if c.Name == key && c.Value != nil {
				return *c.Value, err
			}
		}
	}
	return "", err
}
