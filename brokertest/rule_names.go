package brokertest

import (
	"fmt"
	"reflect"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// nameKind is what a field of a request names.
type nameKind int

const (
	namesNothing nameKind = iota
	namesTopic
	namesPartition
	namesGroup
)

// holdsStructs reports whether a field of a kmsg request is a struct or a list of structs.
func holdsStructs(t reflect.Type) bool {
	return t.Kind() == reflect.Struct || (t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Struct)
}

// nameKindOf returns what a field of a kmsg request names. The field does not hold structs.
func nameKindOf(field reflect.StructField) nameKind {
	switch field.Name {
	case "Topic", "TopicID", "TopicNames", "SubscribedTopicNames":
		return namesTopic
	case "Partition", "Partitions":
		return namesPartition
	case "Group", "Groups", "GroupID", "GroupIDs", "CoordinatorKey", "CoordinatorKeys":
		return namesGroup
	}
	return namesNothing
}

// hasField reports whether a type of kmsg has a field of a kind, at any depth.
func hasField(t reflect.Type, kind nameKind) bool {
	if t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	for field := range t.Fields() {
		if (holdsStructs(field.Type) && hasField(field.Type, kind)) || (!holdsStructs(field.Type) && nameKindOf(field) == kind) {
			return true
		}
	}
	return false
}

// checkNames returns an error if a rule for the API with this key has a condition that no such request can match.
func checkNames(r Rule, key int16) error {
	message := kmsg.RequestForKey(key)
	lacks := func(kind nameKind) bool { return message == nil || !hasField(reflect.TypeOf(message).Elem(), kind) }
	condition := ""
	switch {
	case r.Topic != "" && lacks(namesTopic):
		condition = "topic"
	case r.Partition != nil && lacks(namesPartition):
		condition = "partition"
	case r.Group != "" && lacks(namesGroup):
		condition = "group"
	default:
		return nil
	}
	return fmt.Errorf("this rule would never apply: %s has no field for a %s", r.API, condition)
}

// wholeTopic is the partition number that represents a topic as a whole.
const wholeTopic = -1

// requestNames is what a request names.
type requestNames struct {
	partitions []protocol.TopicPartition // also each topic, with the partition wholeTopic
	groups     []string
}

// namesOf returns the topics, partitions and groups that a request names.
func namesOf(r *network.Request, message kmsg.Request) *requestNames {
	names := &requestNames{}
	names.collect(r, reflect.ValueOf(message).Elem(), "")
	if find, ok := message.(*kmsg.FindCoordinatorRequest); ok && find.CoordinatorType != 0 {
		names.groups = nil // its keys are transactional ids or share partitions
	}
	return names
}

// collect adds the names in a struct or in a list of structs. The parameter topic is that of the enclosing struct: in all
// messages the name or id of a topic comes before its partitions.
func (n *requestNames) collect(r *network.Request, v reflect.Value, topic string) {
	if v.Kind() == reflect.Slice {
		for i := range v.Len() {
			n.collect(r, v.Index(i), topic)
		}
		return
	}
	for field, value := range v.Fields() {
		if holdsStructs(field.Type) {
			n.collect(r, value, topic)
			continue
		}
		switch nameKindOf(field) {
		case namesTopic:
			for _, topic = range namesIn(r, value) {
				n.partitions = append(n.partitions, protocol.TopicPartition{Topic: topic, Partition: wholeTopic})
			}
		case namesPartition:
			numbers, _ := value.Interface().([]int32)
			if one, ok := value.Interface().(int32); ok {
				numbers = []int32{one}
			}
			for _, number := range numbers {
				n.partitions = append(n.partitions, protocol.TopicPartition{Topic: topic, Partition: number})
			}
		case namesGroup:
			n.groups = append(n.groups, namesIn(r, value)...)
		}
	}
}

// namesIn returns the names in a field. For a topic id that is the name of the topic, if it exists.
func namesIn(r *network.Request, field reflect.Value) []string {
	switch value := field.Interface().(type) {
	case string:
		if value != "" {
			return []string{value}
		}
	case *string:
		if value != nil && *value != "" {
			return []string{*value}
		}
	case []string:
		return value
	case [16]byte:
		if t := request.ClientOf(r).Context.Image().TopicByID(value); t != nil {
			return []string{t.Name}
		}
	}
	return nil
}
