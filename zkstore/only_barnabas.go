package zkstore

import (
	"fmt"

	"github.com/barnabas-broker/barnabas/metadata"
)

// CheckOnlyBarnabas returns an error that names a broker, unless every registered broker and every holder of a replica in the
// image runs Barnabas. Only a registration shows what a broker runs, so each holder of a replica must be registered.
func CheckOnlyBarnabas(image *metadata.Image, registered []RegisteredBroker) error {
	isOurs := map[int32]bool{}
	for _, b := range registered {
		if !b.IsOurs {
			return fmt.Errorf("broker %d runs Apache Kafka: replace it with Barnabas", b.ID)
		}
		isOurs[b.ID] = true
	}
	for t := range image.Topics() {
		for i, p := range t.Partitions {
			for _, id := range p.Replicas {
				if !isOurs[id] {
					return fmt.Errorf("broker %d has a replica of %s-%d and is offline: start it with Barnabas, or reassign its replicas", id, t.Name, i)
				}
			}
		}
	}
	return nil
}
