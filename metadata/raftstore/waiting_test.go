package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// logBuffer is the log of a node that a test reads while it runs.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) has(text string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Contains(b.text.String(), text)
}

// Earlier only the node with the lowest id logged that it waits, and it gave no reason.
func TestEveryNodeLogsWhichControllersItWaitsFor(t *testing.T) {
	network := &memoryNetwork{}
	opts := clusterOptions(t, network, 4)
	for i := range opts {
		opts[i].Voters = opts[i].Voters[:3]
	}
	opts[3].Votes, opts[3].Address = false, ""
	ctx, cancel := context.WithCancel(t.Context())
	var opening sync.WaitGroup
	defer opening.Wait()
	defer cancel()
	logs := map[int32]*logBuffer{1: {}, 2: {}, 4: {}} // the third controller does not come
	for id, log := range logs {
		o := opts[id-1]
		o.Logger = slog.New(slog.NewTextHandler(log, nil))
		node := network.node(o.Address)
		o.Network = node
		opening.Go(func() {
			if s, err := Open(ctx, o); err == nil {
				s.Close()
				t.Errorf("node %d was opened", id)
			}
			node.Close()
		})
	}
	for id, log := range logs {
		testkit.Eventually(t, fmt.Sprintf("node %d to name the missing controller and the reason", id), func() bool {
			return log.has("node-3:1 (connection refused)") || log.has("node-3:1: connection refused")
		})
	}
}

// Both nodes would serve clients, which would write to two clusters.
func TestNodeWithAClusterOfItsOwnDoesNotStartBesideAnother(t *testing.T) {
	network := &memoryNetwork{}
	opts := clusterOptions(t, network, 2)
	for i := range opts {
		opts[i].ClusterID = strings.Repeat(string(rune('a'+i)), 21) + "A"
		alone := opts[i]
		alone.Voters, alone.Address = nil, ""
		s, err := Open(t.Context(), alone)
		if err != nil {
			t.Fatal(err)
		}
		s.Close()
	}
	log := &logBuffer{}
	opts[0].Logger = slog.New(slog.NewTextHandler(log, nil))
	first, err := openNode(t, network, opts[0])
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, err := openNode(t, network, opts[1]); err == nil || !strings.Contains(err.Error(), "empty its log.dirs") {
			t.Errorf("the second node: %v", err)
		}
	}
	stopNode(first)
	// Follow the advice that the error gives to the operator.
	opts[1].Dir, opts[1].DirectoryID, opts[1].ClusterID = t.TempDir(), protocol.NewUUID(), ""
	openAll(t, network, opts)
}

func TestReasonsOfFailedConnections(t *testing.T) {
	dial := func(err error) error {
		return fmt.Errorf("log in: %w", &net.OpError{Op: "dial", Net: "tcp", Addr: &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 9093}, Err: err})
	}
	for want, err := range map[string]error{
		"the name kafka-1 cannot be resolved": dial(&net.DNSError{Name: "kafka-1", IsNotFound: true}),
		"connection refused by 10.0.0.1:9093": dial(os.NewSyscallError("connect", syscall.ECONNREFUSED)),
		"no response":                         dial(context.DeadlineExceeded),
		"the other node has another secret":   errors.New("the other node has another secret"),
		protocol.ErrNotController.Error():     protocol.ErrNotController,
	} {
		if got := describeConnectionFailure("kafka-1:9093", err); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
