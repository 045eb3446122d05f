package registry_test

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

func TestContextsHaveTheirOwnIDsAndSettings(t *testing.T) {
	b := guarded(t)
	play(t, b, `
		alice POST /subjects/t-value/versions               {"schema":"\"int\""}    -> 200 {"id":1}
		alice PUT  /config                                  {"compatibility":"NONE"} -> 200
		alice POST /subjects/:.dev:t-value/versions         {"schema":"\"string\""} -> 200 {"id":1}
		alice POST /contexts/.dev/subjects/t-value/versions {"schema":"\"int\""}    -> 409
		alice PUT  /contexts/dev/config                     {"compatibility":"NONE"} -> 200
		alice POST /contexts/.dev/subjects/t-value/versions {"schema":"\"int\""}    -> 200 {"id":2}
		alice POST /subjects/:.:t-value                     {"schema":"\"int\""}    -> 200 {"subject":"t-value"}`)
	b.Restart()
	play(t, b, `
		alice GET /contexts -> 200 [".",".dev"]
		alice GET /contexts?contextPrefix=.d -> 200 [".dev"]
		alice GET /config/:.dev: -> 200 {"compatibilityLevel":"NONE"}
		alice GET /subjects -> 200 [":.dev:t-value","t-value"]
		alice GET /subjects?subjectPrefix= -> 200 ["t-value"]
		alice GET /subjects?subjectPrefix=:.dev:t -> 200 [":.dev:t-value"]
		alice GET /subjects?subjectPrefix=:*:t -> 200 [":.dev:t-value","t-value"]
		alice GET /contexts/.dev/subjects -> 200 [":.dev:t-value"]
		alice GET /contexts/./subjects -> 200 ["t-value"]
		alice GET /schemas -> 200 [{"subject":"t-value","version":1,"id":1,"schema":"\"int\""}]
		alice GET /schemas/ids/1 -> 200 {"schema":"\"int\""}
		alice GET /schemas/ids/1?subject=t-value -> 200 {"schema":"\"int\""}
		alice GET /schemas/ids/1?subject=:.dev: -> 200 {"schema":"\"string\""}
		alice GET /contexts/:.dev:/schemas/ids/1?subject=t-value&fetchMaxId=true -> 200 {"schema":"\"string\"","maxId":2}
		alice GET /contexts/.dev/schemas/ids/2/versions -> 200 [{"subject":":.dev:t-value","version":2}]
		alice GET /contexts/.other/schemas/ids/1 -> 404 40403
		alice GET /contexts/.dev/associations/resources/-/t -> 404 40410
		alice GET /schemas/ids/2 -> 404 40403
		alice GET /schemas/ids/2?subject=t-value -> 200 {"schema":"\"int\""}
		alice GET /schemas/ids/2?subject=:.:t-value -> 404 40403
		alice POST /subjects/u-value/versions {"schema":"\"long\""} -> 200 {"id":2}
		alice GET /schemas/ids/2?subject=t-value -> 422 42208
		alice GET /schemas/ids/2?subject=u-value -> 200 {"schema":"\"long\""}
		alice PUT /mode {"mode":"READONLY_OVERRIDE"} -> 200
		alice DELETE /subjects/:.dev:t-value -> 422 42205
		alice DELETE /mode -> 200
		alice PUT /mode/:.__GLOBAL: {"mode":"READONLY"} -> 200
		alice DELETE /subjects/:.dev:t-value -> 422 42205
		alice DELETE /mode/:.__GLOBAL: -> 200
		alice DELETE /subjects/:.dev:t-value -> 200
		alice DELETE /contexts/.dev -> 422 42211
		alice DELETE /subjects/:.dev:t-value?permanent=true -> 200
		alice DELETE /contexts/.dev -> 204
		alice GET /contexts -> 200 ["."]
		alice POST /subjects/:.dev:t-value/versions {"schema":"\"long\""} -> 200 {"id":3}`)
	for _, subject := range []string{":.:", ":.dev:", ":.dev", ":*:t-value", ":.::.dev:t-value",
		":.dev::.a:t", ":.__GLOBAL:t", ":.dev:__barnabas_highest_id", ":.%0A:t"} {
		play(t, b, "alice POST /subjects/"+subject+`/versions {"schema":"\"int\""} -> 422 42208`)
	}
	play(t, b, "alice GET /contexts/.a:b/subjects -> 422 42208")
}

