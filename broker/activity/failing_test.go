package activity

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

func (t *timedTable) fail(id string, code protocol.ErrorCode, name string) {
	c := t.connect(id)
	c.NoteFailure(Failure{API: "Produce", Code: code, Class: RowOf(code).Class, Resource: acl.Topic(name)}, t.now)
	c.Close(true)
}

func TestErrorsThatPersistAreOneNotice(t *testing.T) {
	const never, always = -1, 3600
	for _, c := range []struct {
		name                 string
		code                 protocol.ErrorCode
		id, resource         string // # is the number of the attempt
		every, until, within int    // seconds
	}{
		{"each request", protocol.ErrInvalidRecord, "app", "t", 1, always, 45},
		{"a crash loop with new ids", protocol.ErrInvalidRecord, "#-app", "t", 20, always, 60},
		{"a rare job", protocol.ErrMessageTooLarge, "app", "t", 900, always, 900},
		{"a random group id at each start", protocol.ErrGroupAuthorizationFailed, "app-#", "g-#", 10, always, 60},
		{"one burst", protocol.ErrInvalidRecord, "app", "t", 1, 30, never},
		{"checks before creations", protocol.ErrUnknownTopicOrPartition, "app", "t-#", 1, always, never},
		{"rivals", protocol.ErrProducerFenced, "app", "t", 5, always, 60},
		{"deployments", protocol.ErrProducerFenced, "app", "t", 90, always, never},
		{"rebalances", protocol.ErrRebalanceInProgress, "app", "t", 1, always, never},
		{"a slow election", protocol.ErrNotLeaderOrFollower, "app", "t", 1, 60, never},
		{"rolling restarts", protocol.ErrNotLeaderOrFollower, "app", "t", 10, always, never},
		{"each client learns of a leader", protocol.ErrNotLeaderOrFollower, "app-#", "t", 1, always, never},
		{"a wrong address", protocol.ErrNotLeaderOrFollower, "app", "t", 1, always, 90},
	} {
		t.Run(c.name, func(t *testing.T) {
			table := newTimedTable()
			for second := range always {
				n := strconv.Itoa(second)
				if second%c.every == 0 && second < c.until {
					table.fail(strings.ReplaceAll(c.id, "#", n), c.code, strings.ReplaceAll(c.resource, "#", n))
				}
				if second%15 == 7 {
					table.pass(1)
				}
				got, isDue := table.Failing(), c.within != never && second >= c.within
				if (c.within == never && len(got) > 0) || (isDue && len(got) != 1) {
					t.Fatalf("after %d s: %+v", second, got)
				}
			}
			table.pass(minQuiet + 2*c.every/15)
			if got := table.Failing(); len(got) > 0 {
				t.Errorf("after the end: %+v", got)
			}
			table.pass(failureMemory)
			for _, p := range table.failures {
				if len(p.byKey)+len(p.bySource)+len(p.byClient) > 0 {
					t.Errorf("left are %+v", p)
				}
			}
		})
	}
}

func TestFloodsDoNotHideAnotherCulprit(t *testing.T) {
	table := newTimedTable()
	for round := range 12 {
		for i := range 500 {
			table.fail(fmt.Sprint("producer-", round, i), protocol.ErrInvalidRecord, "shared")
			table.fail("scanner", protocol.ErrUnknownTopicOrPartition, fmt.Sprint(i))
			table.fail(fmt.Sprint(i), protocol.ErrLeaderNotAvailable, "offline")
			host := netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)})
			table.NoteFailure(Failure{Client: trafficapi.Name{Host: host.String()}, Class: Mistake, Listener: "SSL", Reason: string(rune('a' + i))}, host)
			c := table.Connect()
			c.Identify(Identity{Name: trafficapi.Name{Principal: "User:other", ClientID: fmt.Sprint(i)}})
			c.NoteFailure(Failure{Class: Mistake, Resource: acl.Group(fmt.Sprint(i))}, table.now)
			if i == 250 && round > 5 {
				table.fail("billing", protocol.ErrInvalidRecord, "shared")
				table.fail("mailer", protocol.ErrInvalidRecord, "own")
			}
		}
		table.pass(1)
	}
	if got := fmt.Sprint(table.Failing()); !strings.Contains(got, "billing") || !strings.Contains(got, "mailer") {
		t.Errorf("got %s", got)
	}
}

func TestClientThatFallsSilentAfterAFatalErrorIsNamed(t *testing.T) {
	table, conns := newTimedTable(), map[string]*Conn{}
	for id, api := range map[string]string{"silent": "Heartbeat", "recovered": "Heartbeat", "gone": "Heartbeat", "idle tool": "DeleteGroups"} {
		conns[id] = table.connect(id)
		conns[id].NoteFailure(Failure{API: api, Class: Occasional, Resource: acl.Group(id)}, table.now)
	}
	conns["gone"].Close(true)
	for range 6 {
		write(conns["recovered"], 1)
		table.pass(1)
	}
	if got := table.Failing(); len(got) != 1 || got[0].Client.ClientID != "silent" {
		t.Errorf("got %+v", got)
	}
}

func TestSynonymousCodesAreOneNotice(t *testing.T) {
	table := newTimedTable()
	for range 5 {
		table.fail("app", protocol.ErrInvalidProducerEpoch, "t")
		table.fail("app", protocol.ErrProducerFenced, "t")
		table.pass(1)
	}
	if got := table.Failing(); len(got) != 1 {
		t.Errorf("got %+v", got)
	}
}
