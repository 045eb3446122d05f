package rest_test

import (
	"strings"
	"testing"
)

func TestRecordAsLargeAsItsTopicAllowsIsWritten(t *testing.T) {
	c, v3 := newOrders(t)
	c.do("POST", strings.TrimSuffix(v3, "/orders/records"), "application/json", `{"topic_name":"large","configs":[{"name":"max.message.bytes","value":"4000000"}]}`, 201, "")
	c.do("POST", "/topics/large", jsonV2, `{"records":[{"value":"`+strings.Repeat("x", 3_000_000)+`"}]}`, 200, `"offset":0`)
}
