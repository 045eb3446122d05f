package ops

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The settings of dead letters (KIP-1191).
const (
	deadLetterTopicKey  = "errors.deadletterqueue.topic.name"                // of a group
	deadLetterEnableKey = "errors.deadletterqueue.group.enable"              // of a topic
	deadLetterPrefixKey = "errors.deadletterqueue.topic.name.prefix"         // of a broker
	deadLetterCreateKey = "errors.deadletterqueue.auto.create.topics.enable" // of a broker
)

// CheckDeadLetterTopic returns an error if changes of a group's settings name a dead letter topic that cannot work, and warnings if the
// topic could not be checked. Brokers accept such a topic, as those of Apache Kafka do, and then give records up without dead letters.
func (a *Admin) CheckDeadLetterTopic(ctx context.Context, changes []ConfigChange) (warnings []string, _ error) {
	topic := ""
	for _, c := range changes {
		if c.Key == deadLetterTopicKey && c.Value != nil {
			topic = strings.TrimSpace(*c.Value)
		}
	}
	if topic == "" {
		return nil, nil
	}
	reject := func(format string, args ...any) error {
		return fmt.Errorf("topic %s cannot take dead letters: %s", topic, fmt.Sprintf(format, args...))
	}
	versions, versionsErr := request(ctx, a.target, APIVersionsRequest())
	hasDeadLetters := func(f kmsg.ApiVersionsResponseFinalizedFeature) bool {
		return f.Name == "share.version" && f.MaxVersionLevel >= 2
	}
	if versionsErr == nil && !slices.ContainsFunc(versions.FinalizedFeatures, hasDeadLetters) {
		return nil, reject("the feature share.version is below 2; see `barnabas cluster features`")
	}
	ofBroker, brokerErr := a.SettingsOfAnyBroker(ctx, deadLetterPrefixKey, deadLetterCreateKey)
	if prefix := ofBroker[deadLetterPrefixKey]; !strings.HasPrefix(topic, prefix) {
		return nil, reject("its name must begin with %q (%s)", prefix, deadLetterPrefixKey)
	}
	ofTopic, topicErr := ReadSettings(ctx, a.AsClient(), kmsg.ConfigResourceTypeTopic, topic, deadLetterEnableKey)
	switch {
	case errors.Is(topicErr, kerr.InvalidTopicException):
		return nil, reject("its name is not valid")
	case errors.Is(topicErr, kerr.UnknownTopicOrPartition) && brokerErr == nil:
		topicErr = nil
		if ofBroker[deadLetterCreateKey] != "true" {
			return nil, reject("it does not exist; create it with %s=true", deadLetterEnableKey)
		}
	case topicErr == nil && ofTopic[deadLetterEnableKey] != "true":
		return nil, reject("it needs the setting %s=true", deadLetterEnableKey)
	}
	for _, err := range []error{versionsErr, brokerErr, topicErr} {
		if err != nil {
			warnings = append(warnings, fmt.Sprintf("the dead letter topic %s was not fully checked: %v", topic, err))
		}
	}
	return warnings, nil
}
