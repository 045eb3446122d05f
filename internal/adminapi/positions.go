package adminapi

import "math"

// maxLogEndsBytes bounds a request with [LogEnds]. That is about 200,000 partitions.
const maxLogEndsBytes = 4 << 20

// LogEnds says where logs end after an operator's step, by the id of a live or deleted topic and by partition.
type LogEnds map[string]map[int32]int64

// Set adds the end of a partition.
func (e LogEnds) Set(topicID string, partition int32, end int64) {
	if e[topicID] == nil {
		e[topicID] = map[int32]int64{}
	}
	e[topicID][partition] = end
}

// GroupsQuestion asks which groups a step would lower.
type GroupsQuestion struct {
	Ends LogEnds `json:"ends"`
	// WereServed says that this cluster has served records beyond the ends. A member may then be beyond them although its commit is not.
	WereServed bool `json:"wereServed,omitempty"`
	// Dropped has the ids of the topics in Ends that the step deletes in order to copy them anew. All their groups lose their offsets.
	Dropped []string `json:"dropped,omitempty"`
}

// Drop adds a topic that the step deletes.
func (q *GroupsQuestion) Drop(topicID string) {
	q.Ends.Set(topicID, 0, math.MaxInt64) // a broker that does not know Dropped still names the running members
	q.Dropped = append(q.Dropped, topicID)
}

// GroupNote is a line of a plan: a group is lowered, or its members must stop. Clients choose parts of the text.
type GroupNote struct {
	Group string `json:"group"`
	Topic string `json:"topic"`
	Text  string `json:"text"`
}

func (n GroupNote) key() string { return n.Text }

// KeptEnds has the ends with which partitions of a deleted topic are about to come back.
type KeptEnds struct {
	Ends      LogEnds `json:"ends"`
	DeletedMs int64   `json:"deletedMs"` // a late request must not touch a topic that has come back
}

// Coverage has the partitions of the two internal topics whose groups a broker has lowered.
type Coverage struct {
	Offsets     []int32 `json:"offsets"`
	ShareStates []int32 `json:"shareStates"`
	Problem     string  `json:"problem,omitempty"` // why it has covered none
}

// ShortenedEnds returns the ends of the partitions that may lack records.
func (p UndeletePlan) ShortenedEnds(topicID string) LogEnds {
	ends := LogEnds{}
	for _, partition := range p.Partitions {
		if !partition.IsComplete {
			ends.Set(topicID, partition.Partition, partition.To)
		}
	}
	return ends
}
