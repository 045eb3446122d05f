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
	whole := Command{Cuts: map[string]map[int32]mirrorapi.Cut{}}
	whole.Op = ApplyCuts
	for i := range 2*adminapi.MaxTopics + 1 {
		name := strconv.Itoa(i)
		whole.Topics = append(whole.Topics, metadata.MirrorTopicChange{Name: name})
		whole.Cuts[name] = map[int32]mirrorapi.Cut{0: {Offset: int64(i)}}
	}
	joined := Command{Cuts: map[string]map[int32]mirrorapi.Cut{}}
	pages := whole.pages()
	for _, page := range pages {
		joined.Op, joined.Topics = page.Op, append(joined.Topics, page.Topics...)
		for _, topic := range page.Topics {
			joined.Cuts[topic.Name] = page.Cuts[topic.Name]
		}
	}
	if len(pages) != 3 || !reflect.DeepEqual(joined, whole) {
		t.Errorf("%d pages have %d topics, or other cuts", len(pages), len(joined.Topics))
	}
}
