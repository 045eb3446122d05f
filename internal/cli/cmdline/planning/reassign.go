package planning

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/node/balance"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kerr"
)

// Reassignment is a plan, in the format that kafka-reassign-partitions.sh also accepts.
type Reassignment struct {
	Version    int        `json:"version"`
	Partitions []ops.Move `json:"partitions"`
}

// CheckReassignmentFields returns an error if an entry in the JSON of a [Reassignment] does not say which partition it moves.
func CheckReassignmentFields(content []byte) error {
	var plan struct{ Partitions json.RawMessage }
	if err := json.Unmarshal(content, &plan); err != nil || plan.Partitions == nil {
		return err
	}
	return requireFields(plan.Partitions, "topic", "partition")
}

// requireFields returns an error if an object in a JSON list lacks a field. Package json would take a missing number for 0.
func requireFields(list []byte, names ...string) error {
	var entries []map[string]json.RawMessage
	if err := json.Unmarshal(list, &entries); err != nil {
		return err
	}
	for i, entry := range entries {
		for _, name := range names {
			if value := entry[name]; value == nil || string(value) == "null" {
				return fmt.Errorf("entry %d lacks the field %s", i+1, name)
			}
		}
	}
	return nil
}

// PlanPlacement plans the moves that give each chosen partition the requested number of replicas; 0 keeps the current number. If the
// list of brokers is not empty, the replicas may be placed on those brokers only.
func PlanPlacement(s *ops.State, chosen []*ops.Partition, replicas int, only []int32) ([]ops.Move, error) {
	excluded := s.Drained
	if len(only) > 0 {
		excluded = nil
		for _, b := range s.Brokers {
			if !slices.Contains(only, b.ID) {
				excluded = append(excluded, b.ID)
			}
		}
	}
	for _, id := range only {
		if !s.IsLive(id) {
			return nil, CannotGetReplicas(s, id)
		}
	}
	p := balance.NewPlan(s.Brokers, s.Partitions, slices.Concat(excluded, s.Cordoned)...)
	for _, c := range chosen {
		i, _ := s.Index(c.Name())
		t := p.Partition(i)
		wanted := replicas
		if wanted == 0 {
			wanted = len(t.Replicas)
		}
		if !p.Place(t, wanted) {
			why, do := "each needs its own broker, and only "+ops.FormatCount(p.UsableBrokers(), "broker")+" can be used", ""
			if len(only) == 0 && len(excluded) > 0 {
				why += ", not counting the drained brokers " + ops.FormatIDs(excluded)
				do = "To use a drained broker, list it in --brokers with the others. To use all drained brokers again, run: " + metadata.UndrainCommand
			}
			return nil, &session.Failure{What: fmt.Sprintf("%s-%d cannot have %s", t.Topic, t.Partition, ops.FormatCount(wanted, "replica")), Why: why, Advice: do}
		}
	}
	return p.Moves(), nil
}

// CannotGetReplicas returns the reason why a broker gets no replicas.
func CannotGetReplicas(s *ops.State, id int32) error {
	if s.Broker(id) == nil {
		return UnknownBroker(s, id)
	}
	why := "it is down or fenced"
	if slices.Contains(s.Cordoned, id) {
		why = "all its log directories are in cordoned.log.dirs"
	}
	return &session.Failure{What: fmt.Sprintf("broker %d cannot get replicas", id), Why: why}
}

// CancellationMoves returns the moves that cancel ongoing reassignments: the partitions get back the replicas that they had.
func CancellationMoves(chosen []*ops.Partition) []ops.Move {
	moves := []ops.Move{}
	for _, p := range chosen {
		if p.Moving {
			moves = append(moves, ops.Move{Topic: p.Topic, Partition: p.Partition, To: p.Origin, From: p.Replicas})
		}
	}
	return moves
}

// MovedPartitions returns those partitions of the moves that exist.
func MovedPartitions(s *ops.State, moves []ops.Move) (chosen []*ops.Partition) {
	for i := range moves {
		if p, known := s.Find(moves[i].Topic, moves[i].Partition); known {
			chosen = append(chosen, p)
		}
	}
	return chosen
}

// PartitionsNamed returns the partitions named by arguments of the form TOPIC or TOPIC:0,3. Without arguments it returns all
// partitions.
func PartitionsNamed(s *ops.State, specs []string) ([]*ops.Partition, error) {
	there := map[string][]*ops.Partition{}
	var all []*ops.Partition
	for i := range s.Partitions {
		p := &s.Partitions[i]
		there[p.Topic] = append(there[p.Topic], p)
		all = append(all, p)
	}
	if len(specs) == 0 {
		return all, nil
	}
	var chosen []*ops.Partition
	for _, spec := range specs {
		topic, partitions, err := cmdline.TopicPartitions(spec)
		if err != nil {
			return nil, err
		}
		known := there[topic]
		if known == nil {
			return nil, session.WrapFailure(kerr.UnknownTopicOrPartition, "cannot find topic %s", topic)
		}
		var numbers []int32
		for _, p := range known {
			numbers = append(numbers, p.Partition)
			if partitions == nil || slices.Contains(partitions, p.Partition) {
				chosen = append(chosen, p)
			}
		}
		if err := ops.CheckPartitions(topic, numbers, partitions); err != nil {
			return nil, err
		}
	}
	return chosen, nil
}

// UnknownBroker returns the failure for an id that no broker of the cluster has.
func UnknownBroker(s *ops.State, id int32) error {
	var known []int32
	for _, b := range s.Brokers {
		known = append(known, b.ID)
	}
	return &session.Failure{What: fmt.Sprintf("there is no broker %d", id), Why: "the cluster has " + ops.FormatIDs(known)}
}
