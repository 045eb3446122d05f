package auditsearch

import (
	"encoding/json"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/audit"
)

func TestFilter(t *testing.T) {
	change := func(api, resource, what string) audit.Event {
		return audit.Event{API: api, Changes: []audit.Change{{Resource: resource, What: what}}}
	}
	grant := func(resource, principal string) audit.Event {
		return change("CreateAcls", resource, "create ACL: ALLOW "+principal+" READ from *")
	}
	failure := func(tried, reason string) audit.Event {
		return audit.Event{Kind: audit.Authentication, Outcome: audit.Failed, Tried: tried, Reason: reason}
	}
	byCertificate, byToken := audit.Event{Serial: "0A1B"}, audit.Event{Token: "id"}
	carl, payments := Filter{Principal: "User:carl"}, Filter{Topic: "payments"}
	for _, tt := range []struct {
		filter Filter
		event  audit.Event
		want   bool
	}{
		{Filter{Serial: "0a:1b"}, byCertificate, true},
		{Filter{Serial: "A1B"}, byCertificate, true},
		{Filter{Serial: "1B"}, byCertificate, false},
		{Filter{Serial: "00"}, byToken, false},
		{Filter{Token: "id"}, byToken, true},
		{Filter{Token: "id"}, change("", "DelegationToken:id", ""), true},
		{Filter{Token: "other"}, byToken, false},

		{carl, failure("User:carl", ""), true},
		{carl, failure("User:carla", `user "carl"`), false},
		{carl, failure("", `user "carl" has no credential for SCRAM-SHA-512`), true},
		{carl, failure("", "the proof does not match the credential of User:carl"), true},
		{Filter{Principal: "carl"}, failure("Account:carl@EXAMPLE.COM", ""), true},
		{Filter{Principal: "carl"}, audit.Event{Principal: "Account:carl@EXAMPLE.COM"}, true},
		{Filter{Principal: "carl"}, grant("GROUP:LITERAL:g", "Account:carl@EXAMPLE.COM"), true},
		{Filter{Principal: "carl"}, audit.Event{Principal: "Account:carla@EXAMPLE.COM"}, false},
		{Filter{Principal: "o<b>"}, failure("User:o<b>", ""), true},
		{carl, change("", "User:carl", "delete SCRAM credential"), true},
		{carl, grant("GROUP:LITERAL:g", "User:carl"), true},
		{carl, grant("GROUP:LITERAL:g", "User:carla"), false},
		{Filter{Principal: "User:CN=a"}, grant("GROUP:LITERAL:g", "User:CN=a,O=b"), false},
		{carl, change("", "DelegationToken:id", "create for User:carl, max.lifetime.ms=1"), true},
		{carl, change("", "Quota:user=carl", ""), true},
		{carl, change("", "Quota:client-id=c,user=carl", ""), true},
		{carl, change("", "Quota:user=carla", ""), false},
		{carl, change("Apply", "user carl (SCRAM-SHA-512)", ""), true},

		{Filter{API: "deletetopics"}, change("DeleteTopics", "Topic:t", ""), true},
		{Filter{API: "a<b"}, change("A<B", "Topic:t", ""), true},
		{Filter{Operation: "READ"}, audit.Event{Operation: "Read"}, true},
		{Filter{Serial: "00:0a:1f"}, audit.Event{Serial: "0A1F"}, true},

		{payments, grant("TOPIC:PREFIXED:pay", "User:a"), true},
		{payments, grant("TOPIC:LITERAL:*", "User:a"), true},
		{payments, grant("TOPIC:LITERAL:pay", "User:a"), false},
		{payments, grant("TOPIC:PREFIXED:payments.eu", "User:a"), false},
		{payments, grant("GROUP:PREFIXED:pay", "User:a"), false},
		{payments, change("DeleteRecords", "Topic:payments-0", ""), true},
		{payments, change("CreateTopics", "Topic:payments-0", ""), false},
		{payments, change("Apply", "ACL Allow User:a Read on prefixed topic pay", ""), true},
	} {
		line, _ := json.Marshal(tt.event)
		isSelected := audit.NewSelector(new(tt.filter.scan()))(line)
		if got := tt.filter.matches(&tt.event); got != tt.want || (tt.want && !isSelected) {
			t.Errorf("%+v matches %s: %t; a node selects it: %t", tt.filter, line, got, isSelected)
		}
	}
}
