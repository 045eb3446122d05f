package mirror

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestWithheldEndSaysNothingAboutTheSource(t *testing.T) {
	c, withheld := copier{sourceEnd: 7}, kmsg.NewFetchResponseTopicPartition()
	withheld.HighWatermark = -1
	if err := c.step(nil, nil, &withheld, conditions{}); err == nil || c.sourceEnd != 7 {
		t.Errorf("the source ends at %d: %v", c.sourceEnd, err)
	}
}
