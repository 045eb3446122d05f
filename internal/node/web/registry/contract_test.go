package registry_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

func TestContractsAreInheritedAndMerged(t *testing.T) {
	const rule = `{"name":"a","type":"CEL","expr":"true"}`
	play(t, guarded(t), `
		alice POST /subjects/t/versions {"schema":"\"int\""} -> 200 {"id":1,"metadata":null}
		alice POST /subjects/t/versions {"metadata":{"properties":{"a":"1"}},"ruleSet":{"domainRules":[`+rule+`]}} -> 200 {"id":2,"schema":"\"int\""}
		alice POST /subjects/t/versions {"schema":"\"int\""} -> 200 {"id":1}
		alice POST /subjects/t/versions {"schema":"\"long\""} `+
		`-> 200 {"id":3,"metadata":{"properties":{"a":"1"}},"ruleSet":{"domainRules":[{"kind":"TRANSFORM","mode":"WRITEREAD"}]}}
		alice POST /subjects/t/versions {"schema":"\"long\""} -> 200 {"id":3}
		alice POST /subjects/t          {"schema":"\"long\""} -> 200 {"id":3}
		alice POST /subjects/u/versions {"schema":"\"long\""} -> 200 {"id":4}

		alice PUT  /config {"defaultMetadata":{"properties":{"a":"0","b":"0"}}} -> 200
		alice PUT  /config/t {"overrideRuleSet":{"domainRules":[{"name":"a","type":"ENCRYPT"}]}} -> 200
		alice GET  /config/t -> 200 {"compatibilityLevel":"BACKWARD","defaultMetadata":null}
		alice GET  /config/t?defaultToGlobal=true -> 200 {"defaultMetadata":{},"overrideRuleSet":{}}
		alice POST /subjects/t/versions {"schema":"\"long\""} `+
		`-> 200 {"id":5,"metadata":{"properties":{"a":"1","b":"0"}},"ruleSet":{"domainRules":[{"type":"ENCRYPT"}]}}
		alice POST /subjects/t/versions {"schema":"\"long\""} -> 200 {"id":5}
		alice POST /subjects/t/versions {"schema":"\"long\"","metadata":{}} -> 200 {"id":6,"metadata":{"properties":{"a":"0"}}}
		alice GET  /subjects/t/metadata?key=a&value=1 -> 200 {"id":5}
		alice GET  /subjects/t/metadata?key=a&value=1&key=b&value=1 -> 404 40403
		alice GET  /schemas?ruleType=CEL -> 200 [{"id":2},{"id":3}]

		alice POST /subjects/t/versions {"ruleSet":{"domainRules":[`+rule+`,`+rule+`]}} -> 422 42210
		alice POST /subjects/t/versions {"ruleSet":{"migrationRules":[`+rule+`]}} -> 422 42210
		alice PUT  /config {"defaultRuleSet":{"domainRules":[{"name":"a","type":"CEL","kind":"OTHER"}]}} -> 422 42210
		alice POST /subjects/new/versions {"metadata":{}} -> 422 42201`)
}

func TestRegistrationCanNameItsVersion(t *testing.T) {
	play(t, guarded(t), `
		alice POST /subjects/t/versions {"schema":"\"int\""} -> 200 {"version":1}
		alice POST /subjects/t/versions {"schema":"\"int\"","version":-1} -> 200 {"version":1}
		alice POST /subjects/t/versions {"schema":"\"long\"","version":3} -> 422 42201
		alice POST /subjects/t/versions {"schema":"\"long\"","version":2} -> 200 {"id":2,"metadata":{"properties":{"confluent:version":"2"}}}
		alice POST /subjects/t/versions {"schema":"\"long\"","version":2} -> 422 42201
		alice POST /subjects/t/versions {"schema":"\"long\""} -> 200 {"id":2}
		alice PUT  /config {"compatibility":"NONE"} -> 200
		alice POST /subjects/t/versions {"schema":"\"int\"","version":-1} -> 200 {"id":3,"version":3}
		alice POST /subjects/t {"schema":"\"int\""} -> 200 {"version":1}
		alice POST /subjects/t {"schema":"\"int\"","metadata":{"properties":{"confluent:version":"3"}}} -> 200 {"version":3}`)
}

