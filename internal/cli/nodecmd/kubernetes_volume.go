package nodecmd

import (
	"context"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/kubernetes"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/spf13/cobra"
)

// askTimeout limits one question to a voter.
const askTimeout = 5 * time.Second

func restoreVolumeCommand(s cli.Streams) *cobra.Command {
	var flags []string
	cmd := volumeCommand(s, "restore", func(ctx context.Context, v kubernetes.Volume) error { return v.Restore(ctx, flags) })
	cmd.Flags().StringArrayVar(&flags, "flag", nil, "a `FLAG` of cluster restore; may be repeated")
	return cmd
}

func recoverVolumeCommand(s cli.Streams) *cobra.Command {
	var chosen int32
	cmd := volumeCommand(s, "recover", func(ctx context.Context, v kubernetes.Volume) error { return v.Recover(ctx, chosen) })
	cmd.Flags().Int32Var(&chosen, "node", -1, "the `ID` of the node that keeps its metadata; without it, the command shows the metadata and waits")
	return cmd
}

// volumeCommand returns a command that runs a step for the node that the environment configures.
func volumeCommand(s cli.Streams, name string, step func(context.Context, kubernetes.Volume) error) *cobra.Command {
	return &cobra.Command{
		Use: name + " MARKER", Short: "run cluster " + name + " once, before the broker of this pod starts", Args: cli.ArgCount(1, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			c, err := config.Load(config.Options{MapEnvironment: true, Environ: os.Environ(), SecureListeners: true})
			if err != nil {
				return err
			}
			v := kubernetes.Volume{NodeID: c.Broker().NodeID, Marker: args[0], Run: runner(s), Out: s.Stdout}
			if v.MetadataDir, err = node.MetadataDir(env.OS{}, c); err != nil {
				return err
			}
			addresses := map[int32]string{}
			for _, voter := range c.Broker().Metadata.Controllers {
				addresses[voter.ID] = net.JoinHostPort(voter.Host, strconv.Itoa(voter.Port))
			}
			v.Voters = slices.Sorted(maps.Keys(addresses))
			v.InCluster = func(ctx context.Context, id int32) (bool, error) { return isInCluster(ctx, c, addresses[id]) }
			ctx, stop := signalContext()
			defer stop()
			return step(ctx, v)
		},
	}
}

// isInCluster asks the controller at an address whether it belongs to a cluster.
func isInCluster(ctx context.Context, c *config.Config, address string) (bool, error) {
	secret, err := interbroker.ClusterSecret(c.Broker())
	if err != nil {
		return false, err
	}
	m := &c.Broker().Metadata
	dialer, err := interbroker.NewDialer(nil, c, m.ControllerListener, m.ControllerProtocol, secret)
	if err != nil {
		return false, err
	}
	network := interbroker.NewNetwork(nil, interbroker.NetworkOptions{Dialer: dialer})
	defer func() { _ = network.Close() }()
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	peer, err := raftstore.Ask(ctx, network, address, c.Broker().NodeID)
	return peer.InCluster, err
}
