// Command start starts a broker twice, and prints the nanoseconds from each start to the first acknowledged record. It uses the
// module testbroker, unless the variable ALONE names the program.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/barnabas-broker/barnabas/testbroker"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	start := withModule
	if os.Getenv("ALONE") != "" {
		start = alone
	}
	for range 2 {
		began := time.Now()
		address, stop := start()
		client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.AllowAutoTopicCreation(), kgo.DisableClientMetrics(), kgo.ProducerLinger(0))
		check(err)
		check(client.ProduceSync(context.Background(), &kgo.Record{Topic: "orders"}).FirstErr())
		fmt.Print(time.Since(began).Nanoseconds(), " ")
		client.Close()
		check(stop())
	}
}

func withModule() (address string, stop func() error) {
	b, err := testbroker.Open("barnabas.log.level=INFO") // the level of Start
	check(err)
	return b.Address(), b.Close
}

func alone() (address string, stop func() error) {
	cmd := exec.Command(os.Getenv("ALONE"), "test-broker")
	stdin, err := cmd.StdinPipe()
	check(err)
	stdout, err := cmd.StdoutPipe()
	check(err)
	check(cmd.Start())
	var ready struct{ Bootstrap string }
	check(json.NewDecoder(stdout).Decode(&ready))
	return ready.Bootstrap, func() error {
		stdin.Close()
		return cmd.Wait()
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
