#!/usr/bin/env bash
# twmb/franz-go 1.22.2 (Go).
# Surprise: With RecordDeliveryTimeout, a record with an old timestamp times out before it is sent.
#
# The option is documented as the time for which a record may wait in a batch, like delivery.timeout.ms of the Java
# client. The client counts it from the record's Timestamp, not from the call of Produce. So a program that replays or
# copies records with their own times cannot write one that is older than the timeout, although the broker is up. A
# context with a deadline limits the wait without that.
#
# Guessed before: both records are written.
#
# Seen: the record that is an hour old fails with ErrRecordTimeout.
#
# Needs Go and the internet. The cluster is franz-go's kfake.
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat > main.go <<'GO'
package main

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	cluster := must(kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders")))
	defer cluster.Close()
	client := must(kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.RecordDeliveryTimeout(2*time.Minute)))
	defer client.Close()
	for _, age := range []time.Duration{0, time.Hour} {
		record := &kgo.Record{Topic: "orders", Value: []byte("order"), Timestamp: time.Now().Add(-age)}
		fmt.Printf("%v old: %v\n", age, client.ProduceSync(context.Background(), record).FirstErr())
	}
}
GO
go mod init example.com/finding 2> /dev/null
go get github.com/twmb/franz-go@v1.22.2 github.com/twmb/franz-go/pkg/kfake@v0.0.0-20260918054303-01f206a7e32c 2> get.log || { cat get.log; exit 2; }
seen=$(go run .)
echo "$seen"
[[ "$seen" == $'0s old: <nil>\n1h0m0s old: records have timed out'* ]] || { echo "this has changed"; exit 1; }
