package network

import (
	"bytes"
	"context"
	"log/slog"
	"math"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

func limitsOf(settings Settings, listeners ...testListener) *connectionLimits {
	if settings.MaxConnections == 0 {
		settings.MaxConnections = math.MaxInt32
	}
	if settings.MaxConnectionsPerIP == 0 {
		settings.MaxConnectionsPerIP = math.MaxInt32
	}
	if settings.MaxConnectionCreationRate == 0 {
		settings.MaxConnectionCreationRate = math.MaxInt32
	}
	l := newConnectionLimits(time.Second, 11, slog.New(slog.DiscardHandler))
	settings.Listeners = map[string]ListenerSettings{}
	for _, one := range listeners {
		settings.Listeners[one.name] = one.ListenerSettings
		l.addListener(one.name, one.interBroker)
	}
	l.configure(context.Background(), &settings)
	return l
}

type testListener struct {
	name        string
	interBroker bool
	ListenerSettings
}

func oneListener(name string) testListener {
	return testListener{name: name, ListenerSettings: ListenerSettings{MaxConnections: -1, MaxConnectionCreationRate: -1}}
}

var here = netip.MustParseAddr("10.0.0.1")

func TestTheAcceptorWaitsForAPlaceAndForNothingElse(t *testing.T) {
	for _, tt := range []struct {
		name string
		make func() *connectionLimits
	}{
		{"max.connections", func() *connectionLimits { return limitsOf(Settings{MaxConnections: 2}, oneListener("A")) }},
		{"listener's max.connections", func() *connectionLimits {
			l := oneListener("A")
			l.MaxConnections = 2
			return limitsOf(Settings{}, l, oneListener("B"))
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := tt.make()
				l.admit("A", here)
				l.admit("A", here)
				admitted := make(chan connectionVerdict, 1)
				go func() {
					v, _ := l.admit("A", here)
					admitted <- v
				}()
				synctest.Wait()
				if len(admitted) != 0 {
					t.Fatal("a third connection was admitted")
				}
				if l.listeners["B"] != nil {
					if v, _ := l.admit("B", here); v != connectionServed {
						t.Fatal("another listener waits too")
					}
				}
				l.release("A", here)
				if v := <-admitted; v != connectionServed {
					t.Fatal(v)
				}
				go func() {
					v, _ := l.admit("A", here)
					admitted <- v
				}()
				synctest.Wait()
				l.close()
				if v := <-admitted; v != connectionsClosed {
					t.Fatal(v)
				}
			})
		})
	}
}

func TestTheInterBrokerListenerIsExemptWhereItIsNotTheOnlyOne(t *testing.T) {
	internal := oneListener("INTERNAL")
	internal.interBroker = true
	l := limitsOf(Settings{MaxConnections: 1, MaxConnectionCreationRate: 1}, internal, oneListener("CLIENT"))
	l.admit("CLIENT", here)
	for range 100 {
		if v, evict := l.admit("INTERNAL", here); v != connectionServed || !evict {
			t.Fatal(v, evict)
		}
	}
	if l.excess() != 100 {
		t.Error(l.excess())
	}
}

func TestConnectionsLeaveFileDescriptorsToOthers(t *testing.T) {
	if n := connectionFDLimit(1024, 512+96); n != 416 {
		t.Errorf("%d connections of 1024 files", n)
	}
	if n := connectionFDLimit(128, 64+96); n != 32 {
		t.Errorf("%d connections of 128 files", n)
	}
	synctest.Test(t, func(t *testing.T) {
		l := limitsOf(Settings{}, oneListener("A"))
		l.maxFiles = 1
		l.admit("A", here)
		admitted := make(chan connectionVerdict, 1)
		go func() {
			v, _ := l.admit("A", here)
			admitted <- v
		}()
		synctest.Wait()
		if len(admitted) != 0 {
			t.Fatal("a connection has taken a file descriptor that is reserved")
		}
		l.release("A", here)
		if v := <-admitted; v != connectionServed {
			t.Fatal(v)
		}
	})
}

// A connection may wait for days. The log says once a minute at most that connections wait, and says it again while they do.
func TestLackOfFileDescriptorsIsLoggedOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		l := limitsOf(Settings{}, oneListener("A"))
		l.logger, l.maxFiles = slog.New(slog.NewTextHandler(&log, nil)), 1
		l.admit("A", here)
		warnings := func() int {
			synctest.Wait()
			l.mu.Lock()
			defer l.mu.Unlock()
			return strings.Count(log.String(), "new connections wait")
		}
		wake := func() { l.configure(t.Context(), l.settings) }
		go l.admit("A", here)
		for minute, want := range []int{1, 2, 3} {
			for range 2 {
				if n := warnings(); n != want {
					t.Errorf("%d warnings after %d minutes", n, 2*minute)
				}
				wake()
			}
			time.Sleep(2 * time.Minute)
			wake()
		}
		l.close()
	})
}

