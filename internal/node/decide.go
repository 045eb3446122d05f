package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/config/protection"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// ProbeMode sets how long [Decide] tries to detect whether the controllers run Barnabas or Apache Kafka. Decide contacts the controllers only
// if neither the configuration nor the data directories show that.
type ProbeMode int

// The probe modes.
const (
	ProbeNever ProbeMode = iota
	ProbeOnce
	ProbeUntilResponse // or until the context ends
)

// Rejection is a reason why a node does not start.
type Rejection struct {
	Area string // storage, controllers, acl, listener, apply, encryption or security
	Err  error
}

// Decisions is what a start decides before it writes or binds anything.
type Decisions struct {
	Rejections []Rejection
	NodeID     int32 // -1 if ZooKeeper will give the node its id
	Store      metadata.StoreKind
	// Undecided says why it is unknown whether the controllers run Barnabas or Apache Kafka. Startup waits until it is known.
	Undecided error
	// ControllerListener is the listener to which other nodes connect; nil if the node has none.
	ControllerListener *config.Listener
	// ObjectStore is the store for tiered storage; nil if the node has none.
	ObjectStore objectstore.Store

	metadataDir  string             // empty with ZooKeeper
	apache       *apacheControllers // nil unless Store is metadata.StoreApache
	authorizer   acl.Authorizer
	operatorKeys *keys.Source
	declared     *declared // nil on a node that is only a controller

	lastRun     *protectionFile        // nil if the data directories have none
	lostLastRun error                  // why lastRun is nil, if its files are damaged
	jaas        config.JAASFile        // nil if there is none
	reductions  []protection.Reduction // those that the configuration allows
}

// Decide returns the decisions with which [Open] begins. It only reads, so it may be called while the node runs. Of opts it
// uses Config, Extensions, Import, Env and Logger.
func Decide(ctx context.Context, opts Options, mode ProbeMode) *Decisions {
	d := decideWithoutKeys(ctx, opts, mode, true)
	var err error
	d.operatorKeys, err = readOperatorKeys(ctx, opts.Config, d.Store)
	d.reject("encryption", err)
	d.reject("security", checkKeyFiles(opts.Config, d.operatorKeys.Known()))
	d.reject("security", checkZnodeProfile(opts.Config, nil))
	return d
}

// decideWithoutKeys is Decide, except that it does not load the operator's encryption keys. Loading them can run an external command,
// which must not happen each time a running node checks its files again. It reads barnabas.apply.files only if readsDeclared is true.
func decideWithoutKeys(ctx context.Context, opts Options, mode ProbeMode, readsDeclared bool) *Decisions {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	opts.Env.FS = env.OrOS(opts.Env.FS)
	b := opts.Config.Broker()
	d := &Decisions{NodeID: nodeID(opts.Env.FS, b), ControllerListener: controllerListener(b)}
	if b.ZooKeeper.Connect != "" {
		d.NodeID = knownNodeID(opts.Env.FS, b)
	}
	var err error
	d.authorizer, err = broker.NewAuthorizer(b.Authorization)
	d.reject("acl", err)
	if !b.Metadata.NoBroker {
		d.reject("listener", checkHTTPIsBuiltIn(opts))
		d.checkHTTPLogins(opts.Config)
	}
	if !b.Metadata.NoBroker && readsDeclared {
		d.declared, err = readDeclared(opts.Config, d.authorizer)
		d.reject("apply", err)
	}
	d.reject("storage", audit.CheckConfig(b.Audit))
	d.reject("storage", log.CheckDirs(opts.Env.FS, b.LogDirs, d.NodeID))
	d.reject("storage", checkIDIsKnown(opts.Env.FS, b))
	d.reject("security", opts.Config.CheckSecrets())
	d.reject("security", d.checkProtection(opts.Env.FS, opts.Config))
	d.reject("acl", d.checkGroupMembers(opts.Config))
	if len(d.Rejections) > 0 && mode == ProbeUntilResponse {
		mode = ProbeNever // no response could make the node start
	}
	d.chooseStore(ctx, opts, mode)
	d.ObjectStore, err = openObjectStore(opts, d.Store)
	d.reject("storage", err)
	return d
}

// reject adds a rejection unless err is nil, and reports whether it has.
func (d *Decisions) reject(area string, err error) bool {
	if err != nil {
		d.Rejections = append(d.Rejections, Rejection{area, err})
	}
	return err != nil
}

