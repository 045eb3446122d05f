package ops

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kadm"
)

// CommitWithoutMember commits the positions of a consumer that has not joined its group, with their leader epochs and metadata.
func CommitWithoutMember(ctx context.Context, admin *kadm.Client, group string, offsets kadm.Offsets) error {
	if len(offsets) == 0 {
		return nil
	}
	results, err := admin.CommitOffsets(ctx, group, offsets)
	return cmp.Or(err, results.Error())
}
