// Package longlink is a long network link on one machine, with a delay, a rate, a size of packets and losses.
//
// It delays IP packets, not connections. So the kernel's own TCP runs over it, and windows, socket buffers, congestion control and
// retransmissions have their real effect, also for programs in other languages. A server listens on [Link.ServerHost] or on all
// addresses, and clients connect to [Link.DialHost]:
//
//	client ── device "outN" ──▶ queue, half a round trip ──▶ device "backN" ── server
//	10.9.2N.1 → 10.9.2N+1.2                                  10.9.2N.2 → 10.9.2N+1.1
//
// The link exchanges the last bytes of a packet's two addresses, which leaves its checksums valid. Replies take the opposite way,
// through a queue of their own. Brokers that are a round trip apart advertise DialHost to each other. They share one link, or each
// has its own, which can then be broken alone.
//
// Machines that have network namespaces of their own keep their addresses, and their router uses [OpenDetour].
//
// The process must be in a network namespace of its own (package netns), and needs /dev/net/tun and the program ip.
package longlink

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-broker/barnabas/tests/internal/netns"
)

// LargePackets is an MTU with which the link takes little CPU time, because there are few packets.
const LargePackets = 65000

// Options describe a link. Both directions are alike, and do not share the rate.
type Options struct {
	RoundTrip      time.Duration
	BytesPerSecond int     // with the headers of IP and TCP; 0 is no limit
	MTU            int     // the largest packet in bytes; 1,500 by default
	Loss           float64 // the share of packets that is lost at random, from 0 to 1
	Congestion     string  // the congestion control of TCP, such as "cubic"; the system's by default
}

// Link is an open link. It is safe for concurrent use.
type Link struct {
	ServerHost string // the address at which connections arrive
	DialHost   string // the address that leads there through the link

	options            Options
	isDetour           bool // packets keep their addresses
	devices            []*os.File
	isBroken           atomic.Bool
	toServer, toClient atomic.Int64 // bytes that have arrived
	running            sync.WaitGroup
}

// opened counts the links of this process. Each has two networks, so there are addresses for maxLinks.
var opened atomic.Int32

const maxLinks = 128

// Open adds a link to the namespace of this process.
func Open(o Options) (*Link, error) {
	if !netns.IsInside() {
		return nil, errors.New("a long link needs a network namespace of its own")
	}
	n := int(opened.Add(1)) - 1
	if n >= maxLinks {
		return nil, fmt.Errorf("a process can open %d links", maxLinks)
	}
	o.MTU = cmp.Or(o.MTU, 1500)
	address := func(network, host int) string { return fmt.Sprintf("10.9.%d.%d", 2*n+network, host) }
	l := &Link{ServerHost: address(1, 1), DialHost: address(1, 2), options: o}
	err := l.addDevice(fmt.Sprint("out", n), address(0, 1), l.DialHost)
	if err == nil {
		err = l.addDevice(fmt.Sprint("back", n), l.ServerHost, address(0, 2))
	}
	if err != nil {
		l.Close()
		return nil, err
	}
	l.carry(l.devices[0], l.devices[1], &l.toServer)
	l.carry(l.devices[1], l.devices[0], &l.toClient)
	return l, nil
}

// OpenDetour adds a device that returns each packet unchanged, after half a round trip. The caller adds the routes that lead
// into it, and must be in a network namespace of its own. All packets share one queue, and the link has no addresses.
func OpenDetour(device string, o Options) (*Link, error) {
	o.MTU = cmp.Or(o.MTU, 1500)
	l := &Link{options: o, isDetour: true}
	if err := l.openDevice(device); err != nil {
		l.Close()
		return nil, err
	}
	l.carry(l.devices[0], l.devices[0], &l.toServer)
	return l, nil
}

// SetBroken starts or stops dropping all packets. As with a cut cable, neither side is notified.
func (l *Link) SetBroken(isBroken bool) { l.isBroken.Store(isBroken) }

// Carried returns the bytes of the packets that have arrived so far, with their headers.
func (l *Link) Carried() (toServer, toClient int64) { return l.toServer.Load(), l.toClient.Load() }

// Close removes the link, and returns when its goroutines have ended.
func (l *Link) Close() {
	for _, device := range l.devices {
		device.Close()
	}
	l.running.Wait()
}

// addDevice adds a TUN device with an address, and a route to one other address.
func (l *Link) addDevice(name, own, other string) error {
	route := fmt.Sprintf("route add %s dev %s src %s", other, name, own)
	if l.options.Congestion != "" {
		route += " congctl " + l.options.Congestion
	}
	return l.openDevice(name, fmt.Sprintf("address add %s dev %s", own, name), route)
}

// openDevice adds a TUN device, brings it up, and runs further commands of the program ip.
func (l *Link) openDevice(name string, commands ...string) error {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return err
	}
	// Go polls a file that does not block, so Close ends a Read.
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("open /dev/net/tun: %w", err)
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		unix.Close(fd)
		return fmt.Errorf("add the device %s: %w", name, err)
	}
	l.devices = append(l.devices, os.NewFile(uintptr(fd), name))

	up := fmt.Sprintf("link set %s mtu %d txqueuelen %d up\n", name, l.options.MTU, maxUnderWay)
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(up + strings.Join(commands, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("set up the device %s: %w: %s", name, err, out)
	}
	return nil
}

// maxUnderWay bounds the packets in one direction. Further ones wait in the device, which then drops them.
const maxUnderWay = 16384

type packet struct {
	due  time.Time
	data []byte
}

// carry starts the goroutines of one direction. They end when the device from is closed.
func (l *Link) carry(from, to *os.File, arrived *atomic.Int64) {
	underWay, free := make(chan packet, maxUnderWay), make(chan []byte, maxUnderWay)
	l.running.Go(func() {
		defer close(underWay)
		l.receive(from, underWay, free)
	})
	l.running.Go(func() {
		for p := range underWay {
			sleepUntil(p.due)
			to.Write(p.data) // a packet that the device rejects is lost
			arrived.Add(int64(len(p.data)))
			select {
			case free <- p.data[:cap(p.data)]:
			default:
			}
		}
	})
}

// receive reads packets, and gives each its time of arrival. It reads into the buffers of free if there are any.
func (l *Link) receive(from *os.File, underWay chan<- packet, free <-chan []byte) {
	const headerSize, lastOfSource, lastOfDestination = 20, 15, 19 // of IPv4
	w := wire{Options: l.options}
	var buffer []byte
	for {
		if buffer == nil {
			select {
			case buffer = <-free:
			default:
				buffer = make([]byte, l.options.MTU)
			}
		}
		size, err := from.Read(buffer)
		if err != nil {
			return
		}
		isIPv4 := size >= headerSize && buffer[0]>>4 == 4
		if !isIPv4 || l.isBroken.Load() {
			continue
		}
		due, arrives := w.send(time.Now(), size, rand.Float64())
		if !arrives {
			continue
		}
		if !l.isDetour {
			buffer[lastOfSource], buffer[lastOfDestination] = buffer[lastOfDestination], buffer[lastOfSource]
		}
		underWay <- packet{due, buffer[:size]}
		buffer = nil
	}
}

// sleepUntil uses the kernel's timer. Those of Go can be a millisecond late, which is the whole delay between two zones.
func sleepUntil(due time.Time) {
	for left := time.Until(due); left > 0; left = time.Until(due) {
		duration := unix.NsecToTimespec(left.Nanoseconds())
		unix.Nanosleep(&duration, nil) // after a signal, the loop sleeps for the rest
	}
}
