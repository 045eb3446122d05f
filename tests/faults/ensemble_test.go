//go:build peers

package faults

import (
	"errors"
	"math/rand"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// A serverChoice selects servers of ZooKeeper. The first of the servers that it gets is the leader.
type serverChoice func(servers []*peers.ZooKeeper, random *rand.Rand) []*peers.ZooKeeper

func theLeader(servers []*peers.ZooKeeper, _ *rand.Rand) []*peers.ZooKeeper { return servers[:1] }

func aFollower(servers []*peers.ZooKeeper, random *rand.Rand) []*peers.ZooKeeper {
	return []*peers.ZooKeeper{servers[1+random.Intn(len(servers)-1)]}
}

func aMajority(servers []*peers.ZooKeeper, random *rand.Rand) []*peers.ZooKeeper {
	random.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	return servers[:len(servers)/2+1]
}

func killServer(server *peers.ZooKeeper) (heal func() error, err error) {
	server.Kill()
	return server.Start, nil
}

func freezeServer(server *peers.ZooKeeper) (heal func() error, err error) {
	return func() error { return syscall.Kill(server.Pid, syscall.SIGCONT) }, syscall.Kill(server.Pid, syscall.SIGSTOP)
}

// harmZooKeeper returns the start of a fault of some servers. It first waits until the ensemble has recovered from the last fault.
// Otherwise a fault of one server could end the quorum.
func harmZooKeeper(choose serverChoice, harm func(*peers.ZooKeeper) (func() error, error)) func(*run, *cluster.Node) (func() error, error) {
	return func(r *run, _ *cluster.Node) (func() error, error) {
		servers, err := r.c.ZooKeeperServersByRole()
		if err != nil {
			return nil, err
		}
		var heals []func() error
		for _, server := range choose(servers, r.c.Random) {
			heal, err := harm(server)
			if err != nil {
				return nil, err
			}
			heals = append(heals, heal)
		}
		return func() (err error) {
			for _, heal := range heals {
				err = errors.Join(err, heal())
			}
			return err
		}, nil
	}
}

// cutOffController silences the controller's connections to ZooKeeper until heal.
func cutOffController(r *run, _ *cluster.Node) (func() error, error) {
	n, err := r.c.Controller()
	if err != nil {
		return nil, err
	}
	r.c.Logf("   broker %d is the controller", n.ID)
	connect := n.CutFromZooKeeper()
	return func() error {
		connect()
		return nil
	}, nil
}
