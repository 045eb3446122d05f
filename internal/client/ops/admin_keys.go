package ops

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

var errNoKeyStatus = errors.New("the broker has no encryption at rest")

// KeyStatus asks which of the operator's keys the cluster uses, and which its nodes have.
func (a *Admin) KeyStatus(ctx context.Context) (status metadata.KeyStatus, err error) {
	const what = "cannot list the keys"
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ConfigNames: []string{metadata.KeyStatusName}}}
	resp, err := Request[*kmsg.DescribeConfigsResponse](ctx, a, req)
	if err != nil {
		return status, wrapError(err, what)
	}
	for _, r := range resp.Resources {
		if err := Refused(r.ErrorCode, r.ErrorMessage, what); err != nil {
			return status, err
		}
		if document := protocol.JoinDocument(metadata.KeyStatusName, r.Configs); document != "" {
			if err := json.Unmarshal([]byte(document), &status); err != nil {
				return status, wrapError(err, what)
			}
			return status, nil
		}
	}
	return status, wrapError(errNoKeyStatus, what)
}

// RotateKey replaces the operator's key or the key of a topic.
func (a *Admin) RotateKey(ctx context.Context, r metadata.KeyRotation) error {
	kind, value := kmsg.ConfigResourceTypeBroker, r.OperatorKey
	if r.Topic != "" {
		kind, value = kmsg.ConfigResourceTypeTopic, "true"
	}
	_, err := a.AlterConfigs(ctx, kind, []string{r.Topic}, []ConfigChange{{Key: metadata.RotateKeyName, Value: &value}}, r.ValidateOnly)
	return err
}
