package registry_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/acl"
)

func TestRequestIsDoneOrRejectedByName(t *testing.T) {
	const rejected = `422 422,"message":"This registry does not support the `
	play(t, guarded(t), `
		alice POST   /subjects/t-value/versions {"schema":"\"int\"","id":null,"version":0,"schemaTagsToAdd":[],"propagateSchemaTags":false,"new":null} -> 200 {"id":1}
		alice POST   /subjects/t-value/versions {"schema":"\"int\"","subject":"u","guid":"x","ts":1,"deleted":false} -> 200 {"id":1}
		alice GET    /schemas/ids/1?subject=&fetchMaxId=False&findTags=&permanent=false -> 200
		alice GET    /associations/resources/-/t?resourceType=topic&associationType=key&associationType=value -> 404 40410

		alice POST   /subjects/t-value/versions {"schema":"\"long\"","shema":false} -> `+rejected+`field \"shema\""
		alice POST   /subjects/t-value/versions {"schema":"\"long\"","metadata":{"property":{"a":"b"}}} -> `+rejected+`field \"metadata.property\""
		alice POST   /subjects/t-value/versions {"schema":"\"long\"","references":[{"name":"n","id":1}]} -> `+rejected+`field \"references.id\""
		alice POST   /subjects/t-value/versions {"schema":"\"long\"","propagateSchemaTags":true} -> `+rejected+`field \"propagateSchemaTags\""
		alice POST   /subjects/t-value/versions {"schema":"\"long\"","deleted":true} -> 422 422
		alice POST   /subjects/t-value/versions {"schema":5} -> 422 422,"message":"The field \"schema\"
		alice POST   /subjects/t-value/versions {"type":"int"} -> `+rejected+`field \"type\"; a schema is sent as an escaped string
		alice POST   /subjects/t-value/versions {"schemaType":"JSON"} -> 422 42201
		alice PUT    /config {"compatibility":"FULL","strict":false} -> `+rejected+`field \"strict\""
		alice PUT    /config {"compatibility":"FULL","compatibilityLevel":"NONE"} -> 422 42203
		alice PUT    /config {"compatibility":"FULL","compatibilityPolicy":"LENIENT"} -> 422 42203
		alice PUT    /config {"compatibility":"FULL","validateRules":true} -> 422 42210
		alice PUT    /config {"compatibility":"FULL","alias":"t-value"} -> 422 42208
		alice PUT    /mode {"mode":"READONLY","force":true} -> `+rejected+`field \"force\""
		alice GET    /schemas/ids/1?findTags=PII -> `+rejected+`parameter \"findTags\"
		alice DELETE /config?recursive=true -> `+rejected+`parameter \"recursive\"
		alice DELETE /subjects/t-value?permanent=yes -> 422 422
		alice DELETE /subjects/t-value?permanent=false&permanent=true -> 422 422
		alice DELETE /subjects/t-value?permanent=true;x -> 400
		alice DELETE /subjects/t-value {"permanent":true} -> 422 422
		alice GET    /subjects?limit=ten -> 422 422
		alice GET    /subjects/t-value/metadata?key=a -> 422 422

		alice GET    /subjects/t-value/versions -> 200 [1]
		alice GET    /config -> 200 {"compatibilityLevel":"BACKWARD"}
		alice GET    /mode -> 200 {"mode":"READWRITE"}`)
}

// This client sends the parameters of a call with each request that the call makes.
func TestParametersOfOneCallPassOnAllItsRequests(t *testing.T) {
	c := client(t, guarded(t), "alice:secret")
	ctx := sr.WithParams(t.Context(), sr.Normalize, sr.ShowDeleted, sr.Verbose)
	_, err := c.CreateSchema(ctx, "t-value", avro(schemaInt))
	wantCode(t, "registration", err, 0)
	_, err = c.SchemaUsagesByID(sr.WithParams(ctx, sr.Subject("t-value"), sr.Limit(5)), 1)
	wantCode(t, "usages", err, 0)
}

