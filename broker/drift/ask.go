package drift

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

// Describe returns this broker's response to [adminapi.CompareSettings]. The digest and the settings are of one moment.
func (m *Monitor) Describe(known []adminapi.SettingsDigest) adminapi.ComparedSettings {
	m.mu.Lock()
	defer m.mu.Unlock()
	own := m.ownLocked()
	described := adminapi.ComparedSettings{Digest: own.digest, Machine: own.machine, ClockMs: time.Now().UnixMilli()}
	if !slices.Contains(known, own.digest) {
		described.Settings = own.settings
	}
	return described
}

// AskByDigest asks a broker for its settings, unless they have one of the known digests. A broker without a digest,
// such as Apache Kafka, always returns its settings.
func AskByDigest(ctx context.Context, broker kmsg.Requestor, id int32, known []adminapi.SettingsDigest) (adminapi.ComparedSettings, error) {
	described, err := adminapi.CompareSettings.Call(ctx, broker, known)
	if !errors.Is(err, adminapi.ErrNotSupported) && !errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return described, err
	}
	settings, err := Ask(ctx, broker, id)
	if err != nil {
		return adminapi.ComparedSettings{}, err
	}
	return adminapi.ComparedSettings{Settings: settings, Machine: settings.machine(), ClockMs: settings.clockMs()}, nil
}
