package cli_test

import (
	"net/http"
	"testing"
)

func TestSchemaDeletionPreviewAgreesWithRegistry(t *testing.T) {
	o := withRegistry(t)
	expect := func(code int, args ...string) {
		t.Helper()
		o.run(code, append([]string{"schema", "delete"}, args...)...)
		o.run(code, append([]string{"schema", "delete", "--execute"}, args...)...)
	}
	const references = `"references":[{"name":"Payment","subject":"shop/payment","version":1}]}`
	o.register("shop/payment", paymentSchema)
	o.askRegistry(http.MethodPost, "/subjects/shop%2Fpayment/versions", `{"schema":"[\"null\",\"Payment\"]",`+references)
	expect(1, "shop/payment:1")
	o.askRegistry(http.MethodPost, "/subjects/user/versions", `{"schema":"[\"int\",\"Payment\"]",`+references)
	expect(1, "shop/payment")
	o.askRegistry(http.MethodPut, "/mode", `{"mode":"READONLY"}`)
	expect(1, "user")
	o.askRegistry(http.MethodPut, "/mode", `{"mode":"READWRITE"}`)
	expect(0, "user")
	expect(0, "shop/payment")
	expect(1, "shop/payment", "--permanent")
	expect(0, "user", "--permanent")
	expect(0, "shop/payment", "--permanent")
}
