package doctor

import (
	"context"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/client/probe"
	"github.com/barnabas-broker/barnabas/internal/node"
)

// System is the part of the machine and the network that the checks need.
type System struct {
	// Listen returns an error if an address cannot be bound.
	Listen func(ctx context.Context, address string) error
	// Resolve looks a host name up.
	Resolve func(ctx context.Context, host string) ([]netip.Addr, error)
	// Probe finds out which protocol the server at an address speaks.
	Probe func(ctx context.Context, address string) (probe.Result, error)
	// Connect logs in at the controller listener of another node.
	Connect func(ctx context.Context, dialer *interbroker.Dialer, address string) error
	// ConnectBroker logs in at the inter-broker listener of a broker.
	ConnectBroker func(ctx context.Context, dialer *interbroker.Dialer, address string) (*interbroker.Conn, error)
	Stat          func(path string) (fs.FileInfo, error)
	// Writable reports whether this process may write to a directory that exists.
	Writable func(dir string) bool
	// Free returns the free and total space of the file system that holds a directory.
	Free func(dir string) (freeBytes, totalBytes uint64, err error)
	// MaxFiles is how many files and connections this process may have open.
	MaxFiles func() (uint64, error)
	Now      func() time.Time
	HostName func(context.Context) string
	// MemoryBytes is the memory limit of a node; 0 for that of this process.
	MemoryBytes int64
}

// RealSystem returns the machine that this process runs on, and its network.
func RealSystem() System {
	return System{
		Listen: func(ctx context.Context, address string) error {
			l, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
			if err == nil {
				l.Close()
			}
			return err
		},
		Resolve: func(ctx context.Context, host string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		},
		Probe:   func(ctx context.Context, address string) (probe.Result, error) { return probe.Ask(ctx, nil, address) },
		Connect: probeController, Stat: os.Stat, Writable: platform.Writable,
		ConnectBroker: func(ctx context.Context, dialer *interbroker.Dialer, address string) (*interbroker.Conn, error) {
			return dialer.Connect(ctx, address)
		},
		Free: func(dir string) (uint64, uint64, error) {
			total, usable, err := platform.DiskSpace(dir)
			return uint64(usable), uint64(total), err
		},
		MaxFiles: func() (uint64, error) {
			_, most, err := platform.OpenFileLimit()
			return most, err // Go raises the soft limit to the hard one
		},
		Now: time.Now, HostName: func(ctx context.Context) string { return node.HostName(ctx, nil) },
	}
}
