package config

import (
	"slices"
	"strings"
)

// imageChoice says for which image the variables of a container were written. The images of Apache, Confluent and wurstmeister
// read the variables without CFG. Bitnami's reads those with CFG, and bitnamiAliases.
type imageChoice struct {
	isBitnami bool
	// isUnclear is true if the signs are missing or contradict each other. All variables apply then, and isBitnami follows the majority.
	isUnclear bool
	reason    string
}

// bitnamiAliases are the keys whose variables Bitnami's image also reads without CFG, in at least one of its versions.
var bitnamiAliases = []string{"advertised.listeners", "auto.create.topics.enable", "broker.id", "controller.quorum.voters",
	"default.replication.factor", "delete.topic.enable", "inter.broker.listener.name", "listener.security.protocol.map", "listeners",
	"log.dirs", "log.flush.interval.messages", "log.flush.interval.ms", "log.message.format.version", "log.retention.bytes",
	"log.retention.hours", "log.segment.bytes", "message.max.bytes", "node.id", "num.io.threads", "num.network.threads", "num.partitions",
	"num.recovery.threads.per.data.dir", "offsets.topic.replication.factor", "port", "process.roles", "socket.receive.buffer.bytes",
	"socket.request.max.bytes", "socket.send.buffer.bytes", "ssl.endpoint.identification.algorithm", "transaction.state.log.min.isr",
	"transaction.state.log.replication.factor", "zookeeper.connect", "zookeeper.connection.timeout.ms"}

// essentialKeys are keys without which a broker that needs them does not start, or cannot be reached. So the image has read them.
var essentialKeys = []string{"zookeeper.connect", "process.roles", "controller.quorum.voters", "controller.listener.names", "advertised.listeners"}

// imageSigns is what a container shows about its image.
type imageSigns struct {
	variables       []keyVariable
	hasBitnamiFile  bool // a server.properties that only Bitnami's image reads
	hasApacheFile   bool // one that only Apache's image reads
	allowsPlaintext bool // ALLOW_PLAINTEXT_LISTENER is set
	hasBitnamiMount bool
	hasOtherVolume  bool // at the data directory of Apache's, Confluent's or wurstmeister's image
}

// choose goes from the strongest sign to the weakest. Many files have leftovers from another image.
func (s imageSigns) choose() imageChoice {
	var withCFG, withoutCFG, onlyOthers int
	var needsBitnami, needsOthers string // an essential variable that the other side ignores
	for _, v := range s.variables {
		isEssential := slices.Contains(essentialKeys, v.key) && v.value != "" && !v.hasTwin(s.variables)
		switch {
		case v.isOwn():
		case v.isBitnami():
			withCFG++
			if isEssential {
				needsBitnami = v.name
			}
		case v.isReadByAll() || LookupBroker(v.key) == nil:
			withoutCFG++
		default:
			withoutCFG++
			onlyOthers++
			if isEssential {
				needsOthers = v.name
			}
		}
	}
	isMostlyCFG := withCFG > 0 && withCFG >= withoutCFG
	hasZooKeeper := slices.ContainsFunc(s.variables, func(v keyVariable) bool { return v.key == "zookeeper.connect" })
	mayBeBitnami := withCFG > 0 || s.allowsPlaintext || (s.hasBitnamiMount && hasZooKeeper)
	switch {
	case s.hasBitnamiFile:
		return imageChoice{isBitnami: true, reason: "its server.properties is mounted, which then has all settings"}
	case s.hasApacheFile:
		return imageChoice{reason: "Apache's server.properties is mounted"}
	case !mayBeBitnami:
		return imageChoice{reason: "no variable begins with KAFKA_CFG_"}
	case needsBitnami != "" && needsOthers != "":
		return imageChoice{isBitnami: isMostlyCFG, isUnclear: true, reason: "no image reads both " + needsBitnami + " and " + needsOthers}
	case needsBitnami != "" || needsOthers != "":
		return imageChoice{isBitnami: needsBitnami != "", reason: needsBitnami + needsOthers + " is set"}
	case isMostlyCFG && !s.hasOtherVolume:
		return imageChoice{isBitnami: true, reason: "most variables begin with KAFKA_CFG_"}
	case !isMostlyCFG && s.hasBitnamiMount != s.hasOtherVolume:
		return imageChoice{isBitnami: s.hasBitnamiMount, reason: "a volume is mounted at its path"}
	case s.allowsPlaintext && withCFG > onlyOthers:
		return imageChoice{isBitnami: true, reason: "ALLOW_PLAINTEXT_LISTENER is set"}
	case !s.allowsPlaintext && onlyOthers > withCFG:
		return imageChoice{reason: "few variables begin with KAFKA_CFG_"}
	}
	return imageChoice{isBitnami: isMostlyCFG, isUnclear: true, reason: "the variables fit Bitnami's image and the others"}
}

// String returns a sentence for the log.
func (c imageChoice) String() string {
	switch {
	case c.isUnclear:
		return "the image that this container was set up for is unclear, because " + c.reason
	case c.isBitnami:
		return "the rules of Bitnami's image apply, because " + c.reason
	}
	return "the rules of Apache's, Confluent's or wurstmeister's image apply, because " + c.reason
}

func (v keyVariable) isBitnami() bool { return strings.HasPrefix(v.name, "KAFKA_CFG_") }

// isOwn reports whether v sets a key that only Barnabas has.
func (v keyVariable) isOwn() bool {
	k := LookupBroker(v.key)
	return strings.HasPrefix(v.key, "barnabas.") || (k != nil && k.Release == ReleaseOwned)
}

func (v keyVariable) isReadByAll() bool {
	return !v.isBitnami() && slices.Contains(bitnamiAliases, v.key)
}

// hasTwin reports whether a variable with the other prefix sets the same key.
func (v keyVariable) hasTwin(variables []keyVariable) bool {
	return slices.ContainsFunc(variables, func(o keyVariable) bool { return o.key == v.key && o.isBitnami() != v.isBitnami() })
}

// isSameInAllImages reports whether the value of v's key does not depend on the image.
func (v keyVariable) isSameInAllImages(variables []keyVariable) bool {
	return slices.ContainsFunc(variables, func(o keyVariable) bool {
		return o.key == v.key && (o.isReadByAll() || (o.isBitnami() != v.isBitnami() && o.value == v.value))
	})
}
