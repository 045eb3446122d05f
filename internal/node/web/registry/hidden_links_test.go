package registry_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
)

func TestCompatibilityIsCheckedOnlyWithDescribe(t *testing.T) {
	play(t, guarded(t), `
		bob  POST /subjects/orders-value/versions {"schema":"\"int\""} -> 200
		carl POST /compatibility/subjects/orders-value/versions/1?verbose=true {"schema":"\"string\""} -> 403
		carl POST /compatibility/subjects/orders-value/versions {"schema":"\"int\""} -> 403
		bob  POST /compatibility/subjects/orders-value/versions/1 {"schema":"\"string\""} -> 200 {"is_compatible":false}`)
}

// A caller may read a version if a subject that it may read refers to it. A reference from a hidden subject gives it nothing, and
// is not listed.
func TestReferencesOfAHiddenSubjectDoNotCount(t *testing.T) {
	b := guarded(t)
	referringTo := func(subject string) string {
		return `{"schemaType":"JSON","schema":"{\"$ref\":\"r\"}","references":[{"name":"r","subject":"` + subject + `","version":1}]}`
	}
	play(t, b, `
		alice POST /subjects/salary-value/versions {"schemaType":"JSON","schema":"{\"type\":\"integer\"}"} -> 200 {"id":1}
		alice POST /subjects/orders-value/versions {"schemaType":"JSON","schema":"{\"type\":\"string\"}"} -> 200 {"id":2}
		alice POST /subjects/staff-value/versions `+referringTo("salary-value")+` -> 200 {"id":3}
		alice POST /subjects/staff-key/versions   `+referringTo("orders-value")+` -> 200 {"id":4}
		bob   POST /subjects/orders-key/versions  `+referringTo("salary-value")+` -> 403
		alice GET  /subjects/orders-key/versions -> 404
		bob   GET  /subjects/orders-value/versions/1/referencedby -> 200 []`)
	allow(t, b, "User:bob", acl.TopicResource, "staff", acl.Describe)
	play(t, b, `
		bob POST /subjects/orders-key/versions `+referringTo("salary-value")+` -> 200
		bob GET  /subjects/orders-value/versions/1/referencedby -> 200 [4]`)
}

// An alias is a setting of its subject. If it were followed for a caller that may not read the subject, the response would reveal
// its target: by the version that it names, or by the context in which it finds the id.
func TestAliasOfAHiddenSubjectIsNotFollowed(t *testing.T) {
	b := guarded(t)
	play(t, b, `
		alice POST /subjects/orders-key/versions        {"schema":"\"int\""}  -> 200 {"id":1}
		alice POST /subjects/orders-value/versions      {"schema":"\"int\""}  -> 200 {"id":1}
		alice POST /subjects/:.eu:orders-value/versions {"schema":"\"long\""} -> 200 {"id":1}
		alice PUT  /config/staff-value {"alias":"orders-value"}      -> 200
		alice PUT  /config/staff-key   {"alias":":.eu:orders-value"} -> 200
		bob   GET  /schemas/ids/1?subject=staff-value -> 200 {"subject":"orders-key"}
		bob   GET  /schemas/ids/1?subject=staff-key   -> 200 {"schema":"\"int\""}`)
	allow(t, b, "User:bob", acl.TopicResource, "staff", acl.Describe)
	play(t, b, `
		bob GET /schemas/ids/1?subject=staff-value -> 200 {"subject":"orders-value"}
		bob GET /schemas/ids/1?subject=staff-key   -> 200 {"schema":"\"long\""}`)
}
