// Package kafkadisk shows that our data directories are Apache Kafka's, and that Apache Kafka's are ours: both brokers write the same
// files, and each opens those of the other.
package kafkadisk
