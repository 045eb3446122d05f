package apply

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/sr"
)

// twoTeams returns a cluster with entries of the teams a and b.
func twoTeams() *State {
	topic := func(config map[string]string, isEmpty bool) *TopicState {
		retention := map[string]string{"retention.ms": "1000", "retention.bytes": "-1", "cleanup.policy": "delete"}
		return &TopicState{Partitions: 2, Replicas: []ReplicaCount{{Now: 3, Target: 3}, {Now: 3, Target: 3}}, Config: config, Retention: retention, IsEmpty: isEmpty}
	}
	binding := func(principal, topic string, p acl.Permission) acl.Binding {
		return acl.Binding{ResourceType: acl.TopicResource, ResourceName: topic, PatternType: acl.Literal,
			Principal: principal, Host: "*", Operation: acl.Read, Permission: p}
	}
	return &State{
		Topics:      map[string]*TopicState{"a.t": topic(map[string]string{"retention.ms": "1000"}, false), "a.empty": topic(nil, true), "b.t": topic(nil, false)},
		Credentials: map[Login]int32{{"a.u", kadm.ScramSha512}: 4096, {"b.u", kadm.ScramSha512}: 4096},
		ACLs: map[acl.Binding]bool{binding("User:b.u", "a.t", acl.Allow): true, binding("User:x", "a.t", acl.Deny): true,
			binding("User:a.u", "b.t", acl.Allow): true, binding("User:a.u", "*", acl.Allow): true},
		Quotas: map[QuotaKey]float64{{Entity{User: "a.u"}, "request_percentage"}: 1, {Entity{User: "b.u", ClientID: "a.c"}, "request_percentage"}: 1},
	}
}

func TestPlans(t *testing.T) {
	pruneA := Options{Prune: Prefixes{"a."}}
	const restOfA = "delete a.u (SCRAM-SHA-512); delete Allow User:a.u Read on literal topic *; delete Allow User:b.u Read on literal topic a.t; " +
		"delete Deny User:x Read on literal topic a.t!; delete request_percentage of user a.u"
	for _, tt := range []struct {
		name, text string
		options    Options
		want       string // the changes, with ! if they need a confirmation; or a part of the error
	}{
		{"nothing is deleted without a prefix", "topics: [{name: a.t}]", Options{}, ""},
		{"a prune stays within its prefix", "", pruneA, "delete a.empty; delete a.t!; " + restOfA},
		{"a prune resets settings", "topics: [{name: a.t}, {name: a.empty}]", pruneA, "update a.t!; " + restOfA},
		{"a prune spares the user that runs it", "", Options{Prune: pruneA.Prune, User: "a.u"}, "would delete user a.u"},
		{"the same value with a unit", "topics: [{name: a.t, config: {retention.ms: 1s}}]", Options{}, ""},
		{"longer retention", "topics: [{name: a.t, config: {retention.ms: -1}}]", Options{}, "update a.t"},
		{"shorter retention", "topics: [{name: a.t, config: {retention.ms: 999}}]", Options{}, "update a.t!"},
		{"shorter than the default", "topics: [{name: b.t, config: {retention.ms: 999}}]", Options{}, "update b.t!"},
		{"a first limit of size", "topics: [{name: b.t, config: {retention.bytes: 1GB}}]", Options{}, "update b.t!"},
		{"compaction", "topics: [{name: b.t, config: {cleanup.policy: compact}}]", Options{}, "update b.t!"},
		{"a shorter default", "cluster: {log.retention.ms: 999}", Options{}, "create log.retention.ms!"},
		{"a longer default", "cluster: {log.retention.ms: 1001}", Options{}, "create log.retention.ms"},
		{"fewer partitions", "topics: [{name: a.t, partitions: 1}]", Options{}, "stdin:1: topic a.t has 2 partitions"},
		{"other replicas", "topics: [{name: a.t, replicas: 1}]", Options{}, "update a.t"},
		{"a new password", "users: [{name: a.u, password: {env: P}, mechanisms: [SCRAM-SHA-512]}]",
			Options{SetPasswords: []string{"a.u"}}, "update a.u (SCRAM-SHA-512)"},
		{"an old password that would stay valid", "users: [{name: a.u, password: {env: P}, mechanisms: [SCRAM-SHA-256]}]", Options{SetPasswords: []string{"a.u"}},
			"user a.u (SCRAM-SHA-512) would keep its old password"},
		{"the password of an undeclared user", "", Options{SetPasswords: []string{"b.u"}}, "no such user"},
		{"a denial comes first, and a user last", `{users: [{name: c, password: {env: P}, mechanisms: [SCRAM-SHA-512]}], topics: [{name: c}], acls: [
			{principal: "User:c", operations: [Read], topics: ["*"]}, {principal: "User:c", operations: [Read], topics: [c], deny: true}]}`, Options{},
			"create Deny User:c Read on literal topic c; create c; create Allow User:c Read on literal topic *; create c (SCRAM-SHA-512)"},
	} {
		d, err := readText(tt.text)
		if err != nil {
			t.Fatalf("%s: %v", tt.name, err)
		}
		p, err := NewPlan(d, twoTeams(), tt.options)
		if err != nil {
			if tt.want == "" || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("%s: %v", tt.name, err)
			}
			continue
		}
		var lines []string
		for _, c := range p.Changes {
			line := c.Action + " " + c.Name
			if len(c.Confirm) > 0 {
				line += "!"
			}
			lines = append(lines, line)
		}
		if got := strings.Join(lines, "; "); got != tt.want {
			t.Errorf("%s:\ngot  %s\nwant %s", tt.name, got, tt.want)
		}
	}
}

