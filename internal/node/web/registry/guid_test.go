package registry_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	_ "github.com/barnabas-broker/barnabas/brokertest/full"
)

const (
	intGUID  = "ef524ea1-b91e-7317-3d93-8ade36c1db32"
	longGUID = "e1dd9a1e-f98b-451b-5369-0370b393966b"
)

func TestGUIDShowsOnlyWhatTheCallerMayRead(t *testing.T) {
	play(t, guarded(t), `
		bob   GET  /schemas/guids/`+intGUID+` -> 404 40403
		alice POST /subjects/staff-value/versions {"schema":"\"int\""} -> 200 {"id":1}
		alice GET  /subjects/staff-value/versions/1 -> 200 {"guid":"`+intGUID+`"}
		alice GET  /schemas/guids/`+intGUID+` -> 200 {"schema":"\"int\"","guid":"`+intGUID+`","subject":null}
		bob   GET  /schemas/guids/`+intGUID+` -> 404 40403
		bob   GET  /schemas/guids/`+intGUID+`/ids -> 200 []
		alice POST /subjects/:.dev:orders-value/versions {"schema":"\"int\""} -> 200 {"id":1}
		bob   GET  /schemas/guids/`+intGUID+` -> 200 {"schema":"\"int\""}
		bob   GET  /schemas/guids/`+intGUID+`/ids -> 200 [{"context":".dev","id":1}]
		alice GET  /schemas/guids/`+intGUID+`/ids -> 200 [{"context":".","id":1},{"context":".dev","id":1}]
		alice GET  /schemas/guids/`+longGUID+` -> 404 40403
		alice GET  /schemas/guids/nothing -> 404 40403`)
}

func TestCredentialsAreIgnoredOnlyUntilAUserExists(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	for _, user := range []string{":", "app:production"} {
		_, err := client(t, b, user).Subjects(t.Context())
		wantCode(t, "login as "+user, err, 0)
	}
	kafka, err := kgo.NewClient(kgo.SeedBrokers(b.Address()))
	if err != nil {
		t.Fatal(err)
	}
	defer kafka.Close()
	user := kadm.UpsertSCRAM{User: "app", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}
	if altered, err := kadm.NewClient(kafka).AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{user}); err != nil || !altered.Ok() {
		t.Fatal(err, altered)
	}
	_, err = client(t, b, "app:production").Subjects(t.Context())
	wantCode(t, "a wrong password", err, 401)
}

func TestEmptyLoginIsNoLogin(t *testing.T) {
	b := guarded(t, "listener.name.http.barnabas.sasl.anonymous.enable=true")
	_, err := client(t, b, ":").SchemaByVersion(t.Context(), "orders-value", 1)
	wantCode(t, "an empty login, which is anonymous", err, 40301)
	_, err = client(t, b, "bob:").Subjects(t.Context())
	wantCode(t, "an empty password", err, 401)
	_, err = client(t, b, "bob:wrong").Subjects(t.Context())
	wantCode(t, "a wrong password", err, 401)
}

// The GUIDs are those that Confluent's client 8.3.1 computes.
func TestGUIDsAreConfluents(t *testing.T) {
	b := guarded(t)
	play(t, b, `
		alice POST /subjects/n/versions {"schema":"\"int\""} -> 200
		alice POST /subjects/a/versions {"schema":"\"long\"","references":[{"name":"n","subject":"n","version":1}]} `+
		`-> 200 {"guid":"50444d39-b6a0-69f3-7293-eb9a7b4b6b91"}
		alice POST /subjects/b/versions {"schema":"\"long\"","metadata":{"tags":{"b":["Y","X"],"a":[]},`+
		`"properties":{"\uff5e":"1","\ud83d\ude00":"2"},"sensitive":["z","y"]}} `+
		`-> 200 {"guid":"dd072fc8-a954-e0e5-59d7-68a25accd9c1"}
		alice POST /subjects/c/versions {"schema":"\"long\"","metadata":{},"ruleSet":{"enableAt":"CLIENT",`+
		`"migrationRules":[{"name":"up","mode":"UPGRADE","type":"JSONATA","expr":"$"}],`+
		`"domainRules":[{"name":"r","doc":"d","type":"CEL","tags":["B","A"],"params":{"k":"v"},"onFailure":"NONE","disabled":true}]}} `+
		`-> 200 {"guid":"bc34f36f-705a-d055-8dbb-77405fdd9725"}`)
	b.Restart()
	play(t, b, `alice GET /schemas/guids/bc34f36f-705a-d055-8dbb-77405fdd9725 -> 200 {"metadata":{},"ruleSet":{"enableAt":"CLIENT"}}`)
}
