package console

import (
	"strings"
	"testing"
)

func TestFieldFilter(t *testing.T) {
	const value = `{"id":9007199254740993,"price":20.50,"zip":"007","total":"900","paid":true,"note":null,
		"customer":{"city":"Oslo"},"items":[{"name":"cups"},{"name":"green tea"}],"gift":{"string":"yes"}}`
	for condition, want := range map[string]bool{
		"customer.city = Oslo": true, `customer.city == "Oslo"`: true, "customer.city != Oslo": false, "customer.city < Paris": true,
		"customer = Oslo": false, "missing != 1": false, "price.cents = 50": false,
		"id = 9007199254740993": true, "id = 9007199254740992": false,
		"price=20.5": true, "price >= 20.5": true, "price > 100": false, "price < tea": false,
		"zip = 7": false, "zip = 007": true, "total < 1000": true,
		"paid = true": true, "note = null": true, "note > 1": false,
		"items.name ~ tea": true, "items.name = tea": false, "gift = yes": false,
		"price < 1" + strings.Repeat("0", 100): false,
	} {
		f, err := parseFieldFilter(condition)
		if err != nil || f.matchesJSON([]byte(value), false) != want {
			t.Errorf("%s: want %t; %v", condition, want, err)
		}
	}
	f, _ := parseFieldFilter("gift = yes")
	if !f.matchesJSON([]byte(value), true) {
		t.Error("the value of an Avro union is not found")
	}
	if f.matchesJSON([]byte("gift"), false) || f.skipped != 1 {
		t.Errorf("%d values are counted as not JSON", f.skipped)
	}
	for _, wrong := range []string{"price", "= 1", "price ! 1", "a..b = 1"} {
		if _, err := parseFieldFilter(wrong); err == nil {
			t.Errorf("%s is accepted", wrong)
		}
	}
}
