package cluster

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-broker/barnabas/internal/testkit/faultystore"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

const storePrefix = "faults"

// Store is the object store of a tiered cluster: an S3 server behind a proxy that adds faults all the time.
type Store struct {
	server *peers.ObjectStore
	proxy  *faultystore.Proxy
	relays []net.Listener

	stopChanging context.CancelFunc
	changing     sync.WaitGroup
	interval     time.Duration
	random       *rand.Rand // used by the goroutine of StartFaults
}

// installStore installs the S3 server and checks that it starts.
func installStore(cache *peers.Cache) error {
	dir, err := os.MkdirTemp("", "barnabas-store-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	server, err := cache.StartObjectStore(peers.Garage, dir)
	if err == nil {
		server.Close()
	}
	return err
}

func (c *Cluster) startStore() error {
	server, err := c.cache.StartObjectStore(peers.Garage, filepath.Join(c.Dir, "store"))
	if err != nil {
		return err
	}
	proxy, err := faultystore.Start(server, faultystore.Options{Seed: c.Random.Uint64(), Delay: c.Tiering, Lateness: 4 * c.Tiering})
	if err != nil {
		server.Close()
		return err
	}
	c.Store = &Store{server: server, proxy: proxy, interval: c.Tiering, random: rand.New(rand.NewSource(c.Random.Int63()))}
	c.Store.StartFaults()
	return nil
}

func (s *Store) close() {
	s.Hold(nil)
	for _, l := range s.relays {
		l.Close()
	}
	s.proxy.Close()
	s.server.Close()
}

// StartFaults changes the faults at each interval, until Hold. In a third of the intervals the store works. In the others, each
// fault is rare but one: a fault that has not happened yet, or else a random one.
func (s *Store) StartFaults() {
	var ctx context.Context
	ctx, s.stopChanging = context.WithCancel(context.Background())
	s.changing.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			chances, candidates := faultystore.Chances{}, s.MissingFaults()
			if len(candidates) == 0 {
				candidates = faultystore.All
			}
			if n%3 != 0 {
				for _, f := range faultystore.All {
					chances[f] = 0.02
				}
				chances[candidates[s.random.Intn(len(candidates))]] = 0.6
			}
			s.proxy.Set(chances)
			select {
			case <-ctx.Done():
			case <-time.After(s.interval):
			}
		}
	})
}

// Hold gives the store these faults until the next Hold or StartFaults.
func (s *Store) Hold(chances faultystore.Chances) {
	s.stopChanging()
	s.changing.Wait()
	s.proxy.Set(chances)
}

// MissingFaults returns the kinds of faults that no request has had.
func (s *Store) MissingFaults() []faultystore.Fault {
	injected := s.proxy.Injected()
	return slices.DeleteFunc(slices.Clone(faultystore.All), func(f faultystore.Fault) bool { return injected[f] > 0 })
}

func (s *Store) String() string {
	var counts []string
	injected := s.proxy.Injected()
	for _, f := range slices.Sorted(maps.Keys(injected)) {
		counts = append(counts, fmt.Sprint(f, " ", injected[f]))
	}
	return "faults of the object store: " + strings.Join(counts, ", ")
}

// connectMachine offers the proxy on the loopback interface of a node's machine. So a leader that is cut off from the cluster
// still reaches the store.
func (s *Store) connectMachine(id int32) error {
	address := strings.TrimPrefix(s.proxy.Endpoint, "https://")
	network, err := os.Open(fmt.Sprint("/run/netns/node", id))
	if err != nil {
		return err
	}
	defer network.Close()
	listener, err := listenIn(network, address)
	if err != nil {
		return err
	}
	s.relays = append(s.relays, listener)
	go func() {
		for {
			from, err := listener.Accept()
			if err != nil {
				return
			}
			go relayTo(from, address)
		}
	}()
	return nil
}

// listenIn listens in another network namespace.
func listenIn(network *os.File, address string) (net.Listener, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	own, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	defer own.Close()
	if err := unix.Setns(int(network.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, err
	}
	defer unix.Setns(int(own.Fd()), unix.CLONE_NEWNET)
	return net.Listen("tcp", address)
}

func relayTo(from net.Conn, address string) {
	defer from.Close()
	to, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	go func() {
		defer to.Close()
		io.Copy(to, from)
	}()
	io.Copy(from, to)
}
