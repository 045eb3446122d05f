// Package recordio produces the lines of a stream as records and prints consumed records, for `barnabas produce`, `barnabas
// consume` and Kafka's console producer and consumer.
package recordio
