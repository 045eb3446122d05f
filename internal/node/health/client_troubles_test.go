package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestTroublesOfClientsNeedDescribeOnWhatTheyName(t *testing.T) {
	on := func(r acl.Resource, topic string) incident.Incident {
		return describeFailing(activity.Failing{Failure: activity.Failure{Resource: r, Topic: topic}}, nil)
	}
	for needed, i := range map[acl.Resource]incident.Incident{acl.Cluster(): describeReconnector(activity.Reconnector{}, 1),
		acl.Topic("t"): on(acl.Topic("t"), ""), acl.Group("g"): on(acl.Group("g"), ""), acl.TransactionalID("x"): on(acl.TransactionalID("x"), ""),
		acl.Topic("in the reason"): on(acl.Group("g"), "in the reason")} {
		for denied, want := range map[acl.Resource]bool{needed: true, acl.Cluster(): true, acl.Topic("other"): false} {
			if isHidden(i, func(op acl.Operation, r acl.Resource) bool { return op != acl.Describe || r != denied }) != want {
				t.Errorf("%s without Describe on %v: hidden is not %t", i.Key, denied, want)
			}
		}
	}
}

func TestClientsOfAllBrokersShareANoticeThatPointsToItsCause(t *testing.T) {
	at := func(client string) []incident.Incident {
		f := activity.Failing{Failure: activity.Failure{Code: protocol.ErrNotEnoughReplicas, Reason: "a\nb"}, Clients: []trafficapi.Name{{ClientID: client}}}
		return []incident.Incident{describeFailing(f, []incident.Incident{{Kind: incident.KindBroker, Headline: "Broker 4 is down"}})}
	}
	got := incident.Merge(map[int32][]incident.Incident{1: at("a"), 2: at("b\n"), 3: at("a")})
	if len(got) != 1 || !strings.HasSuffix(got[0].Detail, `("a\nb") for client "a" at , client "b\n" at `) || !strings.Contains(got[0].Advice, "Broker 4") {
		t.Errorf("got %+v", got)
	}
}

func TestSeriesWithASubjectAreBounded(t *testing.T) {
	open := []incident.Incident{{Kind: incident.KindReplicas, Subject: incident.Subject{Topic: "t"}}}
	for i := range maxSubjectSeries + 7 {
		open = append(open, incident.Incident{Kind: incident.KindStuck, Subject: incident.Subject{Group: fmt.Sprint(i)}})
	}
	counts := countBySubject(open)
	if stuck := counts[incident.KindStuck]; len(stuck) != maxSubjectSeries+1 || stuck[""] != 7 || counts[incident.KindReplicas][""] != 1 {
		t.Errorf("got %v", counts)
	}
}

func TestNextStepKeepsWhatAGrantCovers(t *testing.T) {
	for grant, want := range map[string]string{"allow it with `a`, or `b`": "a", "allow it with `a`; it covers more": "allow it with `a`; it covers more"} {
		if got, _ := describeFailing(activity.Failing{Grants: []string{grant}}, nil).NextStep(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestClientThatMayBeIdleFiresNoAlert(t *testing.T) {
	for mayBeIdle, want := range map[bool]incident.Severity{true: incident.Info, false: incident.Notice} {
		i := describeFailing(activity.Failing{Failure: activity.Failure{IsAbsence: true, MayBeIdle: mayBeIdle}}, nil)
		if i.Row().Severity != want {
			t.Errorf("%s has the severity %s, want %s", i.Text(), i.Row().Severity, want)
		}
	}
}

func TestOnlyAShortISRIsBlamedOnTheReplicas(t *testing.T) {
	for reason, isISR := range map[string]bool{
		"":                      true,
		"The ISR is too small.": true,
		"Unable to verify the partition has been added to the transaction. Underlying error: CONCURRENT_TRANSACTIONS": false,
		"The schemas of the subject current ISR cannot be read now.":                                                  false,
	} {
		i := describeFailing(activity.Failing{Failure: activity.Failure{Code: protocol.ErrNotEnoughReplicas, Reason: reason, IsShortISR: isISR && reason != ""}}, nil)
		if strings.Contains(i.Summary, "replicas") != isISR || strings.Contains(i.Advice, "replicas") != isISR {
			t.Errorf("with the reason %q, the notice is %q, and its advice is %q", reason, i.Summary, i.Advice)
		}
		if !isISR && !strings.Contains(i.Step, reason) {
			t.Errorf("the next step %q lacks the reason %q", i.Step, reason)
		}
	}
}
