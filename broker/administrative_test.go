package broker

import (
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/admin"
	"github.com/barnabas-broker/barnabas/protocol"
)

// TestChangesOfTheClusterAreAdministrative checks that every API that needs a permission to change something is in the audit log.
func TestChangesOfTheClusterAreAdministrative(t *testing.T) {
	elsewhere := map[int16]string{
		protocol.KeyMetadata:              "topics made on demand have events of their own",
		protocol.KeyStreamsGroupHeartbeat: "so have internal topics",
		protocol.KeyWriteTxnMarkers:       "see isAdministrative",
		protocol.KeyAdmin:                 "the table of its methods says which are audited",
	}
	for _, row := range apiTable() {
		for _, n := range row.needs {
			changes := n.Operation == acl.Alter || n.Operation == acl.AlterConfigs ||
				n.Operation == acl.Create || n.Operation == acl.Delete || n.Operation == acl.CreateTokens
			if changes && !admin.IsAdministrative(row.Key) && elsewhere[row.Key] == "" {
				t.Errorf("%s needs %v and is not on the audit record", row.Name, n.Operation)
			}
		}
	}
}
