package rest

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

var clustersV3 = lister{"KafkaCluster", func(q query, emit func(string, fields)) error {
	m, err := q.admin.BrokerMetadata(q.ctx)
	if err != nil {
		return err
	}
	f := fields{
		"acls":                    link("/acls"),
		"brokers":                 link("/brokers"),
		"broker_configs":          link("/broker-configs"),
		"consumer_groups":         link("/consumer-groups"),
		"topics":                  link("/topics"),
		"partition_reassignments": link("/topics/-/partitions/-/reassignment"),
	}
	if m.Controller >= 0 {
		f["controller"] = link(pathOf("brokers", m.Controller))
	}
	emit("", f)
	return nil
}}

// brokers returns the broker that the path names, or all.
func (q query) brokers() (kadm.BrokerDetails, error) {
	m, err := q.admin.BrokerMetadata(q.ctx)
	wanted := q.PathValue("broker")
	if err != nil || wanted == "" {
		return m.Brokers, err
	}
	for _, b := range m.Brokers {
		if fmt.Sprint(b.NodeID) == wanted {
			return kadm.BrokerDetails{b}, nil
		}
	}
	return nil, errorf(http.StatusNotFound, "Broker %.100s cannot be found.", wanted)
}

var brokersV3 = lister{"KafkaBroker", func(q query, emit func(string, fields)) error {
	brokers, err := q.brokers()
	for _, b := range brokers {
		path := pathOf("brokers", b.NodeID)
		emit(path, fields{"broker_id": b.NodeID, "host": b.Host, "port": b.Port, "rack": b.Rack,
			"configs": link(path + "/configs"), "partition_replicas": link(path + "/partition-replicas")})
	}
	return err
}}

// topics returns the topic that the path names, or all, sorted.
func (q query) topics() ([]kadm.TopicDetail, error) {
	var names []string
	if name := q.PathValue("topic"); name != "" {
		names = append(names, name)
	}
	m, err := q.admin.TopicMetadata(q.ctx, names...)
	if err != nil {
		return nil, err
	}
	return m.Topics.Sorted(), nil
}

// partitions returns the partitions that the path names, sorted.
func (q query) partitions() (list []kadm.PartitionDetail, err error) {
	topics, err := q.topics()
	wanted := q.PathValue("partition")
	for _, t := range topics {
		for _, p := range t.Partitions.Sorted() {
			if wanted == "" || wanted == fmt.Sprint(p.Partition) {
				list = append(list, p)
			}
		}
	}
	if err == nil && wanted != "" && len(list) == 0 {
		err = errorf(codePartitionNotFound, "Partition not found.")
	}
	return list, err
}

func partitionPath(topic string, partition int32) string {
	return pathOf("topics", topic, "partitions", partition)
}

func topicFields(name string, isInternal bool, partitions, replicas int) (path string, f fields) {
	path = pathOf("topics", name)
	return path, fields{
		"topic_name":              name,
		"is_internal":             isInternal,
		"partitions_count":        partitions,
		"replication_factor":      replicas,
		"partitions":              link(path + "/partitions"),
		"configs":                 link(path + "/configs"),
		"partition_reassignments": link(path + "/partitions/-/reassignment"),
	}
}

var topicsV3 = lister{"KafkaTopic", func(q query, emit func(string, fields)) error {
	forList, listErr := q.boolParameter("includeAuthorizedOperations")
	forOne, oneErr := q.boolParameter("include_authorized_operations")
	if err := cmp.Or(listErr, oneErr); err != nil {
		return err
	}
	topics, err := q.topics()
	for _, t := range topics {
		path, f := topicFields(t.Topic, t.IsInternal, len(t.Partitions), t.Partitions.NumReplicas())
		if forList || forOne {
			operations := []string{}
			for _, op := range t.AuthorizedOperations {
				operations = append(operations, op.String())
			}
			f["authorized_operations"] = operations
		}
		emit(path, f)
	}
	return err
}}

var partitionsV3 = lister{"KafkaPartition", func(q query, emit func(string, fields)) error {
	partitions, err := q.partitions()
	for _, p := range partitions {
		path := partitionPath(p.Topic, p.Partition)
		f := fields{"topic_name": p.Topic, "partition_id": p.Partition, "leader_id": p.Leader,
			"replicas": link(path + "/replicas"), "reassignment": link(path + "/reassignment")}
		if p.Leader >= 0 {
			f["leader"] = link(path + pathOf("replicas", p.Leader))
		}
		emit(path, f)
	}
	return err
}}

var offsetsV3 = lister{"KafkaPartitionWithOffsets", func(q query, emit func(string, fields)) error {
	if kind := q.query.Get("offset_type"); !slices.Contains([]string{"", "earliest", "latest", "earliest_and_latest"}, kind) {
		return errorf(http.StatusBadRequest, "The parameter offset_type must be earliest, latest or earliest_and_latest")
	}
	start, end, err := q.logOffsets() // the response has both, as Confluent's description requires
	if err != nil {
		return err
	}
	topic := q.PathValue("topic")
	partition, err := parsePartition(q.PathValue("partition"))
	emit(partitionPath(topic, partition)+"/offset", fields{"topic_name": topic, "partition_id": partition, "earliest_offset": start, "latest_offset": end})
	return err
}}

