// Package imageenv does what the start scripts of the Kafka images of Apache, Confluent, Bitnami and wurstmeister do with
// the variables that are no configuration keys, and with the files that are mounted at fixed paths.
//
// [Open] reads the variables of one container. [Container.Translate] turns them into settings and topics. A variable of
// [Variables] that is set has one of three outcomes: it is used, it gets a warning, or it is rejected. No message has the
// value of a variable that may be a secret.
//
// The package reads files only through the function that it is given, and has no state. Package config turns the other
// KAFKA_* variables into keys, and checks all settings. docs/reference/image.md describes both for users.
package imageenv
