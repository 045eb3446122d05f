// Package aclflags has the flags that `barnabas acl` and kafka-acls.sh share, and turns them into ACLs and filters. Its
// errors are in the words of Kafka's tool. It sends no requests.
package aclflags
