package zkstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/metadata"
)

// Metadata is the content of ZooKeeper for one cluster, as read by a program that is not part of the cluster.
type Metadata struct {
	Image      *metadata.Image // the cluster's metadata, except for the brokers
	Brokers    []RegisteredBroker
	Controller int32 // -1 if there is none
	// ControllerEpoch is the epoch of the most recent controller.
	ControllerEpoch int32
	// Unfinished describes pending work that only running brokers can complete: topic deletions, partitions that were never
	// online, and the like.
	Unfinished []string
	// Move was read before all else.
	Move *Move

	storedBrokerConfigs map[string]map[string]string // by znode, with encrypted passwords
}

// RegisteredBroker is a broker that has a session with ZooKeeper.
type RegisteredBroker struct {
	*metadata.Broker
	IsOurs bool // the broker runs Barnabas
	// Voters is the broker's [Options].MoveVoters.
	Voters []int32
}

// ReadMetadata reads all of a cluster's metadata from ZooKeeper, without changing anything. It decrypts the passwords of
// all brokers with opts.Passwords.
func ReadMetadata(ctx context.Context, opts Options) (*Metadata, error) {
	return withSession(ctx, opts, func(s *session) (*Metadata, error) { return readMetadata(s, opts) })
}

func readMetadata(session *session, opts Options) (*Metadata, error) {
	move, err := session.readMove()
	if err != nil {
		return nil, err
	}
	out := &Metadata{Controller: metadata.NoLeader, Move: move, storedBrokerConfigs: map[string]map[string]string{}}
	var mu sync.Mutex
	notRead := map[string]error{} // errors for passwords that cannot be decrypted, by znode and key
	r := &reader{session: session, image: metadata.EmptyImage(), isDeleted: func(string) bool { return false },
		readable: func(path string, config map[string]string) map[string]string {
			if !strings.HasPrefix(path, "brokers/") {
				return config
			}
			mu.Lock()
			out.storedBrokerConfigs[path] = config
			mu.Unlock()
			return opts.Passwords.decodeAll(config, func(key string, err error) {
				mu.Lock()
				defer mu.Unlock()
				notRead[path+" "+key] = err
			})
		}}
	clusterID, _, err := session.get(clusterIDPath)
	if err != nil {
		return nil, err
	}
	if clusterID == nil {
		return nil, fmt.Errorf("there is no Kafka cluster in ZooKeeper at %s", opts.Connect)
	}
	var node clusterIDNode
	if err := decode(clusterIDPath, clusterID, &node); err != nil {
		return nil, err
	}
	records, err := r.readAll()
	if err != nil {
		return nil, err
	}
	securityRecords, err := readAllSecurityStrictly(session)
	if err != nil {
		return nil, err
	}
	records = append(records, securityRecords...)
	draft := metadata.NewDraft(r.image)
	for _, record := range append([]metadata.Record{&metadata.ClusterIDRecord{ClusterID: node.ID}}, records...) {
		if topic, ok := record.(*metadata.TopicRecord); ok && metadata.IsIDOfName(topic.ID) {
			out.Unfinished = append(out.Unfinished, fmt.Sprintf("topic %s has no id yet", topic.Name))
		}
		if err := draft.Apply(record); err != nil {
			return nil, err
		}
	}
	out.Image, _ = draft.Finish(1)
	for t := range out.Image.Topics() {
		for i, p := range t.Partitions {
			if p.PartitionEpoch < 0 {
				out.Unfinished = append(out.Unfinished, fmt.Sprintf("partition %s-%d has never been online", t.Name, i))
			}
		}
	}
	for what, err := range notRead {
		out.Unfinished = append(out.Unfinished, fmt.Sprintf("a password cannot be read (%s): %v", what, err))
	}
	if err := out.readState(r); err != nil {
		return nil, err
	}
	slices.Sort(out.Unfinished)
	return out, nil
}

// readState reads which brokers are registered, which one is the controller, and which operations are not finished.
func (m *Metadata) readState(r *reader) error {
	deletions, err := r.session.children(deleteTopicsPath)
	for _, topic := range deletions {
		m.Unfinished = append(m.Unfinished, fmt.Sprintf("topic %s is being deleted", topic))
	}
	for _, path := range []string{reassignPath, migrationPath} {
		data, _, failed := r.session.get(path)
		err = errors.Join(err, failed)
		if data != nil {
			m.Unfinished = append(m.Unfinished, fmt.Sprintf("there is a znode %s", path))
		}
	}
	epoch, _, failed := r.session.get(controllerEpochPath)
	err = errors.Join(err, failed)
	number, _ := strconv.ParseInt(string(epoch), 10, 32)
	m.ControllerEpoch = int32(number)
	data, stat, failed := r.session.get(controllerPath)
	if err = errors.Join(err, failed); err != nil {
		return err
	}
	if stat != nil {
		var node controllerNode
		if err := decode(controllerPath, data, &node); err != nil {
			return err
		}
		m.Controller = node.BrokerID
	}
	all, err := r.readBrokers()
	if err != nil {
		return err
	}
	for _, b := range all {
		m.Brokers = append(m.Brokers, RegisteredBroker{Broker: b.Broker, IsOurs: b.isOurs, Voters: b.voters})
	}
	slices.SortFunc(m.Brokers, func(a, b RegisteredBroker) int { return int(a.ID) - int(b.ID) })
	return nil
}

// OfflineRecords returns the metadata of a cluster whose brokers have all stopped, as initial records for another store. No
// partition has a leader, and the epochs are raised so that the next leader has a higher epoch than any before.
func (m *Metadata) OfflineRecords() []metadata.Record {
	var records []metadata.Record
	for record := range m.Image.Records() {
		if partitions, ok := record.(*metadata.PartitionsRecord); ok {
			offline := *partitions
			offline.Partitions = make([]*metadata.Partition, len(partitions.Partitions))
			for i, p := range partitions.Partitions {
				changed := *p
				changed.Leader, changed.LeaderEpoch, changed.PartitionEpoch = metadata.NoLeader, p.LeaderEpoch+1, p.PartitionEpoch+1
				offline.Partitions[i] = &changed
			}
			record = &offline
		}
		if _, ok := record.(*metadata.ClusterIDRecord); !ok {
			records = append(records, record)
		}
	}
	return records
}
