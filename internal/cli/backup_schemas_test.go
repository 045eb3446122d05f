package cli_test

import (
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func oneBroker(t *testing.T, settings ...string) *operator {
	return newOperator(t, []*brokertest.Broker{brokertest.Start(t, append(settings, "num.partitions=1", "group.initial.rebalance.delay.ms=0")...)})
}

func withRegistry(t *testing.T) *operator {
	address := peers.HoldAddress(t) // the commands find the registry by its setting, so that needs the port
	return oneBroker(t, "barnabas.http.listeners=HTTP://"+address)
}

func (o *operator) values(topic string) string {
	o.t.Helper()
	return o.run(0, "consume", topic, "--from-beginning", "--exit")
}

func (o *operator) backup(args ...string) (dir string) {
	o.t.Helper()
	dir = filepath.Join(o.t.TempDir(), "backup")
	o.run(0, append([]string{"backup", dir}, args...)...)
	return dir
}

func (o *operator) register(subject, schema string) {
	o.t.Helper()
	file := filepath.Join(o.t.TempDir(), "schema")
	if err := os.WriteFile(file, []byte(schema), 0o600); err != nil {
		o.t.Fatal(err)
	}
	o.run(0, "schema", "register", subject, file)
}

// askRegistry sends a request that must succeed.
func (o *operator) askRegistry(method, path, body string) {
	o.t.Helper()
	req, err := http.NewRequest(method, "http://"+o.brokers[0].Address("HTTP")+path, strings.NewReader(body))
	if err != nil {
		o.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		o.t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		o.t.Fatalf("%s %s: %s", method, path, resp.Status)
	}
}

const (
	payment       = `{"order":7,"cents":1999}`
	paymentSchema = `{"type":"record","name":"Payment","fields":[{"name":"order","type":"long"},{"name":"cents","type":"long"}]}`
	loginSchema   = `{"type":"record","name":"Login","fields":[{"name":"user","type":"long"},{"name":"attempts","type":"long"}]}`
)

func withPayment(t *testing.T) *operator {
	o := withRegistry(t)
	o.register("payments-value", paymentSchema)
	o.run(0, "topic", "create", "payments", "-c", "confluent.value.schema.validation=true")
	o.run(0, "produce", "payments", "--value-schema", "latest", payment)
	return o
}

func TestRestoredAndCopiedRecordsKeepTheirSchemas(t *testing.T) {
	from := withPayment(t)
	named, all := from.backup("payments"), from.backup("*")
	for _, transfer := range []func(to *operator){
		func(to *operator) { to.expect("1 schema,", to.run(0, "restore", named, "--execute")) },
		func(to *operator) { to.run(0, "restore", all, "--execute") },
		func(to *operator) { to.run(0, "restore", all, "payments", "--execute") },
		func(to *operator) { from.run(0, "copy", "payments", "--to", to.bootstrap) },
		func(to *operator) { from.run(0, "copy", "*", "--to", to.bootstrap) },
	} {
		to := withRegistry(t)
		transfer(to)
		to.register("logins-value", loginSchema)
		to.register("payments-value", strings.Replace(paymentSchema, `}]`, `},{"name":"tip","type":"long","default":0}]`, 1)) // the import has ended
		to.expect(payment, to.values("payments"))
	}
	from.expect("schema: old-value version 1, id 1", from.run(0, "restore", named, "payments", "--as", "old", "--execute"))
	from.expect(payment, from.values("old"))
}

func TestRestoreKeepsAllRulesOfASchema(t *testing.T) {
	const rules = `"ruleSet":{"encodingRules":[{"name":"seal","kind":"TRANSFORM","mode":"WRITEREAD","type":"ENCRYPT_PAYLOAD"}],"enableAt":"CLIENT"}`
	from, to, plain := withRegistry(t), withRegistry(t), withRegistry(t)
	from.askRegistry("POST", "/subjects/payments-value/versions", fmt.Sprintf(`{"schema":%q,%s}`, paymentSchema, rules))
	from.run(0, "produce", "payments", "--value-schema", "latest", payment)
	dir := from.backup("payments")
	to.run(0, "restore", dir, "--execute")
	to.askRegistry("POST", "/subjects/payments-value", fmt.Sprintf(`{"schema":%q,%s}`, paymentSchema, rules))
	plain.register("payments-value", paymentSchema)
	plain.expect("other metadata or rules", plain.run(1, "restore", dir, "--execute"))
}

func TestRecordsAreRejectedWhereTheirSchemaIDIsTaken(t *testing.T) {
	from, taken, without := withPayment(t), withRegistry(t), oneBroker(t)
	taken.register("logins-value", loginSchema)
	dir := from.backup("payments")
	for to, want := range map[*operator]string{taken: "the id 1 of payments-value belongs to another schema", without: "has no schema registry"} {
		to.expect(want, to.run(1, "restore", dir))
		to.expect(want, to.run(1, "restore", dir, "--execute"))
		from.expect(want, from.run(1, "copy", "payments", "--to", to.bootstrap))
		to.run(1, "topic", "describe", "payments")
	}
	taken.expect("registry has schemas", from.run(1, "copy", "*", "--to", taken.bootstrap, "--append"))
	taken.expect("whose schema is not known", taken.run(1, "restore", from.backup("payments", "--no-schemas"), "--execute"))

	// A source whose registry is elsewhere says that its backup lacks the schemas.
	without.run(0, "produce", "plain", "--json", `{"value":"AAAAAAEO","valueEncoding":"base64"}`)
	without.expect("warning: records of plain seem to have the schema id 1", without.run(0, "backup", filepath.Join(t.TempDir(), "backup"), "plain"))
}

func TestRestoreBringsReferencedAndDeletedSchemas(t *testing.T) {
	from, to := withRegistry(t), withRegistry(t)
	from.register("unrelated-value", loginSchema)
	from.register("Payment", paymentSchema)
	from.askRegistry("POST", "/subjects/Refund/versions",
		`{"schema":"{\"type\":\"record\",\"name\":\"Refund\",\"fields\":[{\"name\":\"of\",\"type\":\"Payment\"}]}",
		"references":[{"name":"Payment","subject":"Payment","version":1}]}`)
	from.register("events-value", `"int"`)
	from.run(0, "produce", "events", "--value-schema", "Refund", `{"of":`+payment+`}`)
	from.run(0, "produce", "events", "--value-schema", "latest", "5")
	from.askRegistry("DELETE", "/subjects/Refund", "")
	from.askRegistry("DELETE", "/subjects/events-value", "")
	dir := from.backup("events")
	to.expect("3 schemas", to.run(0, "restore", dir, "--execute"))
	to.expect("0 schemas", to.run(0, "restore", dir, "--execute"))
	to.expect(`{"of":`+payment+"}\n5\n", to.values("events"))
	if subjects := to.run(0, "schema", "list"); strings.Count(subjects, "AVRO") != 1 {
		t.Errorf("only Payment should be listed:\n%s", subjects)
	}
}

// The topic _schemas says nothing about a registry that keeps its schemas elsewhere.
func TestSchemasTopicDoesNotReplaceTheCheckOfAnotherRegistry(t *testing.T) {
	dir := withPayment(t).backup("*")
	other, to := withRegistry(t), oneBroker(t)
	other.register("logins-value", loginSchema)
	registry := "http://" + other.brokers[0].Address("HTTP")
	to.expect("belongs to another schema", to.run(1, "restore", dir, "--registry", registry))
	to.expect("belongs to another schema", to.run(1, "restore", dir, "--execute", "--registry", registry))
	to.run(1, "topic", "describe", "_schemas")
	to.run(1, "topic", "describe", "payments")
}

// withGUIDHeader returns a record for produce --json. Its header names a stored text by its GUID, which is the text's MD5 digest.
func withGUIDHeader(schema, data string) string {
	guid := md5.Sum([]byte(schema))
	encode := base64.StdEncoding.EncodeToString
	return fmt.Sprintf(`{"value":%q,"valueEncoding":"base64","headers":[{"key":"__value_schema_id","value":%q,"encoding":"base64"}]}`,
		encode([]byte(data)), encode(append([]byte{1}, guid[:]...)))
}

func TestRecordsWithGUIDsAreCheckedShownAndTransferred(t *testing.T) {
	const data = "\x0e\x9e\x1f"
	from := withRegistry(t)
	from.register("payments-value", paymentSchema)
	from.register("Login", loginSchema)
	from.run(0, "topic", "create", "payments", "-c", "confluent.value.schema.validation=true")
	from.run(0, "produce", "payments", "--json", withGUIDHeader(paymentSchema, data))
	from.run(1, "produce", "payments", "--json", withGUIDHeader(loginSchema, data))
	from.run(1, "produce", "payments", "--json", withGUIDHeader(loginSchema, "\x00\x00\x00\x00\x01"+data)) // the header counts
	from.run(0, "produce", "logins", "--json", withGUIDHeader(loginSchema, data))
	from.expect(payment, from.values("payments"))
	from.expect(`"valueSchemaGuid":"`, from.run(0, "consume", "payments", "--from-beginning", "--exit", "-o", "json"))

	restored, copied := withRegistry(t), withRegistry(t)
	restored.run(0, "restore", from.backup("payments", "logins"), "--execute")
	from.run(0, "copy", "payments", "logins", "--to", copied.bootstrap)
	for _, to := range []*operator{restored, copied} {
		to.expect(payment, to.values("payments"))
		to.expect(`{"user":7,"attempts":1999}`, to.values("logins"))
	}
}

func TestEmptyFileIsNotRegistered(t *testing.T) {
	o := withRegistry(t)
	o.register("orders-value", `"int"`)
	if out := o.run(1, "schema", "register", "orders-value", "-"); !strings.Contains(out, "is empty") {
		t.Error(out)
	}
}
