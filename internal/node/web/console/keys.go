package console

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
)

// keysPage shows the ids of the operator's keys. No key leaves a node.
type keysPage struct{ metadata.KeyStatus }

// Has reports whether a node has the key that the cluster uses.
func (p keysPage) Has(n metadata.NodeKeys) bool { return slices.Contains(n.Keys, p.InUse) }

func (v *pageRequest) keysPage() error {
	status, err := adminapi.KeyStatus.Call(v.ctx, v.newOpsClient(), adminapi.None{})
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		if err := v.checkQuietly(acl.DescribeConfigs, acl.Cluster()); err != nil {
			return err
		}
		return &deniedError{acl.Alter, acl.Cluster()}
	}
	if err != nil {
		return err
	}
	return v.showPage("keys", "Encryption", "keys", keysPage{status})
}
