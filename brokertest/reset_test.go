package brokertest

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/twmb/franz-go/pkg/kgo"
)

func produceOne(ctx context.Context, t *testing.T, b *Broker) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.AllowAutoTopicCreation(), kgo.ProducerLinger(0))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	defer context.AfterFunc(ctx, cl.Close)() // it would wait for the metadata of the topic that is gone
	return cl.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr()
}

func TestResetCanBeRepeatedAfterAnError(t *testing.T) {
	b := Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	kafka, http := b.Address(), b.Address("HTTP")
	if err := b.stopKeepingPorts(); err != nil { // as a reset leaves it that could not remove a file
		t.Fatal(err)
	}
	for range 3 {
		if err := b.reset(); err != nil {
			t.Fatal(err)
		}
		if b.Address() != kafka || b.Address("HTTP") != http {
			t.Errorf("the addresses were %s and %s, and are %s and %s", kafka, http, b.Address(), b.Address("HTTP"))
		}
	}
	if err := produceOne(t.Context(), t, b); err != nil {
		t.Error(err)
	}
}

func TestResetEmptiesOnlyDirectoriesOfTheTest(t *testing.T) {
	foreign, err := os.MkdirTemp("", "foreign-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(foreign)
	for _, key := range []string{"log.dirs", "metadata.log.dir"} {
		dir := filepath.Join(foreign, key)
		b := Start(t, key+"="+dir)
		if err := b.reset(); err == nil {
			t.Errorf("%s: a directory that is not the test's is emptied", key)
		}
		if err := produceOne(t.Context(), t, b); err != nil {
			t.Errorf("%s: after the rejection: %v", key, err)
		}
		b.Stop()
		if left, err := os.ReadDir(dir); err != nil || len(left) == 0 {
			t.Errorf("%s: %v, %v", key, left, err)
		}
	}
	own := t.TempDir()
	b := Start(t, "metadata.log.dir="+own)
	if err := produceOne(t.Context(), t, b); err != nil {
		t.Fatal(err)
	}
	b.Reset()
	if count := inspect.Broker(b).Image().TopicCount(); count > 0 {
		t.Errorf("after a reset there are still %d topics", count)
	}
}

// A reset does not complete the files of the logs, but it has to close them. A removed file that is open keeps its memory.
func TestResetLeavesNoRemovedFileOpen(t *testing.T) {
	if _, err := os.Stat("/proc/self/fd"); err != nil {
		t.Skip("the system does not list open files")
	}
	b := Start(t, "log.flush.interval.messages=1") // so that the journal is used
	if err := produceOne(t.Context(), t, b); err != nil {
		t.Fatal(err)
	}
	inspect.Broker(b).Parts().Logs.RunProgress()
	b.Reset()
	descriptors, _ := filepath.Glob("/proc/self/fd/*")
	for _, descriptor := range descriptors {
		if path, _ := os.Readlink(descriptor); strings.HasPrefix(path, b.dir.dataDir()) && strings.HasSuffix(path, " (deleted)") {
			t.Errorf("%s is still open", path)
		}
	}
	if _, err := os.Stat(filepath.Join(b.dir.dataDir(), "orders-0")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the directory of the partition is not removed: %v", err)
	}
}

// Requests that rules hold back do not hold up a reset.
func TestResetEndsFailures(t *testing.T) {
	for _, rule := range []Rule{
		{API: "Produce", Delay: time.Hour}, {API: "Produce", Delay: time.Hour, After: true},
		{API: "Produce", NoResponse: true}, {API: "Produce", NoResponse: true, After: true},
		{API: "Fetch", Delay: time.Hour, After: true},
	} {
		b := Start(t)
		if err := produceOne(t.Context(), t, b); err != nil {
			t.Fatal(err)
		}
		b.AddRule(rule)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			if rule.API == "Produce" {
				produceOne(ctx, t, b)
				return
			}
			cl, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.ConsumeTopics("orders"))
			if err != nil {
				t.Error(err)
				return
			}
			defer cl.Close()
			cl.PollFetches(ctx)
		}()
		testkit.Eventually(t, "the rule to apply", func() bool { return b.Rules()[0].Applied != 0 })
		b.Reset()
		cancel()
		<-ended
		if err := produceOne(t.Context(), t, b); err != nil {
			t.Errorf("after %+v: %v", rule, err)
		}
	}
}
