package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node/health"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	fileCheckInterval    = 20 * time.Second
	commandCheckInterval = time.Hour // a key service may charge for each call, and logs it
	// stopCheckInterval is the pause between the checks of a node that delays its stop.
	stopCheckInterval = 2 * time.Second

	keyCommandKey = "barnabas.encryption.key.command"
	keySubject    = "the key for encryption"
	keyAdvice     = "stop no node, because the running ones have the key in memory. Put the key back, " +
		"or give all nodes a new one and run `barnabas key rotate --execute`"
)

// rejectionSubjects has the subject of an obstacle for each [Rejection.Area].
var rejectionSubjects = map[string]string{
	"storage":     "its data directories, audit log or object store",
	"controllers": "the controllers",
	"acl":         "the settings for ACLs",
	"listener":    "an HTTP listener",
	"security":    "its security settings",
	"apply":       "barnabas.apply.files",
}

// startChecker reads what the next start of a running node would read, with the functions that the start calls. It writes nothing,
// and contacts no other machine except through the key command. Its fields are constant.
type startChecker struct {
	node *Node
	// streams are the paths that were pipes or devices at the start. They cannot be read again, so they are not checked.
	streams []string
}

// newNextStart returns the checks, which must not start before the node has its store.
func (n *Node) newNextStart() *health.NextStart {
	c := n.opts.Config
	s := startChecker{node: n}
	for _, path := range append([]string{c.File(), c.Broker().Encryption.KeyFile}, c.Broker().ApplyFiles...) {
		if isStream(path) {
			s.streams = append(s.streams, path)
		}
	}
	command := health.StartCheck{Subject: keySubject, Interval: commandCheckInterval, Find: s.checkKeyCommand}
	if hasKeyCommand(c) {
		command.MinPause = time.Second
	}
	files := health.StartCheck{Subject: "its files", Interval: fileCheckInterval, MinPause: 100 * time.Millisecond, Find: s.checkFiles}
	return health.NewNextStart(command, files)
}

// isStream is also true for standard input and other descriptors, which may be regular files that have been read to their end.
func isStream(path string) bool {
	if path == "" {
		return false
	}
	info, err := os.Stat(path)
	isSpecial := err == nil && !info.Mode().IsRegular() && !info.IsDir()
	return isSpecial || path == "/dev/stdin" || strings.HasPrefix(path, "/dev/fd/")
}

func hasKeyCommand(c *config.Config) bool {
	command, _ := c.Value(keyCommandKey)
	return strings.TrimSpace(command) != ""
}

// nextConfig returns the configuration of the next start. With an error it returns the present one, so that a mistake in the file
// does not hide the loss of the key.
func (s startChecker) nextConfig() (*config.Config, error) {
	present := s.node.opts.Config
	if slices.Contains(s.streams, present.File()) {
		return present, nil
	}
	next, err := present.Reload()
	if err != nil {
		return present, err
	}
	return next, nil
}

func (s startChecker) checkKeyCommand(ctx context.Context) []health.Obstacle {
	c, _ := s.nextConfig() // checkFiles reports the error
	if !hasKeyCommand(c) {
		return nil
	}
	return s.checkKey(ctx, c, metadata.StoreUndecided)
}

// checkKey reads the keys into a source of their own. The node's source remembers keys that a start would not find.
func (s startChecker) checkKey(ctx context.Context, c *config.Config, store metadata.StoreKind) []health.Obstacle {
	o := health.Obstacle{Subject: keySubject}
	if s.node.store.Image().OperatorKey() != "" {
		o.Do = keyAdvice
	}
	source, err := readOperatorKeys(ctx, c, store)
	if err == nil {
		err = s.node.store.Image().CheckOpensWith(source)
		o.IsOver = func() bool { return s.node.store.Image().CheckOpensWith(source) == nil }
	}
	if err == nil {
		return nil
	}
	o.Reason = err.Error()
	return []health.Obstacle{o}
}

