package switchstore

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// fake is a store with a fixed image and one command.
type fake struct {
	metadata.QuorumStore
	publisher *metadata.Publisher
	active    chan struct{} // closed when it has a controller
	awaited   chan struct{} // gets an element for each call of AwaitController
	commands  chan string   // gets the id of each RemoveDelegationToken
	hangs     bool          // commands end only with their context
}

// newFake returns a store whose topics have one partition each. A topic's id follows from its name.
func newFake(t *testing.T, cluster string, version int64, epoch int32, topics ...string) *fake {
	t.Helper()
	records := []metadata.Record{&metadata.ClusterIDRecord{ClusterID: cluster}, &metadata.ControllerRecord{ID: 1, Epoch: epoch}}
	for _, name := range topics {
		id := protocol.UUID{0: name[0], 15: 9}
		records = append(records, &metadata.TopicRecord{Name: name, ID: id},
			&metadata.PartitionsRecord{TopicID: id, Partitions: []*metadata.Partition{{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}}})
	}
	draft := metadata.NewDraft(metadata.EmptyImage())
	for _, r := range records {
		if err := draft.Apply(r); err != nil {
			t.Fatal(err)
		}
	}
	image, _ := draft.Finish(version)
	return &fake{publisher: metadata.NewPublisher(image), active: make(chan struct{}), awaited: make(chan struct{}, 10), commands: make(chan string, 10)}
}

func (f *fake) Image() *metadata.Image { return f.publisher.Image() }
func (f *fake) Close() error           { return nil }

func (f *fake) Subscribe(fn func(*metadata.Delta, *metadata.Image)) func() {
	return f.publisher.Subscribe(fn)
}

func (f *fake) AwaitController(ctx context.Context) error {
	f.awaited <- struct{}{}
	select {
	case <-f.active:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (f *fake) RemoveDelegationToken(ctx context.Context, id string) error {
	f.commands <- id
	if f.hangs {
		<-ctx.Done()
		return metadata.ErrClosed
	}
	return nil
}

func change(t *testing.T, s *Store, second *fake) {
	t.Helper()
	if err := s.Retire(); err != nil {
		t.Fatal(err)
	}
	if err := s.Continue(second); err != nil {
		t.Fatal(err)
	}
}

// begin starts a command.
func begin(t *testing.T, s *Store) <-chan error {
	result := make(chan error, 1)
	go func() { result <- s.RemoveDelegationToken(t.Context(), "token") }()
	return result
}

func TestSubscribersGetOnlyTheDifference(t *testing.T) {
	first, second := newFake(t, "c", 99, 3, "kept", "gone"), newFake(t, "c", 100, 3, "kept", "new")
	s := New(first)
	defer s.Close()
	var deltas []*metadata.Delta
	s.Subscribe(func(d *metadata.Delta, _ *metadata.Image) { deltas = append(deltas, d) })
	change(t, s, second)
	if len(deltas) != 2 || s.Image() != second.Image() || s.Current() != metadata.QuorumStore(second) {
		t.Fatalf("%d deltas, version %d", len(deltas), s.Image().Version())
	}
	d := deltas[1]
	if d.Before != first.Image() || len(d.TopicsDeleted) != 1 || d.TopicsDeleted[0].Name != "gone" ||
		len(d.Partitions) != 1 || d.Partitions[0].Topic.Name != "new" {
		t.Errorf("the delta is %+v", d)
	}
	later := newFake(t, "c", 101, 3).Image()
	first.publisher.Publish(metadata.Diff(first.Image(), later), later)
	if len(deltas) != 2 {
		t.Error("the first store still reaches the subscribers")
	}
}

func TestImageNeverGoesBack(t *testing.T) {
	for want, second := range map[string]*fake{
		"belongs to cluster other":          newFake(t, "other", 100, 3),
		"version 99 of controller epoch 3":  newFake(t, "c", 99, 3),
		"version 100 of controller epoch 2": newFake(t, "c", 100, 2),
	} {
		first := newFake(t, "c", 99, 3, "kept")
		s := New(first)
		s.Retire()
		if err := s.Continue(second); err == nil || !strings.Contains(err.Error(), want) || s.Image() != first.Image() {
			t.Errorf("%s: %v", want, err)
		}
		s.Close()
	}
}

func TestWaitingCommandGoesToTheSecondStore(t *testing.T) {
	first, second := newFake(t, "c", 99, 3), newFake(t, "c", 100, 3)
	s := New(first)
	defer s.Close()
	result := begin(t, s)
	<-first.awaited
	change(t, s, second)
	if err := <-result; err != nil || len(first.commands) != 0 || len(second.commands) != 1 {
		t.Errorf("%v; the stores got %d and %d commands", err, len(first.commands), len(second.commands))
	}
}

// The first store may have carried the command out, so it is not sent again.
func TestCommandInFlightTimesOut(t *testing.T) {
	first, second := newFake(t, "c", 99, 3), newFake(t, "c", 100, 3)
	first.hangs = true
	close(first.active)
	s := New(first)
	defer s.Close()
	result := begin(t, s)
	<-first.commands
	change(t, s, second)
	if err := <-result; !errors.Is(err, protocol.ErrRequestTimedOut) || len(second.commands) != 0 {
		t.Errorf("%v; the second store got %d commands", err, len(second.commands))
	}
}

func TestCloseEndsWaitingCommands(t *testing.T) {
	first := newFake(t, "c", 99, 3)
	s := New(first)
	result := begin(t, s)
	<-first.awaited
	s.Close()
	if err := <-result; !errors.Is(err, metadata.ErrClosed) {
		t.Error(err)
	}
}
