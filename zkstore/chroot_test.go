//go:build peers

package zkstore_test

import (
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/zkstore"
)

func TestBrokerNeedsNoPermissionAboveItsChroot(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	c.write("/teams", "")
	c.write("/teams/kafka", "")
	_, err := c.other.SetACL(c.path("/teams"), zk.DigestACL(zk.PermAll, "operator", "secret"), -1)
	c.must(err)

	options := zkstore.Options{Connect: c.connect + "/teams/kafka", NodeID: 1}
	_, err = zkstore.DrawBrokerID(t.Context(), options, 1000)
	c.must(err)
	s := open(t, options)
	register(t, s)
	fill(t, s)
	epoch := s.Image().Broker(1).Epoch
	s.EndSession()
	waitForImage(t, s, "a new registration", func(m *metadata.Image) bool { return m.Broker(1) != nil && m.Broker(1).Epoch > epoch })

	options.Connect = c.connect + "/teams/missing"
	if _, err := zkstore.Open(t.Context(), options); err == nil || !strings.Contains(err.Error(), "create "+c.path("/teams/missing")) {
		t.Errorf("without a chroot: %v", err)
	}
}