func TestContextIsNoWayAroundPermissions(t *testing.T) {
	b := guarded(t)
	allow(t, b, "User:bob", acl.TopicResource, "orders", acl.Alter)
	play(t, b, `
		bob   POST   /subjects/:.dev:orders-value/versions {"schema":"\"int\""} -> 403
		bob   PUT    /config/:.dev:orders-value {"compatibility":"BACKWARD"} -> 403
		bob   PUT    /mode/:.dev:orders-value {"mode":"READWRITE"} -> 403
		alice POST   /subjects/:.dev:staff-value/versions {"schema":"\"long\""} -> 200 {"id":1}
		bob   GET    /contexts -> 200 ["."]
		bob   POST   /subjects/orders-value/versions {"schema":"\"int\""} -> 200 {"id":1}
		bob   POST   /subjects/:.dev:orders-value/versions {"schema":"\"int\""} -> 200 {"id":2}
		bob   GET    /contexts -> 200 [".",".dev"]
		bob   GET    /subjects -> 200 [":.dev:orders-value","orders-value"]
		bob   GET    /contexts/.dev/schemas/ids/1 -> 403
		bob   GET    /schemas/ids/1?subject=:.dev:orders-value -> 403
		bob   GET    /schemas/ids/1?subject=staff-value -> 200 {"schema":"\"int\""}
		carl  GET    /schemas/ids/2?subject=orders-value -> 404 40403
		bob   GET    /contexts/.dev/subjects/staff-value/versions/1 -> 403
		bob   POST   /contexts/.dev/subjects/staff-value/versions {"schema":"\"long\""} -> 403
		bob   POST   /subjects/:.orders-value:x/versions {"schema":"\"long\""} -> 403
		bob   POST   /subjects/:.dev:orders-key/versions {"schema":"\"int\"","references":[{"name":"x","subject":"staff-value","version":1}]} -> 403
		bob   POST   /subjects/orders-key/versions {"schema":"\"int\"","references":[{"name":"x","subject":":.dev:staff-value","version":1}]} -> 403
		bob   PUT    /contexts/.dev/config {"compatibility":"BACKWARD"} -> 403
		bob   PUT    /mode/:.dev: {"mode":"IMPORT"} -> 403
		bob   PUT    /mode/:.orders-value {"mode":"IMPORT"} -> 403
		bob   DELETE /config/:.: -> 403
		bob   DELETE /contexts/.dev -> 403`)
}

func TestReferencesStayInTheirContext(t *testing.T) {
	b := guarded(t)
	c, dev := client(t, b, "alice:secret"), sr.InContext(t.Context(), "dev")
	_, err := c.CreateSchema(t.Context(), "Price", avro(`{"type":"fixed","name":"Price","size":1}`))
	wantCode(t, "a type in the default context", err, 0)
	_, err = c.CreateSchema(dev, "Price", avro(`{"type":"enum","name":"Price","symbols":["LOW"]}`))
	wantCode(t, "another type of that name", err, 0)
	list := sr.Schema{Schema: `{"type":"array","items":"Price"}`, References: []sr.SchemaReference{{Name: "Price", Subject: "Price", Version: 1}}}
	_, err = c.CreateSchema(dev, "orders-value", list)
	wantCode(t, "a reference", err, 0)
	play(t, b, `
		bob   GET    /subjects/:.dev:Price/versions/1 -> 200
		bob   GET    /subjects/Price/versions/1 -> 403
		bob   GET    /schemas/ids/2?subject=orders-value -> 200 {"references":[{"name":"Price","subject":":.dev:Price"}]}
		alice GET    /subjects/:.dev:Price/versions/1/referencedby -> 200 [2]
		alice DELETE /subjects/:.dev:Price -> 422 42206`)

	// A schema of the default context refers to that one, whose own reference names no context.
	list.References[0].Subject = ":.dev:orders-value"
	list.References[0].Name = "list"
	id, err := c.RegisterSchema(t.Context(), "u-value", list, -1, -1)
	wantCode(t, "a reference to another context", err, 0)
	text, _, err := serde.NewSchemas(c).Decode(t.Context(), serde.Prefixed([]byte{0, 0, 0, 0, byte(id), 2, 0, 0}), serde.MaxBytes)
	if string(text) != `["LOW"]` || err != nil {
		t.Errorf("%s, %v", text, err)
	}
	if labels, err := c.Contexts(dev); err != nil || !slices.Equal(labels, []string{".", ".dev"}) {
		t.Errorf("%v, %v", labels, err)
	}
}

