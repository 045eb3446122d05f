package broker_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// leaks watches goroutines and descriptors of this process.
type leaks struct {
	goroutines  int
	descriptors []string
}

// watchLeaks counts once all other goroutines are blocked. Before that, the background tasks of a new broker may not have started their own.
func watchLeaks(t *testing.T) leaks {
	t.Helper()
	testkit.Eventually(t, "all other goroutines to block", func() bool { return !bytes.Contains(allStacks(), []byte(" [runnable")) })
	return leaks{runtime.NumGoroutine(), openDescriptors()}
}

func allStacks() []byte {
	stacks := make([]byte, 1<<20)
	return stacks[:runtime.Stack(stacks, true)]
}

// openDescriptors returns what the file descriptors of this process refer to, sorted. It leaves out the file that a broker
// opens once, when it first writes a checkpoint.
func openDescriptors() (names []string) {
	entries, _ := os.ReadDir("/proc/self/fd")
	for _, e := range entries {
		name, _ := os.Readlink("/proc/self/fd/" + e.Name())
		if filepath.Base(name) != ".barnabas-progress" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// check waits until there are no more goroutines and descriptors than at the start.
func (l leaks) check(t *testing.T) {
	t.Helper()
	err := testkit.Poll(context.Background(), "goroutines and descriptors to be released", func() bool {
		return runtime.NumGoroutine() <= l.goroutines && len(openDescriptors()) <= len(l.descriptors)
	})
	if err == nil {
		return
	}
	t.Fatalf("%d goroutines became %d, descriptors %q %q\n%s", l.goroutines, runtime.NumGoroutine(), l.descriptors, openDescriptors(), allStacks())
}

// A client that requests much data and reads no responses delays only itself. The broker keeps a bounded part of its responses
// in memory, and frees everything afterwards.
func TestASlowReaderHoldsUpItselfAlone(t *testing.T) {
	b := brokertest.Start(t)
	bystander := fixture.Dial(t, b)
	fixture.AutoCreateTopic(bystander, "slow")
	batch := fixture.RecordsOf(t, 10_000)
	for range 20 {
		bystander.Call(fixture.ProduceOf("slow", 1, batch))
	}
	before := watchLeaks(t)
	var memory, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&memory)
	var slow []*fixture.Wire
	for range 20 {
		w := fixture.Dial(t, b)
		w.Conn.SetWriteDeadline(time.Now().Add(200 * time.Millisecond))
		// 1,000 requests of up to 7 MB each; the broker stops reading them at some point.
		for range 1000 {
			if _, err := w.Conn.Write(w.Frame(fixture.FetchOf("slow", 0, 8<<20))); err != nil {
				break
			}
		}
		slow = append(slow, w)
	}
	bystander.Call(fixture.ProduceOf("slow", 1, batch))
	runtime.GC()
	runtime.ReadMemStats(&after)
	if grown := int64(after.HeapAlloc) - int64(memory.HeapAlloc); grown > 50<<20 {
		t.Errorf("20 connections that do not read hold %d bytes", grown)
	}
	for _, w := range slow {
		w.Conn.Close()
	}
	before.check(t)
	bystander.Call(kmsg.NewPtrApiVersionsRequest())
}

// A client that sends a whole pipeline before it reads any response gets all responses, in order. This also holds if the
// broker has few or no slabs to read requests into and to send responses from.
func TestAPipelineIsReadLate(t *testing.T) {
	for _, slabs := range []int64{1024, 1, 0} {
		t.Run(fmt.Sprint(slabs, " slabs"), func(t *testing.T) {
			b := brokertest.Start(t)
			inspect.Broker(b).Sockets.Testing().SetBuffers(slabs)
			w := fixture.Dial(t, b)
			fixture.AutoCreateTopic(w, "pipeline")
			w.Call(fixture.ProduceOf("pipeline", 1, fixture.RecordsOf(t, 100)))
			large := kmsg.NewPtrProduceRequest()
			large.SetVersion(7)
			large.Acks = 1
			for i := range 2000 { // 100 KiB of a topic that is not there
				topic := kmsg.NewProduceRequestTopic()
				topic.Topic = fmt.Sprintf("no topic has this name of forty bytes %3d", i)
				topic.Partitions = []kmsg.ProduceRequestTopicPartition{kmsg.NewProduceRequestTopicPartition()}
				large.Topics = append(large.Topics, topic)
			}
			var all []byte
			first := w.CorrelationID
			const count = 1000
			for i := range count {
				switch {
				case i%100 == 99:
					all = append(all, w.Frame(large)...)
				case i%3 == 0:
					all = append(all, w.Frame(fixture.ProduceOf("pipeline", -1, fixture.RecordsOf(t, 1)))...)
				case i%3 == 1:
					all = append(all, w.Frame(fixture.FetchOf("pipeline", 0, 1<<20))...)
				default:
					all = append(all, w.Frame(kmsg.NewPtrApiVersionsRequest())...)
				}
			}
			sent := make(chan error, 1)
			go func() {
				_, err := w.Conn.Write(all)
				sent <- err
			}()
			time.Sleep(50 * time.Millisecond)
			for i := range count {
				id, _, err := w.Receive()
				if err != nil || id != first+int32(i)+1 {
					t.Fatalf("response %d: %d %v", i, id, err)
				}
			}
			if err := <-sent; err != nil {
				t.Fatal(err)
			}
		})
	}
}

// Clients that continue to send requests and read no responses share a bounded number of slabs, and take little other
// memory. A client that connects later is served nevertheless.
func TestClientsThatDoNotReadShareTheSlabs(t *testing.T) {
	b := brokertest.Start(t, "socket.send.buffer.bytes=16384")
	const slabs = 4
	inspect.Broker(b).Sockets.Testing().SetBuffers(slabs)
	var memory, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&memory)
	var all []byte
	var deaf []*fixture.Wire
	for range 100 {
		w := fixture.Dial(t, b)
		if all == nil {
			for range 3000 {
				all = append(all, w.Frame(kmsg.NewPtrApiVersionsRequest())...)
			}
		}
		w.Conn.(*net.TCPConn).SetReadBuffer(16 << 10)
		w.Conn.SetWriteDeadline(time.Now().Add(20 * time.Millisecond))
		w.Conn.Write(all) // as much as the broker takes
		deaf = append(deaf, w)
	}
	bystander := fixture.Dial(t, b)
	fixture.AutoCreateTopic(bystander, "late")
	batch := fixture.RecordsOf(t, 10_000)
	for range 5 {
		bystander.Call(fixture.ProduceOf("late", 1, batch))
		bystander.Call(fixture.FetchOf("late", 0, 1<<20))
	}
	runtime.GC()
	runtime.GC() // what pools keep is let go the second time
	runtime.ReadMemStats(&after)
	grown := int64(after.HeapAlloc) - int64(memory.HeapAlloc) - int64(cap(all))
	t.Logf("%d clients hold %d KiB each", len(deaf), grown>>10/int64(len(deaf)))
	if grown > int64(len(deaf))*(40<<10) {
		t.Errorf("%d clients that do not read hold %d bytes", len(deaf), grown)
	}
	for _, w := range deaf {
		w.Conn.Close()
	}
	testkit.Eventually(t, "all slabs to be free", func() bool { return inspect.Broker(b).Sockets.Testing().BuffersLeft() == slabs })
}

