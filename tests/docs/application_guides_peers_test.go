//go:build peers

package docs_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// librdkafka logs in with the printed settings too.
func TestConnectGuideRunsAsWritten(t *testing.T) {
	t.Parallel()
	tools.Need(t, "kcat")
	runWebGuide(t, "connect.md", "cp cluster/certs/ca.pem .\n", `
sed -n '/^# librdkafka/,/^$/p' shop.txt > kcat.conf
test "$(kcat -F kcat.conf -C -t orders -e)" = hello
`)
}

func TestRecordsGuideRunsAsWritten(t *testing.T) {
	t.Parallel()
	tools.Need(t, "jq")
	runWebGuide(t, "records.md", `
order='{"customer":{"id":4242,"city":"Olso"},"items":[{"price":12.5}]}'
barnabas topic create orders -p 3
barnabas topic create dlq.orders -p 1
barnabas produce orders -q -p 0 --key order-7 "$order"
barnabas produce dlq.orders -q --key order-7 -H __dlq.errors.topic=orders -H __dlq.errors.partition=0 "$order"
barnabas topic create parcels dlq.parcels -p 1
echo '{"type":"record","name":"Parcel","fields":[{"name":"city","type":["null","string"]}]}' > parcel.avsc
barnabas schema register parcels-value parcel.avsc
barnabas produce dlq.parcels -q --value-schema parcels-value '{"city":"Olso"}'
`, `test "$(barnabas consume orders --exit --contains Oslo -f %p/%o)" = 0/1
test "$(barnabas consume parcels --exit --contains Oslo -f %o)" = 0
`, "barnabas.http.listeners=HTTPS://:8081")
}
