package mirrorctl

import (
	"reflect"
	"strconv"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/metadata"
)

func TestPagesOfAStepHaveEachTopicOnceWithItsCuts(t *testing.T) {
	whole := Command{Truncations: map[string]map[int32]mirrorapi.Truncation{}}
	whole.Op = ApplyTruncations
	for i := range 2*adminapi.MaxTopics + 1 {
		name := strconv.Itoa(i)
		whole.Topics = append(whole.Topics, metadata.MirrorTopicChange{Name: name})
		whole.Truncations[name] = map[int32]mirrorapi.Truncation{0: {Offset: int64(i)}}
	}
	joined := Command{Truncations: map[string]map[int32]mirrorapi.Truncation{}}
	pages := whole.pages()
	for _, page := range pages {
		joined.Op, joined.Topics = page.Op, append(joined.Topics, page.Topics...)
		for _, topic := range page.Topics {
			joined.Truncations[topic.Name] = page.Truncations[topic.Name]
		}
	}
	if len(pages) != 3 || !reflect.DeepEqual(joined, whole) {
		t.Errorf("%d pages have %d topics, or other cuts", len(pages), len(joined.Topics))
	}
}
