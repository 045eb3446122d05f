package kubernetes

import (
	"fmt"
	"slices"
	"strings"
)

// store is where the settings of a broker say that its metadata is.
type store int

const (
	ownStore store = iota
	zooKeeperStore
	eitherStore // zookeeper.prepareToLeave: in ZooKeeper until `barnabas migrate leave`, and in the brokers' own store afterwards
)

func (v Variables) store() store {
	switch {
	case v["KAFKA_ZOOKEEPER_CONNECT"] == "":
		return ownStore
	case v["KAFKA_CONTROLLER_QUORUM_VOTERS"] == "":
		return zooKeeperStore
	}
	return eitherStore
}

// zooKeeperPath returns the path of the cluster in its ensemble.
func (v Variables) zooKeeperPath() string {
	_, path, _ := strings.Cut(v["KAFKA_ZOOKEEPER_CONNECT"], "/")
	return "/" + path
}

// checkStore rejects a change after which the brokers would look for their metadata where it is not. A broker with records would
// not start, and one with an empty volume could begin a second cluster.
func (c Change) checkStore(set *statefulSet, run Runner) error {
	present := set.variables()
	from, to := present.store(), c.Variables.store()
	changesPath := to != ownStore && present.zooKeeperPath() != c.Variables.zooKeeperPath()
	switch {
	case from == ownStore && to != ownStore:
		return fmt.Errorf("%w: zookeeper.connect cannot be added: the brokers keep the metadata of this cluster, and it cannot move to ZooKeeper", ErrRejected)
	case from == zooKeeperStore && to == ownStore:
		return fmt.Errorf("%w: zookeeper.connect cannot be removed: the metadata is in ZooKeeper. %s. "+
			"To leave ZooKeeper, set zookeeper.prepareToLeave, and run barnabas migrate leave", ErrRejected, mayBeForgotten)
	case changesPath && set.Status.ReadyReplicas > 0: // otherwise the change may correct the path
		return fmt.Errorf("%w: the path in zookeeper.connect cannot change: the metadata is in %s", ErrRejected, present.zooKeeperPath())
	case from == eitherStore && to != eitherStore:
		return checkMove(to, set.size(), run)
	}
	return nil
}

// checkMove asks a cluster that was prepared to leave ZooKeeper where its metadata is, and rejects the other store.
func checkMove(to store, size int, run Runner) error {
	type broker struct{ State, Metadata string }
	var status struct{ Brokers []broker }
	if err := run.decode(&status, "cluster", "status"); err != nil {
		return fmt.Errorf("only the running cluster can say whether it has left ZooKeeper: %w", err)
	}
	hasLeft := slices.ContainsFunc(status.Brokers, func(b broker) bool { return b.Metadata != "" })
	serving := slices.DeleteFunc(status.Brokers, func(b broker) bool { return b.State != "serving" })
	switch {
	case to == zooKeeperStore && hasLeft:
		return fmt.Errorf("%w: the cluster has left ZooKeeper, and cannot return: keep zookeeper.prepareToLeave, or empty the section zookeeper", ErrRejected)
	case to == ownStore && !hasLeft:
		return fmt.Errorf("%w: zookeeper.connect cannot be removed: the cluster has not left ZooKeeper. %s. "+
			"Otherwise run barnabas migrate leave first", ErrRejected, mayBeForgotten)
	case to == ownStore && len(serving) < size:
		return fmt.Errorf("%w: zookeeper.connect cannot be removed while only %d of %d brokers serve: a broker that has missed the move needs it once more",
			ErrRejected, len(serving), size)
	}
	return nil
}