// checkFiles checks everything but the key command.
func (s startChecker) checkFiles(ctx context.Context) (found []health.Obstacle) {
	add := func(subject string, err error) {
		if err != nil {
			found = append(found, health.Obstacle{Subject: subject, Reason: config.HideURLSecrets(err.Error())})
		}
	}
	c, err := s.nextConfig()
	add("its configuration", withoutContent(err))
	b := c.Broker()
	isStream := func(path string) bool { return slices.Contains(s.streams, path) }

	opts := Options{Config: c, Extensions: s.node.opts.Extensions, Import: s.node.opts.Import, Env: s.node.opts.Env}
	decided := decideWithoutKeys(ctx, opts, ProbeNever, !slices.ContainsFunc(b.ApplyFiles, isStream))
	for _, r := range decided.Rejections {
		if r.Area == "apply" || r.Area == "controllers" {
			r.Err = withoutContent(r.Err)
		}
		add(rejectionSubjects[r.Area], r.Err)
	}
	if !hasKeyCommand(c) && !isStream(b.Encryption.KeyFile) {
		found = append(found, s.checkKey(ctx, c, decided.Store)...)
	}

	add("security.profile", checkKeyFiles(c, s.node.operatorKeys.Known()))

	secret, err := interbroker.ClusterSecret(b)
	add("barnabas.cluster.secret", err)
	add("barnabas.cluster.secret", s.checkSecretIsKnown(b))
	withDynamic := c.WithStored(s.node.store.Image(), s.node.NodeID())
	for _, l := range authenticatingListeners(b, b.Metadata.RequiresSecret()) {
		settings := withDynamic
		if l.Controller { // it opens before the node has the metadata
			settings = c
		}
		found = append(found, checkWithDynamic("listener "+l.Name, c, settings, &l, func(c *config.Config) error { return checkListener(ctx, c, l) })...)
	}
	found = append(found, checkWithDynamic("its login to other nodes", c, withDynamic, b.Listeners.InterBroker(),
		func(effective *config.Config) error { return withoutContent(checkDialers(c, effective, secret)) })...)
	if b.ZooKeeper.Connect != "" {
		_, err := zooKeeperOptions(c, slog.New(slog.DiscardHandler))
		add("its login to ZooKeeper", withoutContent(err))
		add("the permissions of the znodes", checkZnodeProfile(c, s.node.openZnodes()))
	}
	if b.Metadata.NoBroker {
		return found
	}

	add("barnabas.scram.users", withoutContent(security.CheckScramUsers(c)))
	add("security.profile", withDynamic.CheckProfile())
	add("barnabas.audit.log.file", checkCreatable(b.Audit.LogFile))
	if receiver := b.Telemetry.Receiver; receiver != "off" && receiver != "log" {
		add("barnabas.telemetry.receiver", checkCreatable(receiver))
	}
	return found
}

// checkWithDynamic runs a check on the effective settings of a listener, which may be nil. If the file alone passes the check, the
// advice names the dynamic settings. The usual advice would send the operator to doctor, which reads only the file.
func checkWithDynamic(subject string, file, effective *config.Config, l *config.Listener, check func(*config.Config) error) []health.Obstacle {
	err := check(effective)
	if err == nil {
		return nil
	}
	o := health.Obstacle{Subject: subject, Reason: config.HideURLSecrets(err.Error())}
	if l != nil && len(effective.DynamicSecurityKeys(*l)) > 0 && check(file) == nil {
		o.Do = "the broker's file is valid, but the dynamic settings " + strings.Join(effective.DynamicSecurityKeys(*l), ", ") +
			" take precedence; set the outdated ones again, or put back the files that fit them"
	}
	return []health.Obstacle{o}
}

// withoutContent replaces an error that may quote a file with secrets, or name a topic. It keeps only paths and keys.
func withoutContent(err error) error {
	if err == nil {
		return nil
	}
	if unreadable, ok := errors.AsType[*fs.PathError](err); ok {
		return unreadable
	}
	if p, ok := errors.AsType[*config.Problem](err); ok && config.LookupBroker(p.Name) != nil {
		return errors.New(p.Name + " is not valid")
	}
	return errors.New("a setting or a file is missing or not valid")
}

// checkSecretIsKnown returns an error if the next start would share no cluster secret with the other nodes. They accept this node
// now, so they have one of its present secrets.
func (s startChecker) checkSecretIsKnown(next *config.Broker) error {
	present := &s.node.opts.Config.Broker().Metadata
	isAlone := len(present.Controllers) <= 1 && len(s.node.store.Image().Brokers()) <= 1
	if isAlone || present.Secret == "" || next.Metadata.Secret == "" {
		return nil
	}
	for _, secret := range []string{next.Metadata.Secret, next.Metadata.PreviousSecret} {
		if secret != "" && (secret == present.Secret || secret == present.PreviousSecret) {
			return nil
		}
	}
	return errors.New("the running nodes would reject the new secret: keep the old one in barnabas.cluster.secret.previous")
}

