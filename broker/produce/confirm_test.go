package produce

import (
	"errors"
	"log/slog"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/testkit/metadatatest"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// A broker without a lease holds a request with acks=1 until other nodes confirm its leadership. A client without the permission must
// get its denial at once. The wait would reveal that the topic exists, and that this broker leads it.
func TestProduceWithoutPermissionAwaitsNoProof(t *testing.T) {
	logs, err := log.OpenManager(t.Context(),
		log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 1, NoBackground: true, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close(t.Context())
	replicas := replication.NewManager(replication.Options{BrokerID: 1, Logs: logs, NoBackground: true, HasLease: func() bool { return false }})
	defer replicas.Close()
	lead := replication.Command{TopicPartition: protocol.TopicPartition{Topic: "t"},
		Action: replication.BecomeLeader, Leader: 1, Replicas: []int32{1, 2}, ISR: []int32{1, 2}, IsNew: true}
	settings := func(string) replication.TopicSettings {
		return replication.TopicSettings{Log: log.DefaultConfig(), MinInSyncReplicas: 1}
	}
	draft := metadata.NewDraft(metadata.EmptyImage())
	if err := errors.Join(replicas.Apply([]replication.Command{lead}, settings)...); err != nil {
		t.Fatal(err)
	}
	if err := draft.Apply(&metadata.TopicRecord{Name: "t", ID: protocol.UUID{1}}); err != nil {
		t.Fatal(err)
	}
	image, _ := draft.Finish(1)

	authorizer := acl.NewStandardAuthorizer(acl.Options{})
	authorizer.Swap(acl.NewSnapshot(slices.Values([]acl.Binding{{ResourceType: acl.TopicResource, ResourceName: "t", PatternType: acl.Literal,
		Principal: "User:writer", Host: "*", Operation: acl.Write, Permission: acl.Allow}})))
	h := New(&request.Context{Replicas: replicas, Metadata: metadatatest.FixedStore{Served: image}, Access: authorizer}, Options{})
	h.Permissions[network.Slot(protocol.KeyProduce)] = []request.Permission{{Operation: acl.Write, Resource: acl.TopicResource}}

	for user, want := range map[string]int{"writer": 1, "stranger": 0} {
		session := &network.Session{Principal: auth.Principal{Type: "User", Name: user}}
		r := &network.Request{API: &network.API{Name: "Produce"}, Key: protocol.KeyProduce, Version: 9, Session: session}
		p := &produce{h: h, c: &Connection{h: h}, r: r}
		p.req.Topics = []protocol.ProduceTopic{{Name: []byte("t"), Partitions: []protocol.ProducePartition{{}}}}
		if got := len(p.partitionsWithoutProof()); got != want {
			t.Errorf("the request of %s waits for %d partitions, want %d", user, got, want)
		}
	}
}
