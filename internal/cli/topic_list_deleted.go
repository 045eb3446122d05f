package cli

import (
	"cmp"
	"context"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// listDeletedTopics is `topic list --deleted`.
func listDeletedTopics(ctx context.Context, a *admin) error {
	deleted, err := a.DeletedTopics(ctx)
	if err != nil {
		return err
	}
	return showDeletedTopics(a.env, deleted)
}

func showDeletedTopics(e *env, deleted []adminapi.DeletedTopic) error {
	t := newTable("NAME", "ID", ">PARTITIONS", ">OFFSETS", "DELETED", "FILES KEPT UNTIL", "REMOTE KEPT UNTIL")
	for _, d := range deleted {
		if d.IsExpired {
			t.addRow(d.Name, d.ID, "-", "-", "-", "gone", "a garbage collection")
			continue
		}
		files, remote := ops.KeptUntil(d, formatTimestamp)
		t.addRow(d.Name, d.ID, formatNumber(d.Partitions), formatNumber(d.Offsets), formatTimestamp(d.DeletedMs), files, cmp.Or(remote, "-"))
	}
	return e.show(deleted, t.writeTo)
}
