//go:build peers

package cli_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// The readers take an address and topics, and print one record of each. They have only the codecs of a plain installation.
const (
	pythonReader = `
import itertools, sys
sys.modules.update(snappy=None, lz4=None, zstandard=None)
from kafka import KafkaConsumer
address, *topics = sys.argv[1:]
for r in itertools.islice(KafkaConsumer(*topics, bootstrap_servers=address, auto_offset_reset="earliest"), len(topics)):
    print(r.topic, r.value.decode())
`
	nodeReader = `
const [address, ...topics] = process.argv.slice(1);
const consumer = new (require("kafkajs").Kafka)({brokers: [address]}).consumer({groupId: "readers"});
let left = topics.length;
consumer.on(consumer.events.CRASH, event => event.payload.restart || process.exit(1));
consumer.connect().then(() => consumer.subscribe({topics, fromBeginning: true})).then(() => consumer.run({
  eachMessage: async ({topic, message}) => {
    console.log(topic, message.value.toString());
    if (--left === 0) process.exit(0);
  },
}));
`
)

func TestClientsWithoutCodecsReadWhatEachToolWrote(t *testing.T) {
	cache := peers.CacheFor(t)
	python, pythonErr := cache.KafkaPython()
	node, nodeErr := cache.KafkaJS()
	if err := errors.Join(pythonErr, nodeErr); err != nil {
		t.Fatal(err)
	}
	o, topics := copyWithEachTool(t, "none")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	for program, script := range map[string][]string{"python3": {"-B", "-c", pythonReader}, "node": {"-e", nodeReader}} {
		cmd := exec.CommandContext(ctx, program, slices.Concat(script, []string{o.bootstrap}, topics)...)
		cmd.Env = append(os.Environ(), "PYTHONPATH="+python, "NODE_PATH="+filepath.Join(node, "node_modules"))
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", program, err, out)
		}
		for _, topic := range topics {
			o.expect(topic+" "+copiedValue+"\n", string(out))
		}
	}
}