func TestResponsesHaveConfluentsFields(t *testing.T) {
	play(t, guarded(t), `
		alice POST   /subjects/a-value/versions {"schema":"\"int\""} -> 200 {"id":1,"version":1,"schema":"\"int\"","guid":"`+intGUID+`"}
		alice POST   /subjects/orders-value/versions {"schema":"\"int\""} -> 200 {"id":1}
		alice GET    /schemas/ids/1 -> 200 {"subject":"a-value","version":1,"deleted":false}
		alice GET    /schemas/ids/1?subject=orders-value -> 200 {"subject":"orders-value"}
		bob   GET    /schemas/ids/1?subject=a-value -> 200 {"subject":"orders-value"}
		bob   GET    /schemas/ids/1?format=unknown -> 200 {"schema":"\"int\""}
		bob   GET    /v1/metadata/id -> 200 {"id":"","scope":{"path":[]}}
		bob   GET    /v1/metadata/deployment -> 200 {"attributes":[]}
		bob   GET    /v1/metadata/version -> 200 {"commitId":""}
		alice POST   /compatibility/subjects/a-value/versions?verbose=true {"schema":"\"long\""} -> 200 {"is_compatible":true,"messages":[]}
		alice POST   /compatibility/subjects/a-value/versions {"schema":"\"long\""} -> 200 {"is_compatible":true,"messages":null}
		alice POST   /compatibility/subjects/a-value/versions?verbose=true {"schema":"\"no\""} -> 200 {"is_compatible":false}
		alice POST   /compatibility/subjects/a-value/versions {"schema":"\"no\""} -> 422 42201
		alice POST   /subjects/a-value/versions {"schema":"\"string\""} -> 409 40901
		alice POST   /subjects/a-value/versions {"schema":"\"long\""} -> 200 {"version":2}
		alice DELETE /subjects/a-value/versions/1 -> 200
		alice GET    /subjects/a-value/versions/1?deleted=true -> 200 {"deleted":true}
		alice GET    /subjects/a-value/versions?deletedAsNegative=true -> 200 [-1,2]
		alice GET    /subjects/a-value/versions?deleted_only=True -> 200 [1]
		alice GET    /schemas?deletedOnly=true -> 200 [{"version":1}]
		alice POST   /subjects/p/versions {"schemaType":"PROTOBUF","schema":"syntax=\"proto3\";message\u0020M{}"} -> 200
		alice GET    /subjects/p/versions/1/schema -> 200 syntax
		alice GET    /subjects/p/versions/1/schema?format=ignore_extensions -> 200 syntax = "proto3";`)
}

func TestReferencesAsConfluentTakesThem(t *testing.T) {
	const (
		money = `{"schema":"{\"type\":\"enum\",\"name\":\"M\",\"symbols\":[\"A\"]}"}`
		more  = `{"schema":"{\"type\":\"enum\",\"name\":\"M\",\"symbols\":[\"A\",\"B\"]}"}`
		line  = `{"schema":"{\"type\":\"record\",\"name\":\"L\",\"fields\":[{\"name\":\"m\",` +
			`\"type\":\"M\"}]}","references":[{"name":"M","subject":"m","version":-1}]}`
		whole = `"{\"type\":\"record\",\"name\":\"L\",\"fields\":[{\"name\":\"m\",\"type\":{\"type\":\"enum\",\"name\":\"M\",\"symbols\":[\"A\"]}}]}"`
		m, l  = `{"name":"M","subject":"m","version":2}`, `{"name":"L","subject":"l","version":1}`
		both  = `{"schema":"[\"M\",\"L\"]","references":[`
	)
	play(t, guarded(t), `
		alice POST /subjects/l/versions `+line+` -> 422 42201
		alice POST /subjects/m/versions `+money+` -> 200
		alice POST /subjects/l/versions `+line+` -> 200 {"id":2,"references":[{"version":1}]}
		alice GET  /schemas/ids/2?format=resolved -> 200 {"schema":`+whole+`}
		alice POST /subjects/l {"schema":`+whole+`} -> 200 {"id":2}
		alice POST /subjects/l/versions {"schema":`+whole+`} -> 200 {"id":2}
		alice POST /subjects/m/versions `+more+` -> 200
		alice POST /subjects/a/versions `+both+m+`,`+l+`]} -> 200 {"id":4}
		alice PUT  /config {"normalize":true} -> 200 {"normalize":true}
		alice POST /subjects/b/versions `+both+m+`,`+l+`]} -> 200 {"id":5,"references":[`+l+`,`+m+`]}
		alice POST /subjects/b `+both+l+`,`+m+`]} -> 200 {"id":5}`)
}

func TestDeletionsAsConfluentMakesThem(t *testing.T) {
	play(t, guarded(t), `
		alice PUT    /config/t {"compatibility":"NONE"} -> 200
		alice POST   /subjects/t/versions {"schema":"\"int\""} -> 200 {"id":1}
		alice POST   /subjects/t/versions {"schema":"\"long\"","references":[{"name":"n","subject":"t","version":1}]} -> 200
		alice POST   /subjects/t/versions {"schema":"\"bytes\""} -> 200 {"id":3}
		alice DELETE /subjects/t/versions/1 -> 422 42206
		alice DELETE /subjects/t -> 200 [1,2,3]
		alice GET    /config/t -> 200 {"compatibilityLevel":"NONE"}
		alice POST   /subjects/t/versions {"schema":"\"bytes\""} -> 200 {"id":3,"version":4}
		alice POST   /subjects/t/versions {"schema":"\"int\""} -> 200 {"id":1,"version":5}
		alice GET    /subjects/t/versions?deleted=true -> 200 [1,2,4,5]

		alice DELETE /subjects/t -> 200
		alice PUT    /mode/t {"mode":"IMPORT"} -> 200
		alice POST   /subjects/t/versions {"schema":"\"float\"","id":9,"version":1} -> 422 42205
		alice POST   /subjects/t/versions {"schema":"\"float\"","id":9,"version":4} -> 200 {"id":9,"version":4}
		alice GET    /schemas/ids/3 -> 200 {"schema":"\"bytes\""}
		alice DELETE /subjects/t -> 200
		alice DELETE /subjects/t?permanent=true -> 200
		alice GET    /config/t -> 404 40408
		alice GET    /mode/t -> 404 40409
		alice DELETE /config/t -> 404 40401`)
}

