package zkstore

import (
	"bytes"
	"cmp"
	"context"
	"reflect"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// passwordHistory has the parts of a credential that Apache Kafka does not know. Its tools reject more fields in a credential
// and more keys in a user's settings, so the history stands beside the settings. They drop it when they write the znode.
type passwordHistory struct {
	// StoredKey names the password to which the history belongs. A program may replace the password and keep unknown fields.
	StoredKey    []byte `json:"stored_key"`
	SetTimeMs    int64  `json:"set_time_ms,omitempty"`
	OldStoredKey []byte `json:"old_stored_key,omitempty"`
	OldServerKey []byte `json:"old_server_key,omitempty"`
	OldExpiryMs  int64  `json:"old_expiry_ms,omitempty"`
}

// addTo completes a credential, if the history belongs to its password.
func (h passwordHistory) addTo(c *metadata.ScramCredential) {
	if !bytes.Equal(h.StoredKey, c.StoredKey) {
		return
	}
	c.SetTimeMs = h.SetTimeMs
	if len(h.OldStoredKey) == len(c.StoredKey) && len(h.OldServerKey) == len(c.ServerKey) {
		c.Old = &metadata.OldPassword{StoredKey: h.OldStoredKey, ServerKey: h.OldServerKey, ExpiryMs: h.OldExpiryMs}
	}
}

// passwordHistories returns the histories for the znode of an entity. There are none before the cluster is closed.
func passwordHistories(image *metadata.Image, e metadata.QuotaEntity) map[string]passwordHistory {
	if !isUser(e) {
		return nil
	}
	all := map[string]passwordHistory{}
	for key, mechanism := range scramMechanisms {
		c := image.ScramCredential(e.User.Name, mechanism)
		if c == nil || (c.SetTimeMs == 0 && c.Old == nil) {
			continue
		}
		h := passwordHistory{StoredKey: c.StoredKey, SetTimeMs: c.SetTimeMs}
		if c.Old != nil {
			h.OldStoredKey, h.OldServerKey, h.OldExpiryMs = c.Old.StoredKey, c.Old.ServerKey, c.Old.ExpiryMs
		}
		all[key] = h
	}
	return all
}

func isSameCredential(a, b *metadata.ScramCredential) bool { return reflect.DeepEqual(a, b) }

// ChangePassword implements metadata.Store.
func (s *Store) ChangePassword(ctx context.Context, change metadata.PasswordChange) (int64, error) {
	if err := s.Supports(metadata.OldPasswords); err != nil {
		return 0, err
	}
	var oldExpiryMs int64
	var result error
	rejections, err := s.changeSecurity(ctx, func(c *controller.Controller, m *metadata.Image) (records []metadata.Record) {
		records, oldExpiryMs, result = c.ChangePassword(m, change)
		return records
	})
	if err != nil {
		return 0, err
	}
	if err := cmp.Or(result, rejections[userPath(change.User)]); err != nil {
		return 0, err
	}
	return oldExpiryMs, nil
}

// checkPasswordsUnchanged returns an error if a record of ChangePassword rests on a credential that has changed since the
// decision. Such a record has the keys of that credential, so it would bring back a deleted user or a revoked password.
func (c *securityChange) checkPasswordsUnchanged(current *metadata.Image) error {
	for _, record := range c.records {
		r, ok := record.(*metadata.ScramCredentialRecord)
		if !ok {
			continue
		}
		before, now := c.decidedOn.ScramCredential(r.User, r.Mechanism), current.ScramCredential(r.User, r.Mechanism)
		endsOld := before != nil && before.Old != nil && bytes.Equal(before.StoredKey, r.StoredKey)
		isExpected := isSameCredential(now, before) || isSameCredential(now, &r.ScramCredential) // the latter after a lost response
		if (r.Old != nil || endsOld) && !isExpected {
			return protocol.Errorf(protocol.ErrInvalidRequest, "Another request has changed the user's password. Run the command again.")
		}
	}
	return nil
}
