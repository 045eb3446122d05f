package console_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

func TestDeletedTopicsAreListed(t *testing.T) {
	testkit.NeedRoomForDeletedTopics(t)
	b := brokertest.Start(t, "barnabas.console.listener=HTTP://127.0.0.1:0", "barnabas.undelete.window.ms=3600000")
	admin := kadm.NewClient(client(t, b))
	if created, err := admin.CreateTopics(t.Context(), 1, 1, nil, "gone", "stays"); err != nil || created.Error() != nil {
		t.Fatal(err, created.Error())
	}
	if _, err := admin.DeleteTopic(t.Context(), "gone"); err != nil {
		t.Fatal(err)
	}
	p := visitor(t, b)
	p.until("/topics?only=deleted", "<td>gone</td>", "Files kept until")
	p.lacks("the deleted topics", "stays")
	if err := client(t, b).ProduceSync(t.Context(), &kgo.Record{Topic: "stays"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	p.until("/topics/stays/delete", "can be undeleted for 1h", "Clients are using stays: producer")
	p.get("/topics")
	p.lacks("the topics", "gone")
}