var replicasV3 = lister{"KafkaReplica", func(q query, emit func(string, fields)) error {
	wanted := q.PathValue("broker")
	if q.PathValue("topic") == "" { // the replicas of a broker, which must exist
		if _, err := q.brokers(); err != nil {
			return err
		}
	}
	partitions, err := q.partitions()
	for _, p := range partitions {
		for _, id := range p.Replicas {
			if wanted == "" || wanted == fmt.Sprint(id) {
				emit(partitionPath(p.Topic, p.Partition)+pathOf("replicas", id), fields{"topic_name": p.Topic, "partition_id": p.Partition,
					"broker_id": id, "is_leader": id == p.Leader, "is_in_sync": slices.Contains(p.ISR, id), "broker": link(pathOf("brokers", id))})
			}
		}
	}
	return err
}}

var reassignmentsV3 = lister{"KafkaReassignment", func(q query, emit func(string, fields)) error {
	partitions, err := q.partitions()
	if err != nil {
		return err
	}
	var asked kadm.TopicsSet
	for _, p := range partitions {
		asked.Add(p.Topic, p.Partition)
	}
	moves, err := q.admin.ListPartitionReassignments(q.ctx, asked)
	for _, m := range moves.Sorted() {
		path := partitionPath(m.Topic, m.Partition)
		emit(path+"/reassignment", fields{"topic_name": m.Topic, "partition_id": m.Partition, "replicas": link(path + "/replicas"),
			"adding_replicas": append([]int32{}, m.AddingReplicas...), "removing_replicas": append([]int32{}, m.RemovingReplicas...)})
	}
	return err
}}

type topicRequestV3 struct {
	Name        string             `json:"topic_name" required:"true"`
	Partitions  *int32             `json:"partitions_count"`
	Replication *int16             `json:"replication_factor"`
	Assignment  replicaAssignments `json:"replicas_assignments"`
	Configs     []struct {
		Name  string `json:"name" required:"true"`
		Value string `json:"value" required:"true"`
	} `json:"configs"`
	ValidateOnly bool `json:"validate_only"`
}

// replicaAssignments has the brokers of each partition. In JSON it is an object whose names are the numbers of the partitions.
type replicaAssignments [][]int32

// readFrom implements [selfReader].
func (a *replicaAssignments) readFrom(r *requestReader) error {
	byName := map[string][]int32{}
	err := r.readObject(func(name string) error {
		if _, ok := byName[name]; ok {
			return r.reject("appears twice")
		}
		byName[name] = nil
		return r.readElements(func() error {
			id, err := r.readInteger(32)
			byName[name] = append(byName[name], int32(id))
			return err
		})
	})
	for partition := 0; err == nil && partition < len(byName); partition++ {
		brokers, ok := byName[strconv.Itoa(partition)]
		if !ok {
			return r.reject("lacks partition %d", partition)
		}
		*a = append(*a, brokers)
	}
	return err
}

func (q query) createTopicV3(req topicRequestV3) (any, error) {
	const brokerDefault = -1
	partitions, replicas := *cmp.Or(req.Partitions, new(int32(brokerDefault))), *cmp.Or(req.Replication, new(int16(brokerDefault)))
	if len(req.Assignment) > 0 && int(partitions) == len(req.Assignment) {
		partitions = brokerDefault // the broker rejects a count beside an assignment
	}
	var configs [][2]string
	named := map[string]bool{}
	for _, s := range req.Configs {
		if named[s.Name] {
			return nil, errorf(http.StatusBadRequest, "The setting %.200s appears twice", s.Name)
		}
		named[s.Name] = true
		configs = append(configs, [2]string{s.Name, s.Value})
	}
	made := &ops.NewTopic{Name: req.Name, Partitions: partitions, Replicas: replicas, Assignment: req.Assignment, Configs: configs}
	if err := ops.CreateTopics(q.ctx, q.admin.AsClient(), []*ops.NewTopic{made}, req.ValidateOnly)[0]; err != nil {
		return nil, err
	}
	links := q.newLinker()
	path, f := topicFields(req.Name, false, int(made.Partitions), int(made.Replicas))
	if req.ValidateOnly {
		return links.resource(topicsV3.kind, path, f), nil
	}
	return createdResponse{links.url(path), links.resource(topicsV3.kind, path, f)}, nil
}

type partitionCountV3 struct {
	Count int32 `json:"partitions_count" required:"true"`
}

func (q query) addPartitionsV3(req partitionCountV3) (any, error) {
	t, err := q.describeTopic()
	if err != nil {
		return nil, err
	}
	errs := ops.AddPartitions(q.ctx, q.admin.AsClient(), []ops.Growth{{Topic: t.Topic, Count: req.Count}}, false)
	path, f := topicFields(t.Topic, t.IsInternal, int(req.Count), t.Partitions.NumReplicas())
	return q.newLinker().resource(topicsV3.kind, path, f), errs[0]
}

func (q query) deleteTopicV3(noBody) (any, error) {
	return noContent{}, ops.DeleteTopics(q.ctx, q.admin.AsClient(), []ops.TopicRef{{Name: q.PathValue("topic")}})[0]
}
