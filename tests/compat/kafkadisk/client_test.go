//go:build peers

package kafkadisk

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const waitTimeout = 3 * time.Minute

func dial(addr string, opts ...kgo.Opt) (*kadm.Client, func(), error) {
	client, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(addr),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
		kgo.MetadataMinAge(50 * time.Millisecond)}, opts...)...)
	if err != nil {
		return nil, nil, err
	}
	return kadm.NewClient(client), client.Close, nil
}

func create(ctx context.Context, admin *kadm.Client, topic string, partitions int32, configs map[string]*string) error {
	if _, err := admin.CreateTopic(ctx, partitions, 1, configs, topic); err != nil {
		return fmt.Errorf("create %s: %w", topic, err)
	}
	return nil
}
