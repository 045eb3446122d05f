// Package aclflags has the flags that `barnabas acl` and kafka-acls.sh share, and turns them into ACLs and filters. Its error messages are
// the same as those from Kafka's tool. It sends no requests.
package aclflags
