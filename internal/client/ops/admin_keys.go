package ops

import (
	"context"
	"errors"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
)

// KeyStatus asks which of the operator's keys the cluster uses, and which its nodes have.
func (a *Admin) KeyStatus(ctx context.Context) (metadata.KeyStatus, error) {
	status, err := adminapi.KeyStatus.Call(ctx, a.target, adminapi.None{})
	return status, wrapCallError(err, "cannot list the keys")
}

// RotateKey replaces the operator's key or the key of a topic.
func (a *Admin) RotateKey(ctx context.Context, r metadata.KeyRotation) (err error) {
	if r.Topic == "" {
		_, err = adminapi.RotateOperatorKey.Call(ctx, a.target, adminapi.OperatorKeyRotation{Key: r.OperatorKey, ValidateOnly: r.ValidateOnly})
	} else {
		_, err = adminapi.RotateTopicKey.Call(ctx, a.target, adminapi.TopicKeyRotation{Topic: r.Topic, ValidateOnly: r.ValidateOnly})
	}
	return wrapCallError(err, "cannot rotate the key")
}

// wrapCallError is wrapError for a method of package adminapi. It keeps the broker's own message as the reason.
func wrapCallError(err error, what string) error {
	if rejection, ok := errors.AsType[*adminapi.Error](err); ok {
		return ResponseError(rejection.Code.Code, &rejection.Message, "%s", what)
	}
	return wrapError(err, "%s", what)
}