func TestImportKeepsIDsAndVersions(t *testing.T) {
	b := guarded(t)
	allow(t, b, "User:bob", acl.TopicResource, "orders", acl.Alter)
	play(t, b, `
		bob   POST   /subjects/orders-value/versions {"schema":"\"int\""} -> 200 {"id":1}
		alice POST   /subjects/orders-value/versions {"schema":"\"string\"","id":70,"version":5} -> 422 42205
		alice PUT    /mode {"mode":"IMPORT"} -> 422 42205
		bob   PUT    /mode?force=true {"mode":"IMPORT"} -> 403
		carl  PUT    /mode/orders-value?force=true {"mode":"IMPORT"} -> 403
		bob   PUT    /mode/orders-value {"mode":"IMPORT"} -> 422 42205
		bob   PUT    /mode/orders-value?force=true {"mode":"IMPORT"} -> 200 {"mode":"IMPORT"}
		bob   POST   /subjects/orders-value/versions {"schema":"\"long\""} -> 422 42205
		bob   POST   /subjects/orders-value/versions {"schema":"\"string\"","id":70,"version":5} -> 403
		alice POST   /subjects/orders-value/versions {"schema":"\"string\"","id":70,"version":5} -> 200 {"id":70}
		alice POST   /subjects/orders-value/versions {"schema":"\"string\"","id":70,"version":5} -> 200 {"id":70}
		alice POST   /subjects/orders-value/versions {"schema":"\"string\"","id":70} -> 200 {"id":70}
		alice POST   /subjects/orders-value/versions {"schema":"\"bytes\"","id":70,"version":6} -> 422 42205
		alice POST   /subjects/orders-value/versions {"schema":"\"bytes\"","id":71,"version":5} -> 422 42205
		alice POST   /subjects/orders-value/versions {"schema":"\"bytes\"","version":6} -> 422 42205
		alice POST   /subjects/orders-value/versions {"schema":"\"bytes\"","id":2147483648} -> 422
		alice POST   /subjects/orders-value/versions {"schema":"\"int\"","id":30,"version":3} -> 200 {"id":30}
		alice DELETE /subjects/orders-value/versions/3 -> 200
		alice POST   /subjects/orders-value/versions {"schema":"\"int\"","id":30,"version":3} -> 200 {"id":30}`)
	b.Restart()
	play(t, b, `
		bob   GET    /subjects/orders-value/versions -> 200 [1,3,5]
		bob   GET    /schemas/ids/70 -> 200 {"schema":"\"string\""}
		bob   DELETE /mode/orders-value -> 200
		bob   POST   /subjects/orders-value/versions {"schema":"\"bytes\""} -> 200 {"id":71}
		bob   GET    /subjects/orders-value/versions -> 200 [1,3,5,6]
		alice PUT    /mode/:.old: {"mode":"IMPORT"} -> 200`)
	made, err := client(t, b, "alice:secret").CreateSchemaWithIDAndVersion(t.Context(), ":.old:orders-value", avro(schemaInt), 70, 2)
	if err != nil || made.ID != 70 || made.Version != 2 || made.Subject != ":.old:orders-value" {
		t.Errorf("%+v, %v", made, err)
	}
}

// A redirect to the clean path would lack the context, and an empty name is a variable that was not set.
func TestUncleanPathDeletesNothingInTheDefaultContext(t *testing.T) {
	play(t, guarded(t), `
		alice POST   /subjects/t-value/versions {"schema":"\"int\""} -> 200
		alice POST   /subjects/u-value/versions {"schema":"\"int\""} -> 200
		alice DELETE /contexts/.dev/subjects//t-value -> 404
		alice DELETE /contexts//subjects/u-value -> 422 42208
		alice GET    /subjects -> 200 ["t-value","u-value"]`)
}

