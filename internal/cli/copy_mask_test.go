package cli_test

import (
	"fmt"
	"strings"
	"testing"
)

// A copy either masks all addresses, or fails before it has created the topic.
func TestCopyLeavesNoMaskedFieldInClear(t *testing.T) {
	from, to := oneBroker(t), oneBroker(t)
	for i, tt := range []struct {
		flags   string
		records []string
		code    int
		want    string
	}{
		{"--mask value.email", []string{`{"email":"a@x"}`, `{"email":["b@x"]}`, `[{"email":{"string":"c@x"}}]`, `{"n":1}`},
			0, "value.email masked in 3 of 4 records"},
		{"--mask value.emial", []string{`{"email":"a@x"}`}, 1, "has value.emial"},
		{"--mask value.items[].giftTo", []string{`{"items":[{"giftTo":"a@x"}]}`}, 1, "it lacks value.items[].giftTo, and has value.items.giftTo"},
		{"--mask value.giftTo", []string{`{"giftTo":"a@x","GiftTo":"b@x"}`, `{"gift_to":"c@x"}`, `{"gift\u0054o":"d@x","giftTo":"e@x"}`}, 0, "masked in 3 of 3"},
		{"--mask value.email", []string{`{"email":"a@x"}`, `{"email":null,"customer":{"email":"b@x"}}`}, 1, "has value.customer.email"},
		{"--mask value.email", []string{`{"email":"a@x"}`, `{"body":"{\"email\":\"b@x\"}"}`}, 1, "a string with that field inside"},
		{"--mask value.email", []string{`{"email":"a@x"}`, `{"email":"b@x"} {"email":"c@x"}`}, 1, "is not JSON"},
		{"--mask value.customer.email", []string{`{"customer":{"email":"a@x"}}`, `{"customer.email":"b@x"}`}, 0, "masked in 2 of 2"},
		{"--mask value.email", []string{`{"email":null}`, `{"mail":"b@x"}`}, 1, "has value.email"},
		{"--mask value.user.name", []string{`{"user":{"name":"a@x"},"item":{"name":"pen"}}`}, 0, "also has value.item.name"},
		{"--mask other:value.email", []string{`{"email":"a@x"}`}, 1, "matches none of the topics"},
		{"--keep value.id", []string{`{"id":7,"mail":"a@x","Id":"b@x","idx":"c@x","in":{"id":"d@x"}}`, `"e@x"`}, 0, "value.id kept in 1 of 2"},
		{"--keep value.user --mask value.user.email", []string{`{"user":{"id":7,"email":"a@x"},"note":"b@x"}`}, 0, "value.user.email masked in 1 of 1"},
		{"--keep value.di", []string{`{"id":7}`}, 1, "has value.di"},
	} {
		topic := fmt.Sprint("t", i)
		from.run(0, append([]string{"produce", topic}, tt.records...)...)
		from.expect(tt.want, from.run(tt.code, append([]string{"copy", topic, "--to", to.bootstrap}, strings.Fields(tt.flags)...)...))
		if tt.code != 0 {
			to.run(1, "topic", "describe", topic)
		} else if copied := to.values(topic); strings.Contains(copied, "@x") || strings.Count(copied, "\n") != len(tt.records) {
			t.Errorf("%s copied:\n%s", tt.flags, copied)
		}
	}
}

func TestCopyChecksTheMasksOfAllTopicsFirst(t *testing.T) {
	from, to := oneBroker(t), oneBroker(t)
	from.run(0, "produce", "orders", "-k", "a@x", "-H", "user=a@x", `{"id":7,"email":"a@x"}`)
	from.run(0, "produce", "returns", `{"mail":"a@x"}`)
	copyBoth := func(code int, flags ...string) string {
		t.Helper()
		return from.run(code, append([]string{"copy", "orders", "returns", "--to", to.bootstrap}, flags...)...)
	}
	from.expect("no record of returns has value.email", copyBoth(1, "--mask", "value.email"))
	from.expect("returns: returns:value.mail masked in 1 of 1", copyBoth(0, "--mask", "orders:value.email", "--mask", "returns:value.mail", "--dry-run"))
	to.run(1, "topic", "describe", "orders")

	// What is kept of one topic opens neither its keys and headers nor another topic.
	copyBoth(0, "--keep", "orders:value.id")
	copied := to.run(0, "consume", "orders", "returns", "--from-beginning", "--exit", "-o", "json")
	to.expect(`\"id\":7`, copied)
	if strings.Contains(copied, "@x") {
		t.Errorf("the copy has:\n%s", copied)
	}
}

func TestCopyMasksFieldsOfAvroRecords(t *testing.T) {
	from, to := withRegistry(t), withRegistry(t)
	from.register("users-value", `{"type":"record","name":"U","fields":[{"name":"id","type":"long"},{"name":"email","type":["null","string"]},
		{"name":"kind","type":{"type":"enum","name":"K","symbols":["A"]}}]}`)
	from.run(0, "produce", "users", "--value-schema", "latest", `{"id":7,"email":"a@x","kind":"A"}`)
	from.expect("does not fit its schema", from.run(1, "copy", "users", "--to", to.bootstrap, "--mask", "value.kind"))
	from.expect("masked in 1 of 1", from.run(0, "copy", "*", "--to", to.bootstrap, "--mask", "value.email"))
	to.expect(`{"id":7,"email":{"string":"masked-`, to.values("users"))
}
