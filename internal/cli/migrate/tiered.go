package migrate

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

const tieredSteps = "Next, on Apache Kafka: save the records of each topic that has remote.storage.enable with barnabas backup, delete the topic, " +
	"and remove the remote.log.* settings from the brokers. See docs/reference/object-stores.md"

// checkNoTieredTopics returns an error with the next steps if Apache Kafka keeps records in remote storage.
func checkNoTieredTopics(image *metadata.Image) error {
	var names []string
	for t := range image.Topics() {
		if config.IsTiered(image.Config(metadata.TopicResource, t.Name)) {
			names = append(names, t.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return fmt.Errorf("these topics have remote records, which Barnabas cannot read: %s.\n%s", strings.Join(names, ", "), tieredSteps)
}

// withTieredSteps adds the next steps to an error of config.Load that rejects Apache Kafka's tiered storage.
func withTieredSteps(err error) error {
	problems, _ := errors.AsType[config.Problems](err)
	if slices.ContainsFunc(problems, func(p *config.Problem) bool { return p.Name == config.RemoteSystemKey }) {
		return fmt.Errorf("%v\nBarnabas cannot read the remote records of Apache Kafka.\n%s", err, tieredSteps)
	}
	return err
}
