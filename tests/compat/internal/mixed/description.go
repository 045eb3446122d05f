package mixed

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

// CheckDescriptionIsAccepted checks that the controller would create a topic with all settings that a broker describes for another
// one, as consoles do to empty a topic. It returns these settings.
func (c *Checker) CheckDescriptionIsAccepted(broker int32, topic string) map[string]*string {
	c.Helper()
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}}
	response, err := c.Client.Broker(int(broker)).RetriableRequest(c.Context(), request)
	c.must(err)
	described := map[string]*string{}
	for _, entry := range response.(*kmsg.DescribeConfigsResponse).Resources[0].Configs {
		described[entry.Name] = entry.Value
	}
	if described["retention.ms"] == nil {
		c.Fatalf("broker %d describes %s as %+v", broker, topic, response)
	}
	created, err := c.Admin.ValidateCreateTopics(c.Context(), 1, 2, described, "again")
	c.must(err)
	if again := created["again"]; again.Err != nil {
		c.Errorf("the description of broker %d is rejected: %v: %s", broker, again.Err, again.ErrMessage)
	}
	return described
}
