package integration

import (
	"errors"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func planSetting(t *testing.T, client ops.Client, topic string, change ops.ConfigChange) *ops.SettingsPlan {
	t.Helper()
	edit := ops.ConfigEdit{Kind: kmsg.ConfigResourceTypeTopic, Name: topic, Changes: []ops.ConfigChange{change}}
	plan, err := ops.PlanSettings(t.Context(), client, []ops.ConfigEdit{edit}, false)
	if err != nil {
		t.Fatal(err)
	}
	return plan
}

func TestConfirmedLossDoesNotHoldForAnotherTopicOfThatName(t *testing.T) {
	b, client := startWithOrders(t)
	compact := ops.ConfigChange{Key: "cleanup.policy", Value: new("compact")}
	shown := planSetting(t, client, "orders", compact).Fingerprint()
	if again := planSetting(t, client, "orders", compact).Fingerprint(); again != shown {
		t.Error("the plan is outdated without a change")
	}
	if _, err := kadm.NewClient(newClient(t, b)).DeleteTopic(t.Context(), "orders"); err != nil {
		t.Fatal(err)
	}
	b.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1, Records: make([]brokertest.Record, 8)})
	client = ops.NewClient(newClient(t, b))
	if _, err := planSetting(t, client, "orders", compact).Execute(t.Context(), client, shown); !errors.Is(err, ops.ErrOutdated) {
		t.Errorf("got %v, want ErrOutdated", err)
	}
}

func TestEndOfCompactionOfTheClustersStateNeedsAConfirmation(t *testing.T) {
	b := brokertest.Start(t)
	barnabas(t, b, 0, "topic", "create", "_schemas", "other", "-p", "1", "-c", "cleanup.policy=compact")
	for _, change := range []string{"-c cleanup.policy=delete", "-c cleanup.policy=compact,delete", "-d cleanup.policy"} {
		wantText(t, barnabas(t, b, 1, strings.Fields("topic alter _schemas "+change)...), "_schemas keeps state of the cluster")
	}
	barnabas(t, b, 0, "topic", "alter", "_schemas", "-c", "cleanup.policy=compact", "-c", "segment.ms=1d")
	barnabas(t, b, 0, "topic", "alter", "other", "-c", "cleanup.policy=delete")
	barnabas(t, b, 0, "topic", "alter", "_schemas", "-c", "cleanup.policy=delete", "--execute")
}

// `render > kafka.yaml` leaves an empty file if the program fails.
func TestEmptyFilePrunesNothing(t *testing.T) {
	b := brokertest.Start(t)
	barnabas(t, b, 0, "topic", "create", "shop.orders")
	empty := writeFile(t, "\n")
	wantText(t, barnabas(t, b, 1, "apply", "-f", empty, "--prune", "--prefix", "shop.", "--execute"), "is empty")
	barnabas(t, b, 0, "apply", "-f", empty, "--execute")
	wantText(t, barnabas(t, b, 0, "apply", "-f", writeFile(t, "{}"), "--prune", "--prefix", "shop.", "--execute"), "- topic shop.orders")
}
