package cruisecontrol

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/client/clientconf"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// sendTimeout limits the requests of one report together. A report that fails is not sent again.
const sendTimeout = 30 * time.Second

// Reporter writes reports while metric.reporters names Cruise Control's class.
type Reporter struct {
	NodeID   int32
	Config   func() *config.Config  // returns the effective settings, including dynamic ones
	Image    func() *metadata.Image // returns the newest metadata
	Replicas *replication.Manager
	Load     func() broker.Load
	// Address is the host and port at which other brokers reach this one.
	Address string
	Network env.Network
	Logger  *slog.Logger
}

// Run reports until ctx ends. The first report comes one interval after the first reading.
func (r *Reporter) Run(ctx context.Context) {
	var before *reading
	isFailing := false
	for {
		c := r.Config()
		var now *reading
		if c.Broker().CruiseControl.Enabled {
			now = r.read()
		}
		if before != nil && now != nil {
			err := r.send(ctx, c, now.at, report(before, now))
			switch {
			case ctx.Err() != nil:
				return
			case err != nil && !isFailing:
				r.Logger.Warn("cannot write the metrics for Cruise Control; the broker tries again in each interval",
					"topic", c.Broker().CruiseControl.Topic, "err", err)
			case err == nil && isFailing:
				r.Logger.Info("the metrics for Cruise Control are written again", "topic", c.Broker().CruiseControl.Topic)
			}
			isFailing = err != nil
		}
		before = now
		if pace.Sleep(ctx, c.Broker().CruiseControl.Interval) != nil {
			return
		}
	}
}

// Register adds no method.
func (r *Reporter) Register(*adminapi.Mux) {}

// Incidents returns nothing: a failure is logged, and does not affect clients.
func (r *Reporter) Incidents() []incident.Incident { return nil }

// WriteMetrics writes nothing: the broker has these figures as metrics.
func (r *Reporter) WriteMetrics(*exposition.Writer, bool) {}

func (r *Reporter) read() *reading {
	load := r.Load()
	now := &reading{at: time.Now(), idleShare: load.IdleShare, topics: map[string]counters{}, sizes: map[protocol.TopicPartition]int64{},
		requests: counters{brokerProduces: load.Produces, brokerConsumerFetches: load.ConsumerFetches, brokerFollowerFetches: load.FollowerFetches}}
	for p := range r.Replicas.All() {
		if l, err := p.Log(); err == nil {
			now.sizes[p.TopicPartition] = l.Size()
		}
	}
	for topic, t := range r.Replicas.TrafficByTopic() {
		now.topics[topic] = counters{
			topicBytesIn:             t.BytesIn.Load(),
			topicBytesOut:            t.BytesOut.Load(),
			topicReplicationBytesIn:  t.ReplicationBytesIn.Load(),
			topicReplicationBytesOut: t.ReplicationBytesOut.Load(),
			topicProduces:            t.Produces.Load(),
			topicFetches:             t.Fetches.Load(),
			topicMessagesIn:          t.MessagesIn.Load(),
		}
	}
	return now
}

// send writes one report. It uses connections of its own, so that they have the credentials that the broker has now.
func (r *Reporter) send(ctx context.Context, c *config.Config, at time.Time, values []value) error {
	login, err := clientconf.AsNode(r.Network, c)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	// A producer id for each report would fill the topic's producer state. Cruise Control takes a repeated record as a further sample.
	own := []kgo.Opt{kgo.SeedBrokers(r.Address), kgo.WithContext(ctx), kgo.DisableIdempotentWrite(), kgo.AllowAutoTopicCreation()}
	client, err := kgo.NewClient(slices.Concat(ops.ClientOptions(sendTimeout), login.Kgo(), own)...)
	if err != nil {
		return err
	}
	defer client.Close()
	settings := &c.Broker().CruiseControl
	if settings.CreatesTopic && r.Image().Topic(settings.Topic) == nil {
		if err := createTopic(ctx, client, settings); err != nil {
			return fmt.Errorf("create the topic: %w", err)
		}
	}
	// ProduceSync could wait forever: after ctx has ended, only Close fails the records that the client has buffered.
	var results kgo.FirstErrPromise
	for _, v := range values {
		key, b := v.encode(r.NodeID, at)
		client.Produce(ctx, &kgo.Record{Topic: settings.Topic, Key: key, Value: b, Timestamp: at}, results.Promise()) // Cruise Control seeks by time
	}
	if err := client.Flush(ctx); err != nil {
		return err
	}
	err = results.Err()
	if err != nil && ctx.Err() != nil {
		return ctx.Err() // the client only says that it is closed
	}
	return err
}

func createTopic(ctx context.Context, client *kgo.Client, s *config.CruiseControl) error {
	configs := map[string]*string{"cleanup.policy": new("delete"), "retention.ms": new(strconv.FormatInt(s.RetentionMs, 10))}
	if s.MinInsyncReplicas > 0 {
		configs["min.insync.replicas"] = new(strconv.Itoa(s.MinInsyncReplicas))
	}
	_, err := kadm.NewClient(client).CreateTopic(ctx, s.Partitions, s.Replicas, configs, s.Topic)
	if errors.Is(err, kerr.TopicAlreadyExists) {
		return nil // another broker has just created it
	}
	return err
}
