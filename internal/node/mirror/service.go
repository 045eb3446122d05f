package mirror

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/clock"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node/positions"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// MetadataStore is the part of [metadata.Store] that mirrors use.
type MetadataStore interface {
	Image() *metadata.Image
	Subscribe(fn func(*metadata.Delta, *metadata.Image)) (cancel func())
	Supports(c metadata.Capability) error
	ChangeMirror(ctx context.Context, c metadata.MirrorChange) ([]error, error)
	ChangeRemoteLogs(ctx context.Context, changes []metadata.RemoteLogChange) ([]error, error)
	IncrementalAlterConfigs(ctx context.Context, c metadata.IncrementalAlterConfigs) ([]metadata.ConfigResult, error)
}

// Options connect a Service to its broker. All fields but Clock are required.
type Options struct {
	NodeID      int32
	Metadata    MetadataStore
	Config      func() *config.Config // returns the effective settings, including dynamic ones
	Clock       *clock.Clock          // nil except in tests
	Network     env.Network           // carries the connections to sources
	Replicas    *replication.Manager
	Groups      *group.Coordinator
	Positions   positions.Coordinators
	Peers       *brokerclient.Pool
	EnsureTopic func(ctx context.Context, name string) error // creates an internal topic
	// Security describes the broker's authorizer and listeners, and CheckNames finds the principals that no login there can have.
	Security   func() *facts.Summary
	CheckNames func(*facts.Summary, facts.NameQuestion) map[string]facts.NameFinding
	// Audit returns the audit log. The broker opens it when it starts, which is after the Service is built.
	Audit func() *audit.Log
	// FullTenants returns the tenants that have reached max.stored.bytes, or nil.
	FullTenants func() *tenant.Full
	// InCharge reports whether this broker does the work that concerns a whole mirror. Two brokers may do it at once.
	InCharge func() bool
	Logger   *slog.Logger
}

// Service runs the mirrors of one broker. Options must be set before the first call. It is safe for concurrent use.
type Service struct {
	Options

	mu    sync.Mutex
	links map[string]*link
}

// Run follows the mirrors of the metadata until ctx ends.
//
// The subscriber only keeps the newest image, because it must not block the store. Images in between are skipped.
func (s *Service) Run(ctx context.Context) {
	changed := make(chan struct{}, 1)
	var newest atomic.Pointer[metadata.Image]
	defer s.Metadata.Subscribe(func(d *metadata.Delta, image *metadata.Image) {
		if len(image.Mirrors())+len(d.Before.Mirrors()) > 0 {
			newest.Store(image)
			signal(changed)
		}
	})()
	for {
		select {
		case <-ctx.Done():
			s.apply(ctx, metadata.EmptyImage())
			return
		case <-changed:
			s.apply(ctx, newest.Load())
		}
	}
}

// apply starts and stops links, and passes the image to them.
//
// A new address or login replaces the link, which then compares all last batches again. Any other change of a mirror
// reaches the running link.
func (s *Service) apply(ctx context.Context, image *metadata.Image) {
	next := map[string]*link{}
	for name, l := range s.links { // only this goroutine writes the field
		if m := image.Mirror(name); m != nil && hasSameSource(m, l.mirror.Load()) {
			next[name] = l
			l.follow(image, m)
		} else {
			l.stop()
		}
	}
	for _, m := range image.Mirrors() {
		if next[m.Name] == nil {
			next[m.Name] = s.startLink(ctx, image, m)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.links = next
}

// hasSameSource reports whether the connections of one definition of a mirror serve the other too.
func hasSameSource(a, b *metadata.Mirror) bool {
	return a.From == b.From && a.SourceCluster == b.SourceCluster && maps.Equal(a.Client, b.Client)
}

func (s *Service) linkOf(name string) *link {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.links[name]
}

func (s *Service) nowMs() int64 { return s.Clock.Now().UnixMilli() }

// change sends a change to the controller, and returns the errors of its topics by name.
//
// The error is for the whole change. With it, the change may or may not have been made; all changes can be sent again.
func (s *Service) change(ctx context.Context, c metadata.MirrorChange) (rejected map[string]string, err error) {
	results, err := s.Metadata.ChangeMirror(ctx, c)
	rejected = map[string]string{}
	for i, err := range results {
		if err != nil {
			rejected[c.Topics[i].Name] = describe(err)
		}
	}
	return rejected, err
}

// describe returns the text of an error. The source may have chosen a part of it.
//
// The text goes to terminals, logs and the metadata, so it is short and has no control characters.
func describe(err error) string {
	if err == nil {
		return ""
	}
	message := incident.Reason(err)
	if e, ok := err.(*protocol.Error); ok { //nolint:errorlint // unwrapping would drop the context
		message = e.Message
	}
	printable := strings.FieldsFunc(message, func(r rune) bool { return !strconv.IsPrint(r) })
	return fmt.Sprintf("%.500s", strings.Join(printable, " "))
}

// spawn runs functions in goroutines. stop cancels them and waits.
func spawn(ctx context.Context, functions ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for _, f := range functions {
		running.Go(func() { f(ctx) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// signal wakes the goroutine that reads c, now or at its next wait. c must have room for one value.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
