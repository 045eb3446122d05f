package metadata

import (
	"context"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Capability is something that not every [Store] can do. [Store.Supports] says whether a store can do it now.
type Capability int

// The embedded store has all capabilities. The others have none, because nodes of Apache Kafka can join their clusters.
const (
	Encryption    Capability = iota // it keeps keys for encryption at rest; see [KeyCommands]
	TieredStorage                   // it keeps the list of remote segments; see [TieringCommands]
	Mirrors                         // it keeps mirrors of other clusters; see [MirrorCommands]
	TenantRules                     // its controller checks each change against the rules of package tenant
	PasswordTimes                   // it keeps the time at which each password was set
	Levels                          // its cluster's [Level] can be raised
)

// missingCapability has the refusal for each capability, with the code that the requests for it use.
var missingCapability = map[Capability]error{
	Encryption:    ErrNoKey,
	TieredStorage: needsOurControllers(protocol.ErrPolicyViolation, "Tiered storage needs"),
	Mirrors:       needsOurControllers(protocol.ErrInvalidRequest, "Mirrors need"),
	TenantRules:   needsOurControllers(protocol.ErrInvalidConfig, "Rules for tenants need"),
	PasswordTimes: needsOurControllers(protocol.ErrInvalidRequest, "The ages of passwords need"),
	Levels:        needsOurControllers(protocol.ErrInvalidUpdateVersion, LevelFeature+" needs"),
}

func needsOurControllers(code protocol.ErrorCode, subject string) error {
	return &protocol.Error{Code: code,
		Message: subject + " the controllers of Barnabas, and this cluster has ZooKeeper or Apache Kafka's controllers."}
}

// NoCapabilities is embedded by a [Store] that has no [Capability]. It refuses each command that needs one.
type NoCapabilities struct{}

// Supports implements [Store].
func (NoCapabilities) Supports(c Capability) error { return missingCapability[c] }

// KeyStatus implements [Store].
func (NoCapabilities) KeyStatus(context.Context) (KeyStatus, error) {
	return KeyStatus{}, missingCapability[Encryption]
}

// RotateKey implements [Store].
func (NoCapabilities) RotateKey(context.Context, KeyRotation) error {
	return missingCapability[Encryption]
}

// ChangeRemoteLogs implements [Store].
func (NoCapabilities) ChangeRemoteLogs(context.Context, []RemoteLogChange) ([]error, error) {
	return nil, missingCapability[TieredStorage]
}

// CreateObjectKey implements [Store].
func (NoCapabilities) CreateObjectKey(context.Context, protocol.UUID) error {
	return missingCapability[TieredStorage]
}

// ChangeBucketOwnership implements [Store].
func (NoCapabilities) ChangeBucketOwnership(context.Context, BucketOwnership) error {
	return missingCapability[TieredStorage]
}

// ChangeMirror implements [Store].
func (NoCapabilities) ChangeMirror(context.Context, MirrorChange) ([]error, error) {
	return nil, missingCapability[Mirrors]
}
