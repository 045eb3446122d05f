package ops

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// FeatureChange moves a cluster feature (KIP-584) to another level.
type FeatureChange struct {
	Name       string `json:"name"`
	From       int16  `json:"from"`
	To         int16  `json:"to"`
	Reversible bool   `json:"reversible"` // the level can be lowered again later
}

// UpdateFeatures asks the controller to apply the changes, or only to validate them. The controller applies all or none.
func UpdateFeatures(ctx context.Context, client Client, changes []FeatureChange, validateOnly bool) error {
	const upgrade, safeDowngrade = 1, 2
	req := &kmsg.UpdateFeaturesRequest{TimeoutMillis: changeTimeoutMs(client), ValidateOnly: validateOnly}
	for _, c := range changes {
		update := kmsg.UpdateFeaturesRequestFeatureUpdate{Feature: c.Name, MaxVersionLevel: c.To, UpgradeType: upgrade}
		if c.To < c.From {
			update.UpgradeType, update.AllowDowngrade = safeDowngrade, true
		}
		req.FeatureUpdates = append(req.FeatureUpdates, update)
	}
	resp, err := request(ctx, client, req)
	err = requestError(err, resp.ErrorCode, resp.ErrorMessage, "cannot change features")
	for _, r := range resp.Results { // v1 has an error code for each feature
		err = cmp.Or(err, ResponseError(r.ErrorCode, r.ErrorMessage, "cannot change %s", r.Feature))
	}
	return err
}
