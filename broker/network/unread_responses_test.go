package network

import (
	"net/netip"
	"slices"
	"strconv"
	"testing"

	"github.com/barnabas-broker/barnabas/auth"
)

func TestPickUnread(t *testing.T) {
	// The sizes name the connections. One client holds 600 bytes, and another 30.
	unread := []unreadResponses{
		{size: 30, ofClient: 30, seconds: 99},
		{size: 190, ofClient: 600, seconds: 11},
		{size: 200, ofClient: 600, seconds: 30},
		{size: 210, ofClient: 600, seconds: 20},
	}
	for name, c := range map[string]struct {
		held, shared, leastOfStarved int64
		want                         []int64
	}{
		"no client is starved":                {630, 530, noneStarved, nil},
		"a small client is starved":           {630, 530, 0, []int64{200, 210}},
		"a larger client is starved":          {1000, 900, 601, nil},
		"a little above the limit":            {1100, 1000, noneStarved, []int64{200}},
		"one client far above the limit":      {5000, 1000, 600, []int64{200, 210, 190}},
		"many clients are far above it":       {5000, 4900, noneStarved, []int64{200, 210, 190, 30}},
		"far above it, and a starved fetcher": {5000, 1000, 0, []int64{200, 210, 190, 30}},
	} {
		var got []int64
		for _, u := range pickUnread(unread, convertedUse{limit: 1000, held: c.held, shared: c.shared, leastOfStarved: c.leastOfStarved}) {
			got = append(got, u.size)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestSlowReaderIsNotUnread(t *testing.T) {
	s := New(Options{Handler: correlations{}})
	defer s.Close()
	c := &Conn{server: s}
	c.session.Store(&Session{Listener: &Listener{}})
	s.conns[c] = struct{}{}
	defer delete(s.conns, c)
	s.coarseNow.Add(100) // the time before a response does not count
	(&Request{Conn: c}).HoldConverted(1)
	for range 100 {
		if found := s.findUnread(s.coarseNow.Add(10)); len(found) > 0 {
			t.Fatalf("%+v", found)
		}
		c.noteWriteProgress()
	}
	if found := s.findUnread(s.coarseNow.Add(11)); len(found) != 1 {
		t.Errorf("without progress: %+v", found)
	}
}

func TestAddressesDistinguishClientsOnlyWithoutLogin(t *testing.T) {
	direct, attached := &Listener{}, &Listener{attached: true}
	for name, c := range map[string]struct {
		session Session
		isOne   bool
	}{
		"a login":               {Session{Principal: auth.User("a"), Listener: direct, Authenticated: true}, true},
		"a login by HTTP":       {Session{Principal: auth.User("a"), Listener: attached}, true},
		"no login":              {Session{Principal: auth.Anonymous, Listener: direct}, false},
		"no login by HTTP":      {Session{Principal: auth.Anonymous, Listener: attached}, false},
		"a name for an address": {Session{Principal: auth.User("a"), Listener: direct}, false},
	} {
		first, second := c.session, c.session
		first.Host, second.Host = netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
		if isOne := first.Client() == second.Client(); isOne != c.isOne {
			t.Errorf("%s: two addresses are one client: %v", name, isOne)
		}
	}
}

// The clients that hold all of the memory are among the eight.
func TestEightClientsGetA32ndOfTheResponseMemory(t *testing.T) {
	const memoryBytes = 32 << 20
	for _, holders := range []int{2, 4, 8} {
		s := New(Options{Handler: correlations{}, RequestMemoryBytes: 2 * memoryBytes})
		requestOf := func(client int) *Request {
			c := &Conn{server: s}
			c.session.Store(&Session{Principal: auth.User(strconv.Itoa(client)), Listener: &Listener{}, Authenticated: true})
			return &Request{Conn: c}
		}
		for client := range holders {
			requestOf(client).HoldConverted(memoryBytes / int64(holders))
		}
		for client := holders; client < 8; client++ {
			if got := requestOf(client).ReserveConverted(memoryBytes); got != memoryBytes/32 {
				t.Errorf("%d holders: client %d gets %d bytes", holders, client, got)
			}
		}
		if got := requestOf(8).ReserveConverted(memoryBytes); got != 0 {
			t.Errorf("%d holders: the ninth client gets %d bytes", holders, got)
		}
		s.Close()
	}
}