// Another broker has registered the schema, and this one has not read it yet.
func TestIDOfAnotherSubjectIsNotServedFromAnOldState(t *testing.T) {
	b := guarded(t)
	play(t, b, `alice POST /subjects/u-value/versions {"schema":"\"int\""} -> 200 {"id":1}`)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.SASL(plain.Auth{User: "alice", Pass: "secret"}.AsMechanism()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "_schemas", Key: []byte(`{"keytype":"SCHEMA","subject":":.dev:t-value","version":1,"magic":1}`),
		Value: []byte(`{"subject":":.dev:t-value","version":1,"id":1,"schema":"\"string\"","deleted":false}`)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	play(t, b, `alice GET /schemas/ids/1?subject=t-value -> 422 42208`)
}

// The records of id 2 have an int. With the new first version of n-value they would be read as strings.
func TestDeletedIDDoesNotFollowAReferenceThatIsUsedAgain(t *testing.T) {
	const outer = `{"schema":"[\"N\"]","references":[{"name":"N","subject":"n-value","version":1}]}`
	b := guarded(t)
	play(t, b, `
		alice POST   /subjects/n-value/versions {"schema":"{\"type\":\"record\",\"name\":\"N\",\"fields\":[{\"name\":\"a\",\"type\":\"int\"}]}"} -> 200 {"id":1}
		alice POST   /subjects/t-value/versions `+outer+` -> 200 {"id":2}
		alice DELETE /subjects/t-value -> 200
		alice DELETE /subjects/t-value?permanent=true -> 200
		alice GET    /schemas/ids/2 -> 200
		alice DELETE /subjects/n-value -> 200
		alice DELETE /subjects/n-value?permanent=true -> 200
		alice POST   /subjects/n-value/versions {"schema":"{\"type\":\"record\",\"name\":\"N\",\"fields\":[{\"name\":\"a\",\"type\":\"string\"}]}"} -> 200 {"id":3}
		alice GET    /schemas/ids/2 -> 404 40403
		alice POST   /subjects/t-value/versions `+outer+` -> 200 {"id":4}`)
	b.Restart()
	play(t, b, `alice GET /schemas/ids/2 -> 404 40403`)
}

func TestReadOnlyModeKeepsLevelsAndContexts(t *testing.T) {
	play(t, guarded(t), `
		alice PUT    /config/:.dev: {"compatibility":"FULL"} -> 200
		alice PUT    /mode {"mode":"READONLY_OVERRIDE"} -> 200
		alice DELETE /config/:.dev: -> 422 42205
		alice DELETE /contexts/.dev -> 422 42205`)
}

// The address of the registry names a context, and a reference leads out of it.
func TestReferenceLeadsBackToTheDefaultContext(t *testing.T) {
	b := guarded(t)
	play(t, b, `
		alice POST /subjects/Price/versions       {"schema":"{\"type\":\"enum\",\"name\":\"Price\",\"symbols\":[\"LOW\"]}"} -> 200
		alice POST /subjects/:.dev:Price/versions {"schema":"{\"type\":\"enum\",\"name\":\"Price\",\"symbols\":[\"HIGH\"]}"} -> 200
		alice POST /subjects/list/versions          {"schema":"[\"Price\"]","references":[{"name":"Price","subject":"Price","version":1}]} -> 200
		alice POST /subjects/:.dev:t-value/versions {"schema":"{\"type\":\"array\",\"items\":\"Price\"}",`+
		`"references":[{"name":"list","subject":":.:list","version":1}]} `+
		`-> 200 {"id":2}`)
	c, err := sr.NewClient(sr.URLs("http://"+b.Address("HTTP")+"/contexts/.dev"), sr.BasicAuth("alice", "secret"))
	if err != nil {
		t.Fatal(err)
	}
	if text, _, err := serde.NewSchemas(c).Decode(t.Context(), serde.Prefixed([]byte{0, 0, 0, 0, 2, 2, 0, 0}),
		serde.MaxBytes); string(text) != `["LOW"]` || err != nil {
		t.Errorf("%s, %v", text, err)
	}
}
