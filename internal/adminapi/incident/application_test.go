package incident

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestStableClientID(t *testing.T) {
	for id, want := range map[string]string{
		"rdkafka": "rdkafka", "producer-17": "producer", "worker3": "worker", "consumer-billing-2": "consumer-billing",
		"s3-sink-0": "s3-sink", "k8s-audit-v2": "k8s-audit-v2", "orders-7d9f8b6c5d-x2x4k": "orders", "orders-bcdfg": "orders",
		"wordcount-abcdefab-1c3d-4e5f-8a9b-0c1d2e3f4a5b-StreamThread-1-consumer": "wordcount", "app@10.0.0.7": "app",
		"0f8fad5b-d9cb-469f-a165-70867728950e": "", "17-app": "", "": "", "reports-python": "reports-python",
	} {
		if got := StableClientID(id); got != want {
			t.Errorf("%q: got %q, want %q", id, got, want)
		}
	}
}

func TestLabelIsShortAndPlain(t *testing.T) {
	for subject, want := range map[Subject]string{
		{Group: "billing", Topic: "orders"}:                          "group:billing",
		ClientSubject("User:apps", "reports-1", "host"):              "client:reports@User:apps",
		ClientSubject(anonymous, "reports-1", "host"):                "client:reports",
		ClientSubject("User:apps", "1", "host"):                      "principal:User:apps",
		ClientSubject("", "", "10.0.0.7"):                            "client:10.0.0.7",
		{Topic: "payments"}:                                          "topic:payments",
		{Group: "<a href=\"x\">\n\xff"}:                              "group:_a_href=_x____-HASH",
		{Group: strings.Repeat("ü", 1000), Topic: "any"}:             "group:" + strings.Repeat("_", maxLabelBytes-15) + "-HASH",
		ClientSubject(anonymous, "a@User:bank", "host"):              "client:a_User:bank-HASH",
		ClientSubject("User:apps", strings.Repeat("x", 128), "host"): "client:" + strings.Repeat("x", 102) + "-HASH@User:apps",
		ClientSubject(strings.Repeat("x", 128), "a", "host"):         "client:a-HASH@" + strings.Repeat("x", 99),
	} {
		if got := regexp.MustCompile(`-[0-9a-f]{8}`).ReplaceAllString(subject.Label(), "-HASH"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestNamesOutsideASCIIHaveDifferentLabels(t *testing.T) {
	if a, b := (Subject{Group: "заказ"}).Label(), (Subject{Group: "счета"}).Label(); a == b {
		t.Errorf("both are %s", a)
	}
}

func TestNoticesOfAnApplicationAreOneRow(t *testing.T) {
	now := time.Date(2026, 3, 2, 9, 30, 0, 0, time.UTC)
	notice := func(kind Kind, s Subject, age, quiet time.Duration) Incident {
		return Incident{Kind: kind, Key: s.Label(), Subject: s, Summary: string(kind), Since: now.Add(-age), LastSeen: now.Add(-quiet)}
	}
	reports := Subject{Principal: "User:apps", Client: "reports"}
	applications, others := ByApplication(Merge(map[int32][]Incident{
		1: {notice(KindFailing, reports, time.Minute, time.Minute), notice(KindStuck, Subject{Group: "g", Topic: "a"}, 24*time.Hour, 3*time.Minute)},
		2: {notice(KindFailing, reports, 5*time.Minute, 0), notice(KindSkipped, Subject{Group: "g", Topic: "b"}, time.Hour, time.Hour), {Kind: KindSpace}},
	}))
	var got []string
	for _, a := range applications {
		got = append(got, fmt.Sprintf("%s|%s|%s|%s", a.Subject.Text(), a.Summary(), a.SinceText(now), a.LastSeenText(now)))
	}
	const want = `[client reports (User:apps)|failing|09:25 UTC|now group g|stuck, and has 1 more notice|Mar 1 09:30 UTC|3 min ago]`
	if fmt.Sprint(got) != want || len(others) != 1 {
		t.Errorf("got %s and %v", got, others)
	}
}

func TestNextStepTakesNoCommandFromAName(t *testing.T) {
	for _, c := range []struct{ advice, step, want string }{
		{"`a` shows it; `b` too", "", "`a` shows it; `b` too false"},
		{"`a`", "", "a true"},
		{"`a` shows it; `b` too", "`b`", "b true"},
		{"stop client \"`rm x`\"", "", "stop client \"`rm x`\" false"},
		{"`a`", "correct the client: \"`rm x`\"", "correct the client: \"`rm x`\" false"},
		{"`a`", "first stop it; then `a`", "first stop it; then `a` false"},
	} {
		step, isCommand := Incident{Advice: c.advice, Step: c.step}.NextStep()
		if got := fmt.Sprintf("%s %t", step, isCommand); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}
