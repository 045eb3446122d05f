package broker

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestChangesOfReplicasAreHeldUpOnlyByAStalledDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isStalled atomic.Bool
		var applied [][]string // the new topics of each change
		disk := make(chan struct{}, 1)
		u := replicaUpdates{isStalled: isStalled.Load, apply: func(d *metadata.Delta, _ *metadata.Image) {
			<-disk
			var names []string
			for _, topic := range d.TopicsCreated {
				names = append(names, topic.Name)
			}
			applied = append(applied, slices.Sorted(slices.Values(names)))
		}}
		image := metadata.EmptyImage()
		publish := func(r metadata.Record) {
			draft := metadata.NewDraft(image)
			if err := draft.Apply(r); err != nil {
				t.Error(err)
			}
			next, d := draft.Finish(image.Version() + 1)
			u.update(d, next)
			image = next
		}
		create := func(name string) { publish(&metadata.TopicRecord{Name: name, ID: protocol.UUID{name[0]}}) }

		disk <- struct{}{}
		create("a")
		if len(applied) != 1 {
			t.Fatal("the store has not waited for a working disk")
		}

		isStalled.Store(true)
		create("b")
		create("c")
		create("d")
		if u.isOutdated("a", "1") || !u.isOutdated("b", "1") || !u.isOutdated("d", "1") {
			t.Error("exactly the changed topics must be outdated")
		}
		publish(&metadata.ConfigRecord{Resource: metadata.ConfigResource{Type: metadata.BrokerResource}, Name: "min.insync.replicas", Value: new("2")})
		if !u.isOutdated("a", "1") {
			t.Error("a setting of the cluster must make all topics outdated")
		}

		start, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := u.wait(start); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a start that was given up has returned %v", err)
		}

		isStalled.Store(false)
		close(disk)
		create("e")
		if got := slices.Concat(applied...); !slices.Equal(got, []string{"a", "b", "c", "d", "e"}) || u.isOutdated("a", "1") {
			t.Errorf("the replicas have got %v", applied)
		}
	})
}

func TestHeldUpCommandsKeepTheirOrderAmongImages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var steps []string
		disk := make(chan struct{})
		step := func(name string) {
			<-disk
			steps = append(steps, name)
		}
		u := replicaUpdates{isStalled: func() bool { return true }, apply: func(*metadata.Delta, *metadata.Image) { step("image") }}
		image := metadata.EmptyImage()
		for _, topic := range []string{"a", "b"} {
			if u.run(map[string]bool{topic: true}, func() { step(topic) }) {
				t.Error("a command has ended on a hanging disk")
			}
			if !u.isOutdated("a", "1") || !u.isOutdated(topic, "1") || u.isOutdated("c", "1") {
				t.Error("exactly the topics of the commands must be outdated")
			}
			u.update(metadata.Diff(image, image), image)
			u.update(metadata.Diff(image, image), image)
		}
		close(disk)
		synctest.Wait()
		if !slices.Equal(steps, []string{"a", "image", "b", "image"}) || u.isOutdated("a", "1") {
			t.Errorf("the steps were %v", steps)
		}
	})
}