// The memory for a frame grows with the bytes that have arrived, not with its declared size.
func TestPartOfAFrameTakesNoMoreThanItsBytes(t *testing.T) {
	b := brokertest.Start(t)
	before := watchLeaks(t)
	var memory, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&memory)
	var halves []*fixture.Wire
	const count = 300
	for i := range count {
		w := fixture.Dial(t, b)
		var half []byte
		switch i % 3 {
		case 0:
			half = []byte{0, 0}
		case 1:
			half = binary.BigEndian.AppendUint32(nil, 1<<20)
		default:
			half = append(binary.BigEndian.AppendUint32(nil, 1<<20), make([]byte, 1000)...)
		}
		w.Conn.Write(half)
		halves = append(halves, w)
	}
	fixture.Dial(t, b).Call(kmsg.NewPtrApiVersionsRequest())
	runtime.GC()
	runtime.ReadMemStats(&after)
	if grown := int64(after.HeapAlloc) - int64(memory.HeapAlloc); grown > count*(64<<10+16<<10)+8<<20 {
		t.Errorf("%d halves of frames hold %d bytes", count, grown)
	}
	for _, w := range halves {
		w.Conn.Close()
	}
	before.goroutines++ // the bystander
	before.descriptors = append(before.descriptors, "the bystander here", "and there")
	before.check(t)
}

func joinRequest(group, member string) *kmsg.JoinGroupRequest {
	req := kmsg.NewPtrJoinGroupRequest()
	req.SetVersion(5)
	req.Group, req.MemberID, req.ProtocolType = group, member, "consumer"
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 1000, 1000
	p := kmsg.NewJoinGroupRequestProtocol()
	p.Name, p.Metadata = "range", []byte{0, 0}
	req.Protocols = append(req.Protocols, p)
	return req
}

