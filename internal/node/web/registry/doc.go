// Package registry is a schema registry inside the broker, with the API of Confluent's registry.
//
// A [State] is the content of the topic _schemas: contexts, subjects, their versions, ids and compatibility levels. It does
// no I/O: it decides what a request changes, and knows neither HTTP nor topics. A [Store] keeps a State up to date from the
// topic, and writes changes to the topic. The topic has Confluent's format, so it can be copied from and to other
// registries. Each broker has its own Store and can serve every request. [Handler] is the HTTP API, which authorizes each
// request as its caller.
//
// If two brokers try to write conflicting changes at the same time, only one of them succeeds: see [Store.change].
package registry
