package rest_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

func quoted(text string) string {
	b, _ := json.Marshal(text)
	return string(b)
}

const avroOrder = `{"type":"record","name":"Order","fields":[{"name":"n","type":"int"},{"name":"note","type":["null","string"],"default":null}]}`

func TestRecordsWithSchemas(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0", "num.partitions=1")
	c := caller{t: t, url: "http://" + b.Address("HTTP")}
	topics := "/v3/clusters/" + inspect.Store(b).Image().ClusterID() + "/topics"
	for i, tt := range []struct{ format, schema, value, wire string }{
		{"avro", avroOrder, `{"n":1,"note":{"string":"a"}}`, `"AAAAAAECAgJh"`},
		{"jsonschema", `{"properties":{"n":{"type":"integer"}}}`, `{"n":1}`, `"AAAAAAJ7Im4iOjF9"`},
		{"protobuf", `syntax = "proto3"; message Order { int32 n = 1; }`, `{"n":1}`, `"AAAAAAMACAE="`},
	} {
		kind, path, id := "application/vnd.kafka."+tt.format+".v2+json", "/topics/"+tt.format, i+1
		c.do("POST", topics, "application/json", `{"topic_name":"`+tt.format+`","configs":[{"name":"confluent.value.schema.validation","value":"true"}]}`, 201, "")
		records := `"records":[{"value":` + tt.value + `}]}`
		c.do("POST", path, kind, "{"+records, 422, "42202")
		c.do("POST", path, kind, `{"value_schema":"?",`+records, 422, "42205")
		c.do("POST", path, kind, `{"value_schema_id":99,`+records, 422, "42207")
		c.do("POST", path, kind, `{"value_schema":`+quoted(tt.schema)+","+records, 200,
			fmt.Sprintf(`{"key_schema_id":null,"value_schema_id":%d,"offsets":[{"partition":0,"offset":0,`, id))
		c.do("POST", path, kind, fmt.Sprintf(`{"value_schema_id":%d,"records":[{"value":%s},{"value":{"n":"x"}}]}`, id, tt.value), 422, `42203,"message":"Record 2: `)
		c.do("POST", path, kind, fmt.Sprintf(`{"value_schema_id":%d,"records":[{"key":1}]}`, id), 422, "42201")
		c.do("POST", path, kind, fmt.Sprintf(`{"records":[{"value":null}],"value_schema_id":%d}`, id), 200, `"offset":1`)
		c.do("POST", path, jsonV2, "{"+records, 200, `"offset":null,"error_code":50002`) // the topic rejects it

		stream := fmt.Sprintf(
			`{"value":{"type":%q,"schema":%s,"data":%s}} {"value":{"schema_id":%d,"data":%[3]s}} {"value":{"data":{"n":"x"}}} {"value":{"data":%[3]s}}`,
			strings.ToUpper(tt.format), quoted(tt.schema), tt.value, id)
		results := strings.Split(c.do("POST", topics+"/"+tt.format+"/records", "application/json", stream, 200, ""), "\n")
		for n, want := range []string{fmt.Sprintf(`"type":%q`, strings.ToUpper(tt.format)), fmt.Sprintf(`"schema_id":%d`, id), "42203", `"offset":4`} {
			if len(results) != 4 || !strings.Contains(results[n], want) {
				t.Errorf("%s: result %d lacks %s: %q", tt.format, n, want, results)
			}
		}

		for format, want := range map[string]string{tt.format: tt.value, "binary": tt.wire} {
			instance := c.newInstance(tt.format+format, `{"format":"`+format+`","auto.offset.reset":"earliest","auto.commit.enable":false}`)
			c.do("POST", instance+"/assignments", jsonV2, `{"partitions":[{"topic":"`+tt.format+`","partition":0}]}`, 204, "")
			if got := c.read(instance, "application/vnd.kafka."+format+".v2+json", 5); !slices.Equal(got, []string{want, "null", want, want, want}) {
				t.Errorf("%s as %s: %s", tt.format, format, got)
			}
		}
	}
	c.do("POST", "/topics/jsonschema", "application/vnd.kafka.avro.v2+json", `{"value_schema_id":2,"records":[{"value":{"n":1}}]}`, 200, `"offset":5`)
	c.do("POST", topics+"/jsonschema/records", "application/json", `{"value":{"type":"AVRO","schema_id":2,"data":{"n":1}}}`, 200, "has the type JSON")
	c.do("POST", "/topics/avro", "application/vnd.kafka.avro.v2+json", `{"key_schema":"\"string\"","records":[{"key":"k"}]}`, 200,
		`"key_schema_id":4,"value_schema_id":null`)
	c.do("GET", "/schemas/ids/1?includeSubjects=True", "application/json", "", 200, `"subjects":["avro-value"]`)
	c.do("GET", "/subjects", "application/json", "", 200, `["avro-key","avro-value","jsonschema-value","protobuf-value"]`)
}

func TestBodiesOfProduceRequests(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0", "num.partitions=1")
	c := caller{t: t, url: "http://" + b.Address("HTTP")}
	c.do("POST", "/v3/clusters/"+inspect.Store(b).Image().ClusterID()+"/topics", "application/json", `{"topic_name":"t"}`, 201, "")
	c.do("POST", "/topics/t", "application/vnd.kafka.binary.v3+json", "", 415, "format")
	c.do("POST", "/topics/t", binaryV2, "", 422, "no records")
	c.do("POST", "/topics/t", binaryV2, `{"records":[{"value":"","headers":[]}]}`, 422, "headers")
	c.do("POST", "/topics/t", binaryV2, `{"records":[{"value":""},1]}`, 422, "records/1 must be an object")
	c.do("POST", "/topics/t", binaryV2, `{"records":[{"value":""}]}{"records":[{"value":""}]}`, 400, "unexpected data after")
	c.do("POST", "/topics/t", binaryV2, `{"records":[`+strings.Repeat("{},", 50_000)+`{}]}`, 413, "records")
	c.do("POST", "/topics/t", binaryV2, ` { "key_schema" : null, "records" : [ { "value" : "" , "partition" : null } , {"value":"\/w=="} ] } `, 200, `"offset":1`)
	c.do("POST", "/topics/t", jsonV2, "{\"records\":[{\"value\":[ \"a \\u0062\",\n1.0 ],\"key\":1},{\"value\":12}]}", 200, `"offset":3`)
	instance := c.newInstance("g", `{"auto.offset.reset":"earliest","auto.commit.enable":false}`)
	c.do("POST", instance+"/assignments", jsonV2, `{"partitions":[{"topic":"t","partition":0}]}`, 204, "")
	compact, _ := json.Marshal([]byte(`["a \u0062",1.0]`))
	if got := c.read(instance, binaryV2, 4); !slices.Equal(got, []string{`""`, `"/w=="`, string(compact), `"MTI="`}) {
		t.Errorf("the values are %s", got)
	}
}
