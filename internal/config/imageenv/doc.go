// Package imageenv lets the Barnabas container image replace the Kafka images of Apache, Confluent, Bitnami and wurstmeister. The start
// scripts of those images read environment variables that are not configuration keys, and files that are mounted at fixed paths. This
// package gives these variables and files the same meaning.
//
// [Open] reads the variables of one container. [Container.Translate] turns them into settings and topics. If a variable from the list
// [Variables] is set, it is used, causes a warning, or is rejected. No message contains the value of a variable that may be a secret.
//
// The package reads files only through the function that it is given, and has no state. Package config turns the other
// KAFKA_* variables into keys, and checks all settings. docs/reference/image.md describes both for users.
package imageenv
