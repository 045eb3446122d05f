package metadata

// ReplicaDefaults is what the configuration file of a node chooses for new topics.
//
// A broker registers it, because a dedicated controller does not read the brokers' files. Otherwise that controller would give a new
// topic its own min.insync.replicas, and thereby override the value that the operator has written for the brokers.
type ReplicaDefaults struct {
	Factor    int16 // default.replication.factor; 0 if the file has none
	HasMinISR bool  // the file has min.insync.replicas
}

// These features are never finalized; see staticMinISRFeature.
const (
	chosenFactorFeature = "barnabas.chosen.default.replication.factor"
	chosenMinISRFeature = "barnabas.chosen.min.insync.replicas"
)

// Ranges returns the entries for the features of a registration.
func (d ReplicaDefaults) Ranges() (ranges []FeatureRange) {
	if d.Factor > 0 {
		ranges = append(ranges, FeatureRange{Name: chosenFactorFeature, Max: d.Factor})
	}
	if d.HasMinISR {
		ranges = append(ranges, FeatureRange{Name: chosenMinISRFeature, Max: 1})
	}
	return ranges
}

// ReplicaDefaults returns what the broker has registered.
func (b *Broker) ReplicaDefaults() (d ReplicaDefaults) {
	for _, f := range b.Features {
		switch f.Name {
		case chosenFactorFeature:
			d.Factor = f.Max
		case chosenMinISRFeature:
			d.HasMinISR = true
		case staticMinISRFeature: // earlier versions register only the value, and any other than 1 comes from the file
			d.HasMinISR = d.HasMinISR || f.Max > 1
		}
	}
	return d
}
