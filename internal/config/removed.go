package config

// removedKeys are keys that earlier versions of Barnabas had, with the behaviour that has replaced them.
var removedKeys = map[string]string{
	"barnabas.answer.max.stall.ms":                    "a client that reads no part of a response for 10 minutes is disconnected",
	"barnabas.authentication.concurrency":             "unauthenticated clients get half of the processors",
	"barnabas.authentication.timeout.ms":              "clients have 10 seconds for the TLS handshake and 10 seconds for SASL",
	"barnabas.max.unauthenticated.bytes":              "unauthenticated clients share 64 MiB",
	"barnabas.max.unauthenticated.connections":        "a listener has at most 2,048 unauthenticated connections",
	"barnabas.max.unauthenticated.connections.per.ip": "an address has at most 1,024 unauthenticated connections",
	"barnabas.request.min.bytes.per.second":           "a request must arrive at 512 bytes per second or faster",
}
