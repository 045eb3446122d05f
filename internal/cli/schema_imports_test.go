package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSchemaIsCheckedBeforeItsImportsAreRegistered(t *testing.T) {
	t.Parallel()
	o, dir := withRegistry(t), t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(`syntax = "proto3"; `+text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	write("currency.proto", `message Currency { string code = 1; }`)
	write("money.proto", `import "currency.proto"; message Money { int32 cents = 1; Currency currency = 2; }`)
	bill := write("bill.proto", `import "money.proto"; message Bill { Money total = 1; int32 id = 2; }`)
	o.run(0, "schema", "register", "bills-value", bill)
	before := o.run(0, "schema", "list")

	write("currency.proto", `message Currency { string code = 1; string symbol = 2; }`)
	write("bill.proto", `import "money.proto"; message Bill { Money total = 1; string id = 2; }`)
	o.expect("/Bill/id", o.run(1, "schema", "register", "bills-value", bill))
	if after := o.run(0, "schema", "list"); after != before {
		t.Errorf("the rejected schema has changed the registry from\n%s\nto\n%s", before, after)
	}
	o.expect("/Bill/id", o.run(4, "schema", "check", "bills-value", bill))

	write("bill.proto", `import "money.proto"; message Bill { Money total = 1; int32 id = 2; }`)
	write("money.proto", `import "currency.proto"; message Money { string cents = 1; Currency currency = 2; }`)
	o.expect("the import money.proto", o.run(4, "schema", "check", "bills-value", bill))

	write("money.proto", `import "currency.proto"; message Money { int32 cents = 1; Currency currency = 2; }`)
	o.run(0, "schema", "check", "bills-value", bill)
	if after := o.run(0, "schema", "list"); after != before {
		t.Errorf("a check has changed the registry to\n%s", after)
	}
	if registered := o.run(0, "schema", "register", "bills-value", bill); strings.Count(registered, "as version 2") != 3 {
		t.Errorf("not all three subjects have a second version:\n%s", registered)
	}
}

func TestSchemaCheckCoversAllVersionsOfATransitiveLevel(t *testing.T) {
	t.Parallel()
	o := withRegistry(t)
	order := func(fields string) string {
		return writeTemporary(t, "order.avsc", `{"type":"record","name":"Order","fields":[`+fields+`]}`)
	}
	o.run(0, "apply", "--execute", "-f", writeTemporary(t, "level.yaml", "schemas: [{subject: order, compatibility: BACKWARD_TRANSITIVE}]"))
	o.run(0, "schema", "check", "order", order(""))
	o.run(0, "schema", "register", "order", order(""))
	o.run(0, "schema", "register", "order", order(`{"name":"id","type":"int","default":0}`))
	withoutDefault := order(`{"name":"id","type":"int"}`)
	o.run(1, "schema", "register", "order", withoutDefault)
	o.run(4, "schema", "check", "order", withoutDefault)
}