func TestLargePlanNeedsFewRequests(t *testing.T) {
	d := &Declaration{}
	for i := range 5000 {
		name := fmt.Sprint("t", i)
		d.Topics = append(d.Topics, Topic{Name: name, Partitions: 9})
		for op := range acl.Operation(4) {
			d.ACLs = append(d.ACLs, ACL{Binding: acl.Binding{ResourceName: name, Principal: "User:a", Host: "*", Operation: acl.Read + op}})
		}
	}
	p, err := NewPlan(d, &State{}, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if batches := slices.Collect(p.batches(true)); len(batches) != 10+20 || len(slices.Concat(batches...)) != 25_000 {
		t.Errorf("%d requests to validate", len(batches))
	}
	// Brokers need longer than the timeout to create the logs of thousands of partitions.
	if batches := slices.Collect(p.batches(false)); len(batches) != 50+20 || len(slices.Concat(batches...)) != 25_000 {
		t.Errorf("%d requests to execute", len(batches))
	}
}

// YAML has several ways to write a text, and each loses some white space.
func TestExportKeepsTexts(t *testing.T) {
	for _, text := range []string{"a\n", "\n  a\n b\n\n", " a\nb", "\ta\r\nb \n", "null", "1e3", "*a", "a: #b", "<<"} {
		s := &State{Versions: []sr.SubjectSchema{{Subject: text, Version: 1, Schema: sr.Schema{Schema: text}}}}
		files, warnings, err := Export(s)
		if err != nil || len(warnings) > 0 {
			t.Fatalf("%q: %v, %v", text, warnings, err)
		}
		if d, err := readText(string(files[0].Text)); err != nil || d.Schemas[0].Subject != text || d.Schemas[0].Schema.Schema != text {
			t.Errorf("%q is exported as\n%s\n%v", text, files[0].Text, err)
		}
	}
}

func TestExportKeepsNamesThatAreNotUTF8(t *testing.T) {
	key := QuotaKey{Entity{ClientID: "B\xe4r"}, "producer_byte_rate"}
	files, warnings, err := Export(&State{Quotas: map[QuotaKey]float64{key: 1}})
	if err != nil || len(warnings) > 0 {
		t.Fatal(warnings, err)
	}
	if d, err := readText(string(files[0].Text)); err != nil || d.Quotas[0].QuotaKey != key {
		t.Errorf("it is exported as\n%s\n%v", files[0].Text, err)
	}
}

func TestOtherWaysToLoseRecordsNeedConfirmation(t *testing.T) {
	topic := func(policy string) *TopicState {
		return &TopicState{Retention: map[string]string{"cleanup.policy": policy, "min.compaction.lag.ms": "1000", "delete.retention.ms": "1000",
			"remote.storage.enable": "true"}}
	}
	s := &State{Topics: map[string]*TopicState{"table": topic("compact"), "stream": topic("delete")}}
	for text, want := range map[string]string{
		"topics: [{name: table, config: {min.compaction.lag.ms: 999}}]":    "table",
		"topics: [{name: table, config: {min.compaction.lag.ms: 1001}}]":   "",
		"topics: [{name: stream, config: {min.compaction.lag.ms: 999}}]":   "",
		"topics: [{name: table, config: {delete.retention.ms: 999}}]":      "table",
		"topics: [{name: stream, config: {remote.storage.enable: false}}]": "stream",
		"cluster: {log.cleaner.min.compaction.lag.ms: 0}":                  "log.cleaner.min.compaction.lag.ms",
	} {
		d, err := readText(text)
		if err != nil {
			t.Fatal(err)
		}
		if p, err := NewPlan(d, s, Options{}); err != nil || strings.Join(p.Unconfirmed(nil), ",") != want {
			t.Errorf("%s: %+v, %v", text, p, err)
		}
	}
}

func TestPruneDeletesOrNamesEachACLOfItsUsers(t *testing.T) {
	const (
		onCluster = "Allow User:a.u Alter on literal cluster"
		onAll     = "Allow User:a.u Read on literal topic *"
		ofOthers  = "Allow User:a.u Read on literal topic b.t"
		denial    = "Deny User:a.u Create on literal cluster"
	)
	prefixes := Prefixes{"a."}
	all := []string{onCluster, onAll, ofOthers, denial}
	for _, tt := range []struct {
		name, text     string
		confine        Prefixes
		hasNoPassword  bool
		deleted, named []string
	}{
		{name: "a deleted user", deleted: all[:2], named: all[2:]},
		{name: "confined", confine: prefixes, named: all},
		{name: "after an interrupted run", hasNoPassword: true, named: all},
		{name: "a principal that the files still use", text: `acls: [{principal: "User:a.u", operations: [Read], topics: [a.t]}]`, hasNoPassword: true},
	} {
		s := twoTeams()
		for op, permission := range map[acl.Operation]acl.Permission{acl.Alter: acl.Allow, acl.Create: acl.Deny} {
			for _, principal := range []string{"User:a.u", "User:b.u"} {
				s.ACLs[acl.Binding{ResourceType: acl.ClusterResource, ResourceName: "kafka-cluster", PatternType: acl.Literal,
					Principal: principal, Host: "*", Operation: op, Permission: permission}] = true
			}
		}
		if tt.hasNoPassword {
			delete(s.Credentials, Login{"a.u", kadm.ScramSha512})
		}
		d, err := readText(tt.text)
		if err != nil {
			t.Fatal(err)
		}
		p, err := NewPlan(d, s, Options{Prune: prefixes, Confine: tt.confine})
		if err != nil {
			t.Fatal(err)
		}
		var deleted, named []string
		for _, c := range p.Changes {
			if c.Kind == "acl" && c.acl.ResourceName != "a.t" {
				deleted = append(deleted, c.Name+c.Risk)
			}
		}
		for _, entry := range p.Leftover {
			named = append(named, strings.TrimPrefix(entry, "acl "))
		}
		slices.Sort(deleted)
		slices.Sort(named)
		if !slices.Equal(deleted, tt.deleted) || !slices.Equal(named, tt.named) {
			t.Errorf("%s: the plan deletes %q, and names %q", tt.name, deleted, named)
		}
	}
}

// A repartition topic is empty whenever its application has caught up, so no confirmation would protect it.
func TestPruneSparesTopicsOfDeclaredStreamsApplication(t *testing.T) {
	d, err := readText(`acls: [{principal: "User:a", preset: streams, applicationId: a.pay, topics: [in]}]`)
	if err != nil {
		t.Fatal(err)
	}
	s := &State{Topics: map[string]*TopicState{"a.pay-sums-changelog": {}, "a.pay-sums-repartition": {IsEmpty: true}, "a.pay-old": {}, "a.gone-x-changelog": {}}}
	p, err := NewPlan(d, s, Options{Prune: Prefixes{"a."}})
	if err != nil {
		t.Fatal(err)
	}
	var deleted []string
	for _, c := range p.Changes {
		if c.Action == Delete {
			deleted = append(deleted, c.Name)
		}
	}
	if !slices.Equal(deleted, []string{"a.gone-x-changelog", "a.pay-old"}) {
		t.Errorf("the plan deletes %v", deleted)
	}
}

func TestDeletedSchemaDoesNotReturnAsTheLatest(t *testing.T) {
	d, err := readText(`schemas: [{subject: s, versions: [{text: '"int"'}, {text: '"long"'}]}]`)
	if err != nil {
		t.Fatal(err)
	}
	_, err = NewPlan(d, &State{Registered: map[*Schema]bool{&d.Schemas[1]: true}}, Options{})
	if err == nil || !strings.Contains(err.Error(), "would become the latest") {
		t.Errorf("got %v", err)
	}
}

func TestStepsForReplicas(t *testing.T) {
	d, err := readText("topics: [{name: t, partitions: 2, replicas: 2, config: {min.insync.replicas: 2}}]")
	if err != nil {
		t.Fatal(err)
	}
	two := ReplicaCount{Now: 2, Target: 2}
	for name, tt := range map[string]struct {
		first ReplicaCount
		want  []step
	}{
		"the same":         {two, []step{alterTopic}},
		"too few":          {ReplicaCount{Now: 1, Target: 1}, []step{addReplicas, alterTopic}},
		"too many":         {ReplicaCount{Now: 3, Target: 3}, []step{alterTopic, removeReplicas}},
		"still copying":    {ReplicaCount{Now: 1, Target: 2}, []step{addReplicas, alterTopic}},
		"perhaps moving":   {ReplicaCount{Now: 3, Target: 3, MayBeLess: true}, []step{alterTopic}},
		"too few for sure": {ReplicaCount{Now: 1, Target: 1, MayBeLess: true}, []step{addReplicas, alterTopic}},
	} {
		p, err := NewPlan(d, &State{Topics: map[string]*TopicState{"t": {Partitions: 2, Replicas: []ReplicaCount{tt.first, two}}}}, Options{})
		if err != nil {
			t.Fatal(err)
		}
		var steps []step
		for _, c := range p.Changes {
			steps = append(steps, c.step)
		}
		if !slices.Equal(steps, tt.want) {
			t.Errorf("%s: steps %v, want %v", name, steps, tt.want)
		}
	}
}

func TestPlanNotesLikelyMistakes(t *testing.T) {
	d, err := readText(`
topics: [{name: a.t, config: {min.insync.replicas: 4}}]
users: [{name: c, password: {env: P}}]
acls:
- {principal: "User:cc", preset: producer, topics: [a.t]}
- {principal: "User:b.u", preset: producer, topics: [a.tt, b.t, "c.*"]}`)
	if err != nil {
		t.Fatal(err)
	}
	s := twoTeams()
	s.TopicNames = map[string]bool{"b.t": true}
	want := []string{"stdin:2: topic a.t has min.insync.replicas 4", "stdin:5: an ACL is for user cc,", "stdin:6: an ACL is for topic a.tt,"}
	if p, err := NewPlan(d, s, Options{}); err != nil || !slices.EqualFunc(p.Notes, want, strings.HasPrefix) {
		t.Errorf("%+v, %v", p, err)
	}
}

func TestExportWritesUnitsAndRulesAsPeopleDo(t *testing.T) {
	files, _, err := Export(&State{Settings: map[string]*string{"log.retention.ms": new("2592000000"),
		"barnabas.tenant.rules": new("a. max.topics=1,b. max.topics=2")}})
	const want = "cluster:\n  barnabas.tenant.rules:\n    - a. max.topics=1\n    - b. max.topics=2\n  log.retention.ms: 30d\n"
	if err != nil || string(files[0].Text) != want {
		t.Errorf("%s, %v", files, err)
	}
}

func TestTypeOfASchemaMayBeWrittenAsTheRegistryShowsIt(t *testing.T) {
	if d, err := readText("schemas: [{subject: s, versions: [{type: PROTOBUF, text: x}]}]"); err != nil || d.Schemas[0].Schema.Type != sr.TypeProtobuf {
		t.Errorf("%+v, %v", d, err)
	}
}

func TestEndOfAProtectionOfTheClusterNeedsConfirmation(t *testing.T) {
	s := &State{Settings: map[string]*string{"barnabas.tenant.rules": new("shop. max.topics=5"), "barnabas.encryption": new("true")}}
	for text, want := range map[string]string{
		`cluster: {barnabas.tenant.rules: ""}`:                 "barnabas.tenant.rules:end",
		`cluster: {barnabas.tenant.rules: shop. max.topics=6}`: "",
		`cluster: {barnabas.encryption: false}`:                "barnabas.encryption:end",
	} {
		d, err := readText(text)
		if err != nil {
			t.Fatal(err)
		}
		if p, err := NewPlan(d, s, Options{}); err != nil || strings.Join(p.Unconfirmed(nil), ",") != want {
			t.Errorf("%s: %+v, %v", text, p, err)
		}
	}
}
