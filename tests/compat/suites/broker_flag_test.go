package suites

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func TestListOfBrokersGetsAControllerOfItsFirstApacheKafka(t *testing.T) {
	for flag, want := range map[string]peers.Kind{
		"barnabas": "", "apache-4.4.0": "",
		"barnabas,apache-3.9.2,apache-4.4.0":     peers.Apache39,
		"apache-4.4.0,apache-4.4.0,apache-4.4.0": peers.Apache44,
	} {
		if _, controller, err := parseBrokers(flag); controller != want || err != nil {
			t.Errorf("%s: controller %q, error %v, want %q", flag, controller, err, want)
		}
	}
	for _, flag := range []string{"barnabas,barnabas,barnabas", "barnabas,apache-4.4.0", "barnabas,barnabas,apache-3.9.2-zk"} {
		if _, _, err := parseBrokers(flag); err == nil {
			t.Errorf("%s is accepted", flag)
		}
	}
}

// parseBrokers reads the flag -broker. A list has one kind for each broker, and those brokers have a controller of the first Apache Kafka in it.
// For a single kind the controller is "".
func parseBrokers(flag string) (kinds []peers.Kind, controller peers.Kind, err error) {
	for kind := range strings.SplitSeq(flag, ",") {
		kinds = append(kinds, peers.Kind(kind))
	}
	if len(kinds) == 1 {
		return kinds, "", nil
	}
	first := slices.IndexFunc(kinds, peers.Kind.IsApache)
	if first < 0 || len(kinds) < 3 || strings.Contains(flag, "-zk") {
		return nil, "", errors.New("a list of brokers needs three or more, one of them of Apache Kafka, and none on ZooKeeper")
	}
	return kinds, kinds[first], nil
}