func TestSettingsChooseWhatIsChecked(t *testing.T) {
	const (
		record   = `{"schema":"{\"type\":\"record\",\"name\":\"R\",\"fields\":[{\"name\":\"a\",\"type\":\"int\"}]}"`
		reserves = `,"metadata":{"properties":{"confluent:reserved":`
		usesM    = `message\u0020N{optional\u0020M\u0020m=1;}","references":[{"name":"m.proto","subject":"m","version":1}]}`
		invalid  = `{"schema":"{\"type\":\"record\",\"name\":\"R\",\"fields\":[{\"name\":\"a\",\"type\":\"int\",\"default\":null}]}"}`
	)
	play(t, guarded(t), `
		alice PUT  /config/g {"compatibilityGroup":"major"} -> 200
		alice POST /subjects/g/versions {"schema":"\"int\"","metadata":{"properties":{"major":"1"}}} -> 200
		alice POST /subjects/g/versions {"schema":"\"string\""} -> 409
		alice POST /subjects/g/versions {"schema":"\"string\"","metadata":{"properties":{"major":"2"}}} -> 200
		alice POST /subjects/g/versions {"schema":"\"bytes\"","metadata":{"properties":{"major":"1"}}} -> 409
		alice POST /subjects/g/versions {"schema":"\"long\"","metadata":{"properties":{"major":"1"}}} -> 200

		alice PUT  /config {"validateFields":true} -> 200
		alice POST /subjects/f/versions `+record+reserves+`"b,a"}}} -> 409
		alice POST /subjects/f/versions `+record+reserves+`"b"}}} -> 200
		alice POST /subjects/f/versions `+record+reserves+`"c"}}} -> 409
		alice POST /subjects/j/versions {"schemaType":"JSON","schema":"{\"properties\":{\"$$a\":{}}}"} -> 422 42201
		alice POST /subjects/p/versions {"schemaType":"PROTOBUF","schema":"syntax=\"proto3\";message\u0020M{bool\u0020a=1;}"`+reserves+`"a"}}} -> 409
		alice POST /subjects/m/versions {"schemaType":"PROTOBUF","schema":"message\u0020M{}"} -> 200
		alice POST /subjects/p/versions {"schemaType":"PROTOBUF","schema":"`+usesM+` -> 422 42201
		alice POST /subjects/p/versions {"schemaType":"PROTOBUF","schema":"import\"m.proto\";`+usesM+` -> 200

		alice POST /subjects/v/versions `+invalid+` -> 422 42201
		alice PUT  /config/v {"validateNewSchemas":false} -> 200
		alice POST /subjects/v/versions `+invalid+` -> 200 {"version":1}
		alice DELETE /config/v -> 200 {"validateNewSchemas":false}
		alice POST /subjects/v/versions `+invalid+` -> 200 {"version":1}
		alice POST /subjects/v `+invalid+` -> 200 {"version":1}`)
}

// Confluent's registry has written these records. It stores the GUID if it has encrypted a property.
func TestStoredContractsAreServed(t *testing.T) {
	b := guarded(t)
	play(t, b, `alice POST /subjects/u/versions {"schema":"\"int\""} -> 200`)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.SASL(plain.Auth{User: "alice", Pass: "secret"}.AsMechanism()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for _, r := range [][2]string{
		{`{"keytype":"SCHEMA","subject":"t","version":1,"magic":1}`,
			`{"subject":"t","version":1,"id":7,"md5":"AAECAwQFBgcICQoLDA0ODw==","metadata":{"properties":{"a":"1"}},"schema":"\"long\"","deleted":false}`},
		{`{"keytype":"CONFIG","subject":"other","magic":0}`, `{"subject":"other","alias":"t","aliasForDeks":"d"}`},
	} {
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "_schemas", Key: []byte(r[0]), Value: []byte(r[1])}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	play(t, b, `
		alice POST /subjects/other {"schema":"\"long\""} -> 200 {"id":7,"guid":"00010203-0405-0607-0809-0a0b0c0d0e0f"}
		alice POST /subjects/t/versions {"schema":"\"long\""} -> 200 {"id":7}`)
}