func TestModesAreRemoved(t *testing.T) {
	play(t, guarded(t), `
		alice PUT    /mode/t {"mode":"READONLY"} -> 200
		alice PUT    /mode/:.dev:t {"mode":"READONLY"} -> 200
		alice PUT    /mode/:.dev: {"mode":"READONLY"} -> 200
		alice DELETE /mode/:.dev: -> 200 {"mode":"READONLY"}
		alice DELETE /mode/:.dev: -> 404 40401
		alice GET    /mode/:.dev:t -> 200
		bob   DELETE /mode/:.dev:?recursive=true -> 403
		alice DELETE /mode/:.dev:?recursive=true -> 200 {"mode":null}
		alice GET    /mode/:.dev:t -> 404 40409
		alice GET    /mode/t -> 200
		alice PUT    /mode/t {"mode":null} -> 200
		alice GET    /mode/t -> 404 40409`)
}

func TestAliasNeedsPermissionsToBothSubjects(t *testing.T) {
	b := guarded(t)
	allow(t, b, "User:bob", acl.TopicResource, "orders", acl.Alter)
	allow(t, b, "User:carl", acl.TopicResource, "staff", acl.Describe)
	play(t, b, `
		alice POST   /subjects/staff-value/versions {"schema":"\"int\""} -> 200 {"id":1}
		bob   PUT    /config/orders-value {"alias":"staff-value"} -> 403
		alice PUT    /config/orders-value {"alias":"staff-value"} -> 200 {"alias":"staff-value","compatibility":null}
		alice GET    /subjects/orders-value/versions/1 -> 200 {"subject":"staff-value"}
		alice GET    /schemas?aliases=true&subjectPrefix=o -> 200 [{"subject":"staff-value","aliases":["orders-value"]}]
		bob   GET    /subjects/orders-value/versions/1 -> 403
		bob   GET    /schemas/ids/1?subject=orders-value -> 403
		bob   POST   /subjects/orders-value/versions {"schema":"\"long\""} -> 403
		bob   GET    /schemas?aliases=true -> 200 []
		carl  GET    /subjects/orders-value/versions/1 -> 403
		carl  GET    /schemas?aliases=true -> 200 [{"aliases":null}]

		bob   PUT    /config/orders-value {"alias":"orders-key"} -> 200
		bob   PUT    /config/orders-key {"alias":"orders-value"} -> 200
		bob   POST   /subjects/orders-value/versions {"schema":"\"long\""} -> 200 {"subject":"orders-key"}
		bob   PUT    /config/orders-value {"alias":null} -> 200
		bob   GET    /subjects/orders-value/versions -> 404 40401`)
}

func TestAliasDoesNotReplaceAVersionThatIsReferredTo(t *testing.T) {
	play(t, guarded(t), `
		alice POST /subjects/money/versions {"schema":"\"int\""} -> 200 {"id":1}
		alice POST /subjects/other/versions {"schema":"\"bytes\""} -> 200 {"id":2}
		alice POST /subjects/t/versions {"schema":"\"long\"","references":[{"name":"n","subject":"money","version":1}]} -> 200
		alice PUT  /config/money {"alias":"other"} -> 200
		alice GET  /subjects/money/versions/1 -> 200 {"id":1}
		alice GET  /subjects/money/versions/latest -> 200 {"id":2}`)
}

func TestBodyIsDecodedOnlyForACallerWithPermissionsAndFewFields(t *testing.T) {
	play(t, guarded(t), `
		carl  PUT /config/orders-value {"compatibility":7} -> 403
		alice PUT /config/orders-value {`+strings.Repeat(`"a":null,`, 200)+`"compatibility":"FULL"} -> 422`)
}

func TestIDThatIsNoNumberIsNoPath(t *testing.T) {
	play(t, guarded(t), `alice GET /schemas/ids/seven -> 404 404,`)
}

func TestWriterCannotChangeSettings(t *testing.T) {
	play(t, guarded(t), `
		alice PUT  /config {"compatibility":"FULL","overrideMetadata":{"properties":{"owner":"it"}}} -> 200
		bob   PUT  /config/orders-value {"compatibility":"FULL","validateNewSchemas":false} -> 403
		bob   PUT  /config/orders-value {"overrideMetadata":{}} -> 403
		bob   PUT  /config/orders-value {"compatibility":"FULL","alias":null} -> 200 {"compatibility":"FULL"}
		bob   PUT  /config/orders-value {"compatibility":null} -> 403
		bob   POST /subjects/orders-value/versions {"schema":"\"int\""} -> 200 {"metadata":{"properties":{"owner":"it"}}}`)
}
