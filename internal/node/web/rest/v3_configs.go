package rest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// configBatch is how many topics or brokers are described at a time. It bounds the memory for the settings of all topics.
const configBatch = 100

// configScope is one of the three places that have settings: a topic, a broker, and the defaults of all brokers.
type configScope struct {
	kind         string
	resourceType kmsg.ConfigResourceType
	// owners returns the topics or brokers that the path names, as a request for settings names them.
	owners func(q query) ([]string, error)
	// locate returns the path of an owner's settings, and the field that names the owner in each.
	locate func(owner string) (path, field string, value any)
}

var topicConfigs = configScope{kind: "KafkaTopicConfig", resourceType: kmsg.ConfigResourceTypeTopic,
	owners: func(q query) (names []string, err error) {
		if name := q.PathValue("topic"); name != "" {
			return []string{name}, nil
		}
		topics, err := q.topics()
		for _, t := range topics {
			if q.who.MayQuietly(acl.DescribeConfigs, acl.Topic(t.Topic)) {
				names = append(names, t.Topic)
			}
		}
		return names, err
	},
	locate: func(topic string) (string, string, any) {
		return pathOf("topics", topic, "configs"), "topic_name", topic
	},
}

var brokerConfigs = configScope{kind: "KafkaBrokerConfig", resourceType: kmsg.ConfigResourceTypeBroker,
	owners: func(q query) (ids []string, err error) {
		brokers, err := q.brokers()
		for _, b := range brokers {
			ids = append(ids, fmt.Sprint(b.NodeID))
		}
		return ids, err
	},
	locate: func(id string) (string, string, any) {
		return pathOf("brokers", id, "configs"), "broker_id", json.Number(id)
	},
}

var clusterConfigs = configScope{kind: "KafkaClusterConfig", resourceType: kmsg.ConfigResourceTypeBroker,
	owners: func(query) ([]string, error) { return []string{""}, nil },
	locate: func(string) (string, string, any) { return "/broker-configs", "config_type", "BROKER" },
}

func (s configScope) lister() lister { return lister{s.kind, s.find} }

func (s configScope) find(q query, emit func(string, fields)) error {
	owners, err := s.owners(q)
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(owners, configBatch) {
		req := ops.ConfigsRequest(s.resourceType, batch)
		req.IncludeSynonyms = true
		described, err := q.admin.DescribeConfigs(q.ctx, req)
		if err != nil {
			return err
		}
		slices.SortFunc(described, func(a, b kmsg.DescribeConfigsResponseResource) int {
			return cmp.Compare(a.ResourceName, b.ResourceName)
		})
		for _, owner := range described {
			path, field, value := s.locate(owner.ResourceName)
			for i := range owner.Configs {
				e := ops.NewConfigEntry(&owner.Configs[i], false)
				emit(path+pathOf(e.Name), fields{
					field:          value,
					"name":         e.Name,
					"value":        e.Value,
					"source":       e.Source,
					"is_default":   owner.Configs[i].Source == kmsg.ConfigSourceDefaultConfig,
					"is_read_only": e.ReadOnly,
					"is_sensitive": e.Sensitive,
					"synonyms":     append([]ops.ConfigSynonym{}, e.Synonyms...),
				})
			}
		}
	}
	return nil
}

type configValueV3 struct {
	Value string `json:"value" required:"true"`
}

func (s configScope) set(q query, req configValueV3) (any, error) {
	return s.alter(q, false, ops.ConfigChange{Op: kmsg.IncrementalAlterConfigOpSet, Key: q.PathValue("name"), Value: &req.Value})
}

func (s configScope) reset(q query, _ noBody) (any, error) {
	return s.alter(q, false, ops.ConfigChange{Op: kmsg.IncrementalAlterConfigOpDelete, Key: q.PathValue("name")})
}

type configChangesV3 struct {
	Data []struct {
		Name      string  `json:"name" required:"true"`
		Value     *string `json:"value"`
		Operation string  `json:"operation"`
	} `json:"data" required:"true"`
	ValidateOnly bool `json:"validate_only"`
}

func (s configScope) alterMany(q query, req configChangesV3) (any, error) {
	var changes []ops.ConfigChange
	for _, d := range req.Data {
		switch operation := cmp.Or(d.Operation, "SET"); {
		case operation == "SET" && d.Value != nil:
			changes = append(changes, ops.ConfigChange{Op: kmsg.IncrementalAlterConfigOpSet, Key: d.Name, Value: d.Value})
		case operation == "DELETE" && d.Value == nil:
			changes = append(changes, ops.ConfigChange{Op: kmsg.IncrementalAlterConfigOpDelete, Key: d.Name})
		default:
			return nil, errorf(http.StatusBadRequest, "The operation for %.200s must be SET with a value, or DELETE without one", d.Name)
		}
	}
	return s.alter(q, req.ValidateOnly, changes...)
}

func (s configScope) alter(q query, validateOnly bool, changes ...ops.ConfigChange) (any, error) {
	owners, err := s.owners(q)
	if err == nil {
		err = ops.JoinErrors(ops.AlterConfigs(q.ctx, q.admin.AsClient(), ops.EditsOf(s.resourceType, owners, changes...), validateOnly))
	}
	return noContent{}, err
}