func TestConnectionsPerAddressAreRefusedAtOnce(t *testing.T) {
	l := limitsOf(Settings{MaxConnectionsPerIP: 1, MaxConnectionsPerIPOverrides: map[string]int{"10.0.0.1": 3, "[::1]": 0}}, oneListener("A"))
	for i, tt := range []struct {
		ip   string
		want connectionVerdict
	}{
		{"10.0.0.1", connectionServed}, {"10.0.0.1", connectionServed}, {"10.0.0.1", connectionServed}, {"10.0.0.1", connectionRefused},
		{"10.0.0.2", connectionServed}, {"10.0.0.2", connectionRefused}, {"::1", connectionRefused},
	} {
		if v, _ := l.admit("A", netip.MustParseAddr(tt.ip)); v != tt.want {
			t.Errorf("%d: %s: %v, want %v", i, tt.ip, v, tt.want)
		}
	}
	if l.total != 4 || l.listeners["A"].count != 4 {
		t.Error("refused connections are counted", l.total)
	}
}

func TestHostNamesOfOverridesAreResolved(t *testing.T) {
	l := limitsOf(Settings{MaxConnectionsPerIP: 100, MaxConnectionsPerIPOverrides: map[string]int{"localhost": 1, "10.0.0.1": 2}}, oneListener("A"))
	var n, other int
	err := testkit.Poll(t.Context(), "localhost to be resolved", func() (found bool) {
		l.mu.Lock()
		defer l.mu.Unlock()
		n, found = l.overrides[netip.MustParseAddr("127.0.0.1")]
		other = l.overrides[here]
		return found
	}, testkit.Within(10*time.Second))
	if err != nil {
		t.Skip("localhost does not resolve to 127.0.0.1 here")
	}
	if n != 1 || other != 2 {
		t.Error(n, other)
	}
}

// After the burst that Kafka's rate allows, connections are accepted at the configured rate.
func TestConnectionsAreCreatedAtTheirRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := limitsOf(Settings{MaxConnectionCreationRate: 10}, oneListener("A"))
		began := time.Now()
		for range 100 {
			l.admit("A", here)
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("a burst of ten seconds' worth took %v", took)
		}
		for range 400 {
			l.admit("A", here)
		}
		if took := time.Since(began); took < 30*time.Second || took > 60*time.Second {
			t.Errorf("500 connections at 10 a second took %v", took)
		}
	})
}

func TestNoConnectionSleepsLongerThanOneWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := oneListener("A")
		l.MaxConnectionCreationRate = 0
		limits := limitsOf(Settings{}, l)
		began := time.Now()
		limits.admit("A", here)
		if took := time.Since(began); took != time.Second {
			t.Errorf("%v", took)
		}
	})
}

func TestChangedLimitsLetWaitersGo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := limitsOf(Settings{MaxConnections: 1}, oneListener("A"))
		l.admit("A", here)
		done := make(chan struct{})
		go func() {
			l.admit("A", here)
			close(done)
		}()
		synctest.Wait()
		l.configure(t.Context(), &Settings{MaxConnections: 2, MaxConnectionsPerIP: 10, MaxConnectionCreationRate: math.MaxInt32})
		<-done
	})
}

func TestRepresentedClientsLeaveConnectionsToBrokers(t *testing.T) {
	l := limitsOf(Settings{MaxConnections: 6, MaxConnectionsPerIP: 2}, oneListener("A"))
	first, second := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	for i, tt := range []struct {
		client netip.Addr
		want   bool
	}{{first, true}, {first, true}, {first, false}, {second, true}, {second, false}} {
		if v, _ := l.admit("A", here); v != connectionServed {
			t.Fatalf("%d: the broker's address is refused", i)
		}
		err := l.moveToClientAddress("A", here, tt.client)
		if (err == nil) != tt.want {
			t.Fatalf("%d: %v", i, err)
		}
		if err != nil {
			l.release("A", here)
		}
	}
	for _, client := range []netip.Addr{first, first, second} {
		l.releaseRepresented("A", client)
	}
	if l.total != 0 || len(l.perIP) != 0 || l.listeners["A"].represented != 0 {
		t.Errorf("still counted: %d, %v, %+v", l.total, l.perIP, l.listeners["A"])
	}
}
