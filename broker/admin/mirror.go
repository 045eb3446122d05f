package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// MirrorCommands carries out a command of `barnabas mirror`. The command and its result are JSON.
type MirrorCommands func(ctx context.Context, command string, client map[string]string, validateOnly bool) (result string, err error)

func isMirrorCommand(a metadata.ConfigAlteration) bool {
	return len(a.Changes) > 0 && strings.HasPrefix(a.Changes[0].Name, metadata.MirrorCommandPrefix)
}

// runMirrorCommand carries out [metadata.MirrorCommandPrefix]. A mirror makes brokers connect to any address, and creates topics,
// offsets and ACLs. So it needs Alter on the cluster, with which a principal can grant itself every right. The caller has checked
// AlterConfigs on the resource.
func (h *Handlers) runMirrorCommand(r *network.Request, a metadata.ConfigAlteration, validateOnly bool) (string, error) {
	if !h.Authorize(r, acl.Alter, acl.Cluster()) {
		return "", protocol.ErrClusterAuthorizationFailed
	}
	malformed := protocol.Errorf(protocol.ErrInvalidRequest, "Mirrors are not settings: use `barnabas mirror`.")
	if a.Resource.Type != metadata.BrokerResource || r.Version < 1 || h.opts.Mirrors == nil {
		return "", malformed
	}
	var command strings.Builder
	client := map[string]string{}
	for _, c := range a.Changes {
		key, isClient := strings.CutPrefix(c.Name, metadata.MirrorClientPrefix)
		switch {
		case c.Op != metadata.ConfigSet || c.Value == nil:
			return "", malformed
		case isClient:
			client[key] = *c.Value
		case strings.HasPrefix(c.Name, metadata.MirrorCommandPrefix):
			command.WriteString(*c.Value)
		default:
			return "", malformed
		}
	}
	return h.opts.Mirrors(commandContext(r), command.String(), client, validateOnly)
}

// mirrorResultPieces repeats the answer for a command's resource once for each piece of its result.
func mirrorResultPieces(answer kmsg.IncrementalAlterConfigsResponseResource, result string) []kmsg.IncrementalAlterConfigsResponseResource {
	var pieces []kmsg.IncrementalAlterConfigsResponseResource
	for _, piece := range protocol.SplitDocument(result) {
		answer.ErrorMessage = &piece
		pieces = append(pieces, answer)
	}
	return pieces
}

// describeMirrorState answers [metadata.MirrorStateName].
func describeMirrorState(t *metadata.Topic, names []string) []config.Entry {
	if t.Mirror == nil || !slices.Contains(names, metadata.MirrorStateName) {
		return nil
	}
	entry := func(name string, value any) config.Entry {
		return config.Entry{Name: name, Value: new(fmt.Sprint(value)), ReadOnly: true, Source: kmsg.ConfigSourceDefaultConfig, ConfigType: kmsg.ConfigTypeString}
	}
	return []config.Entry{entry(metadata.MirrorStateName, t.Mirror.State), entry(metadata.MirrorEpochName, t.Mirror.Partitions[0].OwnEpoch)}
}