// findGroup waits until the group coordinator serves requests.
func findGroup(w *fixture.Wire, group string) {
	w.T.Helper()
	testkit.Eventually(w.T, "the group coordinator", func() bool {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.SetVersion(1)
		req.CoordinatorKey = group
		if w.Call(req).(*kmsg.FindCoordinatorResponse).ErrorCode != 0 {
			return false
		}
		hb := kmsg.NewPtrHeartbeatRequest()
		hb.Group = group
		code := protocol.ErrorCode(w.Call(hb).(*kmsg.HeartbeatResponse).ErrorCode)
		return code != protocol.ErrCoordinatorLoadInProgress && code != protocol.ErrNotCoordinator && code != protocol.ErrCoordinatorNotAvailable
	})
}

// joined makes the client of w the only member, and so the leader, of the group.
func joined(w *fixture.Wire, group string) (member string, generation int32) {
	w.T.Helper()
	resp := w.Call(joinRequest(group, "")).(*kmsg.JoinGroupResponse)
	if protocol.ErrorCode(resp.ErrorCode) == protocol.ErrMemberIDRequired {
		resp = w.Call(joinRequest(group, resp.MemberID)).(*kmsg.JoinGroupResponse)
	}
	if resp.ErrorCode != 0 {
		w.T.Fatal(protocol.ErrorCode(resp.ErrorCode))
	}
	return resp.MemberID, resp.Generation
}

// If clients disappear while they join, wait for their assignment or have one, no goroutine, descriptor or timer may stay.
// Other clients must be able to join the group.
func TestClientsThatVanishInARebalanceLeaveNothing(t *testing.T) {
	b := brokertest.Start(t, "group.min.session.timeout.ms=100", "offsets.topic.num.partitions=1")
	bystander := fixture.Dial(t, b)
	findGroup(bystander, "g")
	member, generation := joined(bystander, "g")
	// The assignment is written, which opens the files of the group's partition.
	bystander.Call(&kmsg.SyncGroupRequest{Version: 3, Group: "g", MemberID: member, Generation: generation})
	for _, tt := range []struct {
		name   string
		vanish func(group string)
	}{
		{"before the response to a first join", func(group string) {
			w := fixture.Dial(t, b)
			w.Send(joinRequest(group, ""))
			w.Conn.Close()
		}},
		{"while others are waited for", func(group string) {
			leader, second := fixture.Dial(t, b), fixture.Dial(t, b)
			joined(leader, group)
			resp := second.Call(joinRequest(group, "")).(*kmsg.JoinGroupResponse)
			second.Send(joinRequest(group, resp.MemberID)) // waits for the leader to join again
			time.Sleep(time.Millisecond)
			second.Conn.Close()
			leader.Conn.Close()
		}},
		{"as a leader that should assign", func(group string) {
			w := fixture.Dial(t, b)
			joined(w, group)
			w.Conn.Close()
		}},
		{"as a follower waiting for its assignment", func(group string) {
			w := fixture.Dial(t, b)
			member, generation := joined(w, group)
			second := fixture.Dial(t, b)
			resp := second.Call(joinRequest(group, "")).(*kmsg.JoinGroupResponse)
			second.Send(joinRequest(group, resp.MemberID))
			testkit.Eventually(t, "the second member to join", func() bool {
				hb := kmsg.NewPtrHeartbeatRequest()
				hb.SetVersion(3)
				hb.Group, hb.MemberID, hb.Generation = group, member, generation
				return protocol.ErrorCode(w.Call(hb).(*kmsg.HeartbeatResponse).ErrorCode) == protocol.ErrRebalanceInProgress
			})
			again := w.Call(joinRequest(group, member)).(*kmsg.JoinGroupResponse)
			if again.Generation != generation+1 {
				t.Errorf("generation %d after %d", again.Generation, generation)
			}
			if _, _, err := second.Receive(); err != nil {
				t.Fatal(err)
			}
			sync := kmsg.NewPtrSyncGroupRequest()
			sync.SetVersion(3)
			sync.Group, sync.MemberID, sync.Generation = group, resp.MemberID, again.Generation
			second.Send(sync) // waits for the leader's
			second.Conn.Close()
			w.Conn.Close()
		}},
		{"with an assignment", func(group string) {
			w := fixture.Dial(t, b)
			member, generation := joined(w, group)
			sync := kmsg.NewPtrSyncGroupRequest()
			sync.SetVersion(3)
			sync.Group, sync.MemberID, sync.Generation = group, member, generation
			if resp := w.Call(sync).(*kmsg.SyncGroupResponse); resp.ErrorCode != 0 {
				t.Error(protocol.ErrorCode(resp.ErrorCode))
			}
			w.Conn.Close()
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			group := "g-" + tt.name
			before := watchLeaks(t)
			for i := range 5 {
				tt.vanish(group + string(rune('a'+i)))
			}
			before.check(t)
			bystander.Conn.SetDeadline(time.Now().Add(time.Minute))
			tt.vanish(group)
			joined(bystander, group) // once the sessions of the vanished are over
		})
	}
}
