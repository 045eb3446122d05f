package kraftstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func userContext(t *testing.T, name, host string) context.Context {
	return metadata.WithClient(t.Context(), metadata.Client{PrincipalType: "User", PrincipalName: name, Host: netip.MustParseAddr(host)})
}

func topicsNamed(names ...string) (c metadata.CreateTopics) {
	for _, name := range names {
		c.Topics = append(c.Topics, metadata.NewTopic{Name: name})
	}
	return c
}

// serveEnvelopes opens a store whose controller responds to each Envelope with the result of fn, and counts them.
func serveEnvelopes(t *testing.T, fn func() (kmsg.Response, error)) (*Store, *atomic.Int32) {
	c, sent := newControllers(), new(atomic.Int32)
	c.intercept = func(r kmsg.Request) (kmsg.Response, error) {
		if r.Key() != protocol.KeyEnvelope {
			return nil, nil
		}
		sent.Add(1)
		return fn()
	}
	return openTest(t, c), sent
}

func TestSlowCommandsOfOneClientDoNotDelayOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		s, sent := serveEnvelopes(t, func() (kmsg.Response, error) {
			<-release
			return nil, protocol.ErrUnsupportedVersion
		})
		var waiting sync.WaitGroup
		// start returns how many of the commands reach the controller.
		start := func(count int, client func(i int) context.Context) int32 {
			before := sent.Load()
			for i := range count {
				waiting.Go(func() { s.CreateTopics(client(i), topicsNamed("orders")) })
			}
			synctest.Wait()
			return sent.Load() - before
		}
		if n := start(maxCommands, func(i int) context.Context { return userContext(t, "bob", fmt.Sprint("10.0.0.", i)) }); n != maxCommands/4 {
			t.Errorf("one user has %d commands under way", n)
		}
		if n := start(maxCommands, func(i int) context.Context { return userContext(t, "ANONYMOUS", fmt.Sprint("fd00::", i)) }); n != maxCommands/4 {
			t.Errorf("one anonymous network has %d commands under way", n)
		}
		if start(1, func(int) context.Context { return userContext(t, "ANONYMOUS", "10.0.0.1") }) != 1 {
			t.Error("the command of another client waits")
		}
		start(maxCommands, func(i int) context.Context { return userContext(t, fmt.Sprint("user-", i), "10.0.0.1") })
		if n := sent.Load(); n != maxCommands {
			t.Errorf("all clients have %d commands under way", n)
		}
		if out, err := s.CreateTopics(t.Context(), topicsNamed(metadata.OffsetsTopic)); err != nil || out[0].Err != nil {
			t.Errorf("the broker's own command: %v, %v", out, err)
		}
		close(release)
		waiting.Wait()
		if len(s.turns.shares)+len(s.turns.all) > 0 {
			t.Errorf("%d shares and %d slots are left", len(s.turns.shares), len(s.turns.all))
		}
	})
}

// The handler does not authorize a topic that is named twice, so any client can send such a command.
func TestTopicNamedTwiceDoesNotReachTheController(t *testing.T) {
	s, sent := serveEnvelopes(t, func() (kmsg.Response, error) { return nil, protocol.ErrUnsupportedVersion })
	out, err := s.CreateTopics(userContext(t, "bob", "10.0.0.1"), topicsNamed("twice", "twice"))
	if err != nil || len(out) != 1 || !errors.Is(out[0].Err, protocol.ErrInvalidRequest) || sent.Load() != 0 {
		t.Errorf("%v, %v, sent %d times", out, err, sent.Load())
	}
	out, err = s.CreateTopics(t.Context(), topicsNamed("twice", "once", "twice"))
	if err != nil || len(out) != 2 || out[0].Name != "once" || out[0].Err != nil || !errors.Is(out[1].Err, protocol.ErrInvalidRequest) {
		t.Errorf("%v, %v", out, err)
	}
}

// Each attempt may create a token, and makes the controller read the whole request.
func TestCommandOfAClientIsRepeatedOnlyAFewTimes(t *testing.T) {
	large := &kmsg.CreateDelegationTokenRequest{Version: 3}
	large.UnknownTags.Set(7, []byte(strings.Repeat("x", 200<<10)))
	for _, tt := range []struct {
		name    string
		request *kmsg.CreateDelegationTokenRequest
		resp    kmsg.Response // nil: the controller closes the connection
		most    int32
	}{
		{"the connection breaks", &kmsg.CreateDelegationTokenRequest{Version: 3}, nil, 10},
		{"the response is empty", &kmsg.CreateDelegationTokenRequest{Version: 3}, &kmsg.EnvelopeResponse{}, 1},
		{"the response is short", &kmsg.CreateDelegationTokenRequest{Version: 3}, &kmsg.EnvelopeResponse{ResponseData: make([]byte, 6)}, 1},
		{"the request is larger than any token", large, nil, 0},
	} {
		run := func(t *testing.T) {
			s, sent := serveEnvelopes(t, func() (kmsg.Response, error) {
				if tt.resp == nil {
					return nil, io.ErrUnexpectedEOF
				}
				return tt.resp, nil
			})
			if _, err := s.Forward(userContext(t, "bob", "10.0.0.1"), tt.request); err == nil || sent.Load() != tt.most {
				t.Errorf("sent %d times, want %d: %v", sent.Load(), tt.most, err)
			}
		}
		t.Run(tt.name, func(t *testing.T) { synctest.Test(t, run) })
	}
}