// authenticatingListeners returns the listeners for which a start reads TLS and SASL settings.
func authenticatingListeners(b *config.Broker, hasSecret bool) (listeners []config.Listener) {
	if l := controllerListener(b); l != nil && !hasSecret {
		listeners = append(listeners, *l)
	}
	if b.Metadata.NoBroker {
		return listeners
	}
	for _, l := range b.Listeners {
		if !l.Controller {
			listeners = append(listeners, l)
		}
	}
	for _, l := range []*config.Listener{b.Console, b.Metrics} {
		if l != nil {
			listeners = append(listeners, *l)
		}
	}
	return append(listeners, b.HTTPListeners...)
}

// checkListener does not log in to a KDC, which may lock an account after a few attempts with a wrong keytab.
func checkListener(ctx context.Context, c *config.Config, l config.Listener) error {
	check := security.CheckListener(ctx, c, l, true)
	switch {
	case check.TLSErr != nil:
		return fmt.Errorf("TLS: %w", withoutContent(check.TLSErr))
	case check.LookupErr != nil:
		return fmt.Errorf("LDAP: %w", withoutContent(check.LookupErr))
	case check.SASLErr != nil:
		return fmt.Errorf("SASL: %w", withoutContent(check.SASLErr))
	}
	for _, m := range check.Mechanisms {
		if m.Err != nil {
			return fmt.Errorf("%s: %w", m.Name, withoutContent(m.Err))
		}
	}
	return withoutContent(check.AnonymousErr)
}

// checkDialers reads what this node needs to connect to controllers and to other brokers.
func checkDialers(c, withDynamic *config.Config, secret *interbroker.Secret) (err error) {
	b := c.Broker()
	own := controllerListener(b)
	switch {
	case b.ZooKeeper.Connect != "" && !b.PreparesToLeaveZooKeeper():
	case own != nil:
		_, err = interbroker.NewDialer(nil, c, own.Name, own.Protocol, secret)
	case b.Metadata.NoController:
		_, err = interbroker.NewDialer(nil, c, b.Metadata.ControllerListener, b.Metadata.ControllerProtocol, secret)
	default:
		return nil // no other node can join
	}
	l := b.Listeners.InterBroker()
	if err != nil || l == nil || b.Metadata.NoBroker {
		return err
	}
	if !b.Authorization.BrokersProveSecret {
		secret = nil
	}
	_, err = interbroker.NewDialer(nil, withDynamic, l.Name, l.Protocol, secret)
	return err
}

// checkCreatable returns an error if a file does not exist and cannot be created. An empty path names none.
func checkCreatable(path string) error {
	if path == "" {
		return nil
	}
	if _, err := os.Stat(path); err == nil || platform.Writable(filepath.Dir(path)) {
		return nil
	}
	return fmt.Errorf("%s does not exist or is not writable", filepath.Dir(path))
}

// startProblems implements raftstore.Options.StartProblems. Tools cannot ask a node without a broker for its incidents.
func (n *Node) startProblems(ctx context.Context) (problems []string) {
	if err := n.nextStart.Recheck(ctx); err != nil {
		return []string{"The check of the next start has not ended"}
	}
	for _, o := range n.nextStart.Obstacles() {
		problems = append(problems, o.Incident().Text()+"; "+o.Incident().Advice)
	}
	return problems
}

// watchNextStart starts the checks, and the watch of a node that is only a controller. The returned function ends them.
func (n *Node) watchNextStart() (stop func()) {
	stopChecks := n.nextStart.Start()
	if n.broker != nil { // its watch is a service
		return stopChecks
	}
	n.watch = health.New(health.Sources{IsControllerOnly: true, NodeID: n.NodeID(), Store: n.store, NextStart: n.nextStart,
		FailingLogins: n.failingLogins, IssuerOutages: n.issuerOutages, Logger: n.namedLogger("incident")})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		n.watch.Run(ctx)
	}()
	return func() {
		cancel()
		<-done
		stopChecks()
	}
}

// awaitNextStart delays a stop until the node could start again, or ctx ends. The node goes on serving, so the operator can still
// rotate a lost key.
func (n *Node) awaitNextStart(ctx context.Context) {
	isLogged := false
	for ctx.Err() == nil && n.nextStart.Recheck(ctx) == nil {
		obstacles := n.nextStart.Obstacles()
		if len(obstacles) == 0 {
			return
		}
		if !isLogged {
			n.logger.Warn("delaying the shutdown: this node could not start again; a second signal ends the wait",
				"reason", obstacles[0].Incident().Text(), "do", obstacles[0].Incident().Advice)
			isLogged = true
		}
		select {
		case <-ctx.Done():
		case <-time.After(stopCheckInterval):
		}
	}
	for _, o := range n.nextStart.Obstacles() {
		n.logger.Error("shutting down although this node could not start again", "reason", o.Incident().Text())
	}
}
