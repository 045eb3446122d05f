package cluster

import (
	"errors"
	"fmt"
	"os"

	"github.com/barnabas-broker/barnabas/tests/internal/longlink"
)

// HasDistance reports whether packets between nodes are delayed or lost.
func (o Options) HasDistance() bool { return o.RoundTrip != 0 || o.Loss != 0 }

// CheckDistance rejects a distance that the cluster cannot have.
func (o Options) CheckDistance() error {
	switch {
	case o.HasDistance() && !o.Machines:
		return errors.New("a round trip and a loss need Options.Machines")
	case o.RoundTrip < 0:
		return errors.New("the round trip must not be negative")
	case o.Loss < 0 || o.Loss >= 1:
		return errors.New("the loss is a share from 0 to below 1")
	}
	return nil
}

// openDistance has the machines send their packets for each other to the gateway, which routes them through a long link:
//
//	node 1 ── veth1 ── bridge ── gateway ── device "far", half a round trip ── gateway ── bridge ── veth2 ── node 2
//
// The packets still pass the routes and devices of both nodes, so all faults of the network work as without a distance.
func (c *Cluster) openDistance() (err error) {
	if c.distance, err = longlink.OpenDetour("far", longlink.Options{RoundTrip: c.RoundTrip, Loss: c.Loss}); err != nil {
		return err
	}
	// Packets return from the link with sources that belong to the bridge, which rp_filter would drop.
	for key, value := range map[string]string{"ip_forward": "1", "conf/all/rp_filter": "0", "conf/far/rp_filter": "0"} {
		if err := os.WriteFile("/proc/sys/net/ipv4/"+key, []byte(value), 0); err != nil {
			return err
		}
	}
	lines := "ip route add " + nodeAddresses + " dev far table 77\nip rule add iif faults lookup 77\n"
	for _, n := range c.nodes {
		far := nodeAddresses
		if c.FarNode != 0 && c.FarNode != n.ID {
			far = c.nodes[c.FarNode-1].host
		}
		lines += fmt.Sprintf("ip -n node%d route add %s via %s\n", n.ID, far, gateway)
	}
	return script(lines)
}

// Carried returns the bytes that have crossed the distance between the nodes. The cluster must have one.
func (c *Cluster) Carried() int64 {
	bytes, _ := c.distance.Carried()
	return bytes
}
