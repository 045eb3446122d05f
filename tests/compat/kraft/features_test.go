//go:build peers

package kraft_test

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// oldestRelease has kafka-storage format a cluster with the features of the oldest release that Barnabas joins.
var oldestRelease = []string{"--release-version", "3.9-IV0"}

// upgradeFeatures raises all features to the highest levels of Apache Kafka while both brokers run, and a transaction is
// open. Our broker takes the command, and serves the newer kinds of groups from then on.
func (c *mixedCluster) upgradeFeatures() {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), 3*time.Minute)
	defer cancel()
	producer, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers[1].Addr), kgo.TransactionalID("upgraded"), kgo.TransactionTimeout(5*time.Minute),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		c.Fatal(err)
	}
	defer producer.Close()
	if err := producer.BeginTransaction(); err != nil {
		c.Fatal(err)
	}
	produce := func(when string) {
		for p, leader := range []string{"ours", "Apache Kafka"} {
			value := when + " the upgrade, at " + leader
			if err := producer.ProduceSync(ctx, &kgo.Record{Topic: "orders", Partition: int32(p), Value: []byte(value)}).FirstErr(); err != nil {
				c.Fatalf("%s: %v", value, err)
			}
			c.Sent[value] = true
		}
	}
	produce("before")

	ask := func(broker int, r kmsg.Request) kmsg.Response {
		c.Helper()
		response, err := c.Client.Broker(broker).RetriableRequest(ctx, r)
		if err != nil {
			c.Fatalf("%T: %v", r, err)
		}
		return response
	}
	versions := func(broker int) *kmsg.ApiVersionsResponse {
		r := kmsg.NewPtrApiVersionsRequest()
		r.ClientSoftwareName, r.ClientSoftwareVersion = "tests", "1"
		return ask(broker, r).(*kmsg.ApiVersionsResponse)
	}
	servesConsumerGroups := func() bool {
		r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		r.Group, r.MemberID, r.MemberEpoch = "none", "none", 1
		return protocol.ErrorCode(ask(2, r).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode) != protocol.ErrUnsupportedVersion
	}
	if servesConsumerGroups() {
		c.Error("our broker serves consumer groups before group.version is finalized")
	}
	update, want := kmsg.NewPtrUpdateFeaturesRequest(), map[string]int16{}
	for _, f := range versions(1).SupportedFeatures {
		if f.Name != "kraft.version" { // it concerns only the controllers
			u := kmsg.NewUpdateFeaturesRequestFeatureUpdate()
			u.Feature, u.MaxVersionLevel, u.UpgradeType = f.Name, f.MaxVersion, 1
			update.FeatureUpdates, want[f.Name] = append(update.FeatureUpdates, u), f.MaxVersion
		}
	}
	if updated := ask(2, update).(*kmsg.UpdateFeaturesResponse); updated.ErrorCode != 0 {
		c.Fatalf("upgrade to %v: %+v", want, updated)
	}
	for _, broker := range []int{1, 2} {
		testkit.Eventually(c.T, "both brokers to have the new levels", func() bool {
			reached := 0
			for _, f := range versions(broker).FinalizedFeatures {
				if level, ok := want[f.Name]; ok && f.MaxVersionLevel == level {
					reached++
				}
			}
			return reached == len(want)
		}, testkit.Within(cluster.WaitTimeout))
	}
	if !servesConsumerGroups() {
		c.Error("our broker does not serve consumer groups after the upgrade")
	}

	produce("after")
	if err := producer.EndTransaction(ctx, kgo.TryCommit); err != nil {
		c.Fatal(err)
	}
}