// err returns why the node cannot start, or nil if it can.
func (d *Decisions) err() error {
	if len(d.Rejections) == 0 {
		return d.Undecided
	}
	var all []error
	for _, r := range d.Rejections {
		all = append(all, r.Err)
	}
	return errors.Join(all...)
}

// chooseStore decides which metadata store the node uses, and rejects data directories that belong to another kind.
func (d *Decisions) chooseStore(ctx context.Context, opts Options, mode ProbeMode) {
	c, fsys := opts.Config, opts.Env.FS
	b := c.Broker()
	if b.ZooKeeper.Connect != "" && !hasLeftZooKeeper(fsys, c) {
		d.Store = metadata.StoreZooKeeper
		d.reject("storage", checkNoLocalMetadata(fsys, b))
		return
	}
	var err error
	if d.metadataDir, err = MetadataDir(fsys, c); d.reject("storage", err) {
		return
	}
	if d.reject("storage", checkMoveIsDecided(fsys, d.metadataDir)) {
		return
	}
	moved := false // the controllers were replaced while this broker was down
	if !hasStore(fsys, d.metadataDir) || awaitsControllerMigration(fsys, b, d.metadataDir) {
		d.apache, moved, err = detectApacheControllers(ctx, opts, d.metadataDir, mode)
	}
	// Apache Kafka's controllers tell a broker its position again. Only a move to our controllers depends on the stored one.
	var lostPosition error
	if b.Metadata.NoController && d.apache == nil {
		_, _, lostPosition = loadFollowedPosition(fsys, d.metadataDir)
	}
	switch {
	case errors.Is(err, errNoControllerResponds):
		d.Undecided = errors.Join(err, lostPosition)
	case lostPosition != nil:
		d.reject("storage", lostPosition)
	case err != nil:
		d.reject("controllers", err)
	case d.apache != nil:
		d.Store = metadata.StoreApache
		if slices.ContainsFunc(b.Metadata.Controllers, func(v config.Voter) bool { return v.ID == d.NodeID }) {
			d.reject("controllers", controllerIDConflictError(d.NodeID))
		}
	default:
		d.Store = metadata.StoreEmbedded
		if !moved && !opts.Import {
			d.reject("storage", CheckApacheDirs(fsys, b, d.metadataDir))
		} else if !moved {
			d.reject("security", d.checkProtectionOfImport(fsys, c))
		}
	}
}

// IsSelf reports whether one of the configured controllers is this node.
func (d *Decisions) IsSelf(v config.Voter) bool {
	return d.ControllerListener != nil && isOwnVoter(v, d.NodeID, *d.ControllerListener)
}

var (
	// ErrNoTokenListener rejects a console whose identity provider issues tokens that no listener checks.
	ErrNoTokenListener = errors.New("barnabas.console.oidc.issuer is set, but no listener checks the provider's tokens: " +
		"name one with the mechanism OAUTHBEARER in barnabas.http.login.listener")
	errNoLogin = errors.New("no client could log in: name a listener with the mechanism PLAIN or SCRAM in " +
		"barnabas.http.login.listener (OAUTHBEARER is enough for API clients, but not for browsers without an identity provider)")
)

// checkHTTPLogins rejects each HTTP listener at which no client could log in.
func (d *Decisions) checkHTTPLogins(c *config.Config) {
	check := func(key string, l config.Listener, takesTokens bool) {
		hasTokens := takesTokens && c.HTTPTokenListener(l) != ""
		if !hasTokens && c.HTTPPasswordListener(l) == "" && !c.HTTPAnonymous(l.Name) && !l.Protocol.TLS() {
			d.reject("listener", fmt.Errorf("%s: %w. Or use HTTPS with client certificates, or serve clients without a login by "+
				"listener.name.%s.barnabas.sasl.anonymous.enable=true", key, errNoLogin, strings.ToLower(l.Name)))
		}
	}
	b := c.Broker()
	if l := b.Console; l != nil {
		hasProvider := b.ConsoleOpenID.Issuer != "" // a browser gets a token only from a provider
		if hasProvider && c.HTTPTokenListener(*l) == "" {
			d.reject("listener", ErrNoTokenListener)
		} else {
			check("barnabas.console.listener", *l, hasProvider)
		}
	}
	if b.Metrics != nil {
		check("barnabas.metrics.listener", *b.Metrics, true)
	}
	for _, l := range b.HTTPListeners {
		check("barnabas.http.listeners: "+l.Name, l, true)
	}
}
