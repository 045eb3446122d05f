package doctor

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
	"github.com/barnabas-broker/barnabas/internal/node/health"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Options of an examination.
type Options struct {
	Load    config.Options // how to load the configuration
	Offline bool           // skip the checks that contact other machines: KDC, token issuer, name server, ZooKeeper, object store
	Import  bool           // the broker would be started with --import, to convert Apache Kafka's directories
	System  System
}

// examination holds the state of one call of Examine.
type examination struct {
	o Options
	s System
	c *config.Config
	Report

	start *node.Decisions // what a start would decide

	hostName string // the host name of this machine
	running  bool   // a broker, possibly this one, already runs on the port of a listener
}

// Examine runs all checks and returns the report.
func Examine(ctx context.Context, o Options) *Report {
	x := &examination{o: o, s: o.System}
	x.Checks, x.Clients = []Check{}, []Client{}
	x.checkConfiguration()
	if x.c == nil {
		return &x.Report
	}
	x.reportStartDecisions(ctx)
	for _, w := range slices.Concat(x.c.Weaknesses(), x.start.KeyFileWeaknesses(x.c)) {
		if !w.Local {
			x.add("security", Warning, w.Fix()+" security.profile=strict rejects it at startup.", "%s: %s", w.Key, w.Text)
		}
	}
	if o.Offline {
		x.hostName, _ = os.Hostname()
	} else {
		x.hostName = x.s.HostName(ctx)
	}
	for _, l := range x.c.Broker().Listeners {
		if !l.Controller {
			x.checkListener(ctx, l)
		}
	}
	if x.c.IsLocalByDefault() {
		x.add("listener", OK, "", "%s", x.c.LocalSummary())
	}
	x.checkControllers(ctx)
	x.checkZooKeeper(ctx)
	x.checkSettingsDrift(ctx)
	x.checkHTTPListeners(ctx)
	x.checkAdminPort(ctx)
	x.checkSuperUsers()
	if err := security.CheckScramUsers(x.c); err != nil {
		x.add("sasl", Problem, "", "%v", err)
	}
	x.checkFilesCreatable()
	x.checkStorage()
	x.checkObjectStore(ctx)
	x.checkDurability()
	x.checkLimits()
	return &x.Report
}

// checkConfiguration loads the configuration, which also validates all of it.
func (x *examination) checkConfiguration() {
	c, notes, err := config.Check(x.o.Load)
	var problems config.Problems
	if errors.As(err, &problems) {
		for _, p := range problems {
			x.add("configuration", Problem, "", "%s", p.Error())
		}
	} else if err != nil {
		x.add("configuration", Problem, "", "%s", err)
	}
	for _, n := range config.Collapse(notes) {
		if n.Warn() {
			do := ""
			if n.Nearest != "" {
				do = "Perhaps " + n.Nearest + " is meant."
			}
			x.add("configuration", Warning, do, "%s", n.String())
		}
	}
	if err != nil {
		return
	}
	x.c = c
	if x.c.File() != "" {
		x.checkConfigFileMode()
	}
	x.add("configuration", OK, "", "the configuration is valid")
}

// reportStartDecisions reports the decisions of a start.
func (x *examination) reportStartDecisions(ctx context.Context) {
	asking := node.ProbeOnce
	if x.o.Offline {
		asking = node.ProbeNever
	}
	x.start = node.Decide(ctx, node.Options{Config: x.c, Extensions: extensions.All{}, Import: x.o.Import}, asking)
	for _, r := range x.start.Rejections {
		x.add(r.Area, Problem, "", "%v", r.Err)
	}
	if x.c.Broker().Encryption.KeyFile != "" || x.c.IsSet("barnabas.encryption.key.command") {
		x.add("encryption", Skipped, "", "only `barnabas key status` can show whether this node has the key that the cluster uses")
	}
	switch {
	case x.start.Store == metadata.StoreApache:
		x.add("controllers", OK, "", "the controllers are Apache Kafka's: this broker joins their cluster, and converts nothing")
	case x.start.Undecided == nil:
	case x.o.Offline:
		x.add("controllers", Skipped, "", "only the controllers know whether they are Apache Kafka's or Barnabas nodes")
	default:
		x.add("controllers", Warning, "Start the controllers, or correct their addresses and this node's credentials.",
			"a start would wait: %s", strings.ReplaceAll(x.start.Undecided.Error(), "\n", "; "))
	}
}

// checkConfigFileMode warns if the configuration file holds secrets and other users can read it.
func (x *examination) checkConfigFileMode() {
	info, err := x.s.Stat(x.c.File())
	if err != nil || info.Mode().Perm()&0o077 == 0 {
		return
	}
	for _, k := range config.Keys(config.ScopeBroker) {
		if key := k.Name; k.Sensitive() && !strings.Contains(key, "certificate") && x.configSetsKey(key) { // certificates are public
			x.add("configuration", Warning, suggest.Command("chmod 600 %s", x.c.File()).OrComment(),
				"%s holds secrets (%s) and others may read it: mode %v", x.c.File(), key, info.Mode().Perm())
			return
		}
	}
}

// configSetsKey reports whether the configuration sets the key, either directly or with a listener prefix.
func (x *examination) configSetsKey(key string) bool {
	if x.c.IsSet(key) {
		return true
	}
	for _, l := range x.c.Broker().Listeners {
		prefix := "listener.name." + strings.ToLower(l.Name) + "."
		if x.c.IsSet(prefix + key) {
			return true
		}
		mechanisms, _ := x.c.ListenerValue(l.Name, "", "sasl.enabled.mechanisms")
		for _, m := range strings.Split(mechanisms, ",") {
			if x.c.IsSet(prefix + strings.ToLower(strings.TrimSpace(m)) + "." + key) {
				return true
			}
		}
	}
	return false
}

// checkAdminPort reports a problem if the configured address of the administration port cannot be bound. It does not check the
// default address, because a broker that cannot bind the default address starts without the port.
func (x *examination) checkAdminPort(ctx context.Context) {
	const key = "barnabas.admin.listener"
	address := x.c.Broker().AdminListener
	if address == "" || x.running || !x.c.IsSet(key) {
		return
	}
	if err := x.s.Listen(ctx, address); err != nil {
		x.add("listener", Problem, "Choose another port, or turn it off: "+key+"=", "%s=%s: %v", key, address, err)
	}
}

// checkFilesCreatable checks whether the broker could create the files that it opens when it starts.
func (x *examination) checkFilesCreatable() {
	for _, key := range []string{"barnabas.audit.log.file", "barnabas.telemetry.receiver"} {
		path, _ := x.c.Value(key)
		if path == "" || path == "off" || path == "log" {
			continue
		}
		if dir := filepath.Dir(path); !x.s.Writable(dir) {
			x.add("storage", Problem, "Make the directory, owned by the broker's user.", "%s=%s: %s does not exist or is not writable", key, path, dir)
		}
	}
}

// checkSuperUsers looks for mistakes in the super users that a start accepts. Without a super user, no client could create the first ACL.
func (x *examination) checkSuperUsers() {
	a := x.c.Broker().Authorization
	if a.ClassName == "" {
		return // Examine has already reported this as a security weakness
	}
	users, err := acl.ParseSuperUsers(a.SuperUsers)
	if err != nil {
		return // reportStartDecisions has reported it
	}
	for _, u := range users {
		if strings.Contains(u.Name, ",User:") {
			x.add("acl", Warning, "Principals are separated by semicolons: a certificate's name may hold commas.", "super.users: %s is read as one principal", u)
		}
		if u.Type != "User" && !u.IsAccount() {
			x.add("acl", Warning, "Principals of connections are of type User or Account.", "super.users: no client can authenticate as %s", u)
		}
	}
	x.checkNodeAccounts(users)
	if len(users) == 0 && !a.AllowEveryoneIfNoACLFound {
		x.add("acl", Problem, "super.users=User:NAME, with an administrator's login name.",
			"ACLs are on and there is no super user: no client can create the first ACL")
		return
	}
	x.add("acl", OK, "", "%d super users", len(users))
}

// checkNodeAccounts finds the settings that still name the nodes as users, although the PAC makes them accounts.
func (x *examination) checkNodeAccounts(superUsers []auth.Principal) {
	for _, l := range x.c.Broker().Listeners {
		key := "sasl.mechanism.inter.broker.protocol"
		if l.Controller {
			key = "sasl.mechanism.controller.protocol"
		}
		mechanism, _ := x.c.ListenerValue(l.Name, "", key)
		isBetweenNodes := l.Protocol.SASL() && (l.Controller || l.InterBroker)
		if !isBetweenNodes || mechanism != auth.MechanismGSSAPI || !x.c.UsesPAC(l.Name) {
			continue
		}
		const advice, text = "Add Account:NAME@DOMAIN of the nodes.", "listener %s: the nodes log in as accounts, and %s names none"
		if !slices.ContainsFunc(superUsers, auth.Principal.IsAccount) {
			x.add("acl", Warning, advice, text, l.Name, "super.users")
		}
		nodes := x.c.NodePrincipals()
		if len(nodes) > 0 && !slices.ContainsFunc(nodes, func(p string) bool { return auth.ParsePrincipal(p).IsAccount() }) {
			x.add("acl", Problem, advice, text, l.Name, config.NodePrincipalsKey)
		}
	}
}

const (
	lowSpaceBytes = 1 << 30
	lowSpaceParts = 20 // space is also low if less than 1/20 of the disk is free
)

// checkStorage checks the data directories.
func (x *examination) checkStorage() {
	b := x.c.Broker()
	for _, dir := range b.LogDirs {
		info, err := x.s.Stat(dir)
		switch {
		case err != nil:
			parent := x.nearestExistingDir(dir)
			if !x.s.Writable(parent) {
				x.add("storage", Problem, "Make the directory, owned by the broker's user.",
					"log directory %s does not exist and cannot be created: %s is not writable", dir, parent)
				continue
			}
			x.add("storage", OK, "", "log directory %s will be created", dir)
			dir = parent
		case !info.IsDir():
			x.add("storage", Problem, "", "log directory %s is not a directory", dir)
			continue
		case !x.s.Writable(dir):
			x.add("storage", Problem, "Make the broker's user its owner.", "log directory %s is not writable for this user", dir)
			continue
		default:
			if info.Mode().Perm()&0o002 != 0 {
				x.add("storage", Warning, suggest.Command("chmod o-w %s", dir).OrComment(), "any user of this machine can write to log directory %s", dir)
			}
		}
		free, total, err := x.s.Free(dir)
		if err == nil && (free < lowSpaceBytes || free < total/lowSpaceParts) {
			x.add("storage", Warning, "", "only %d MiB are free on the disk of log directory %s", free>>20, dir)
		} else if err == nil {
			x.add("storage", OK, "", "log directory %s: %d MiB free", dir, free>>20)
		}
	}
}

// checkDurability reports whether a power failure can lose acknowledged records. The cluster and each topic can override
// the setting, and doctor does not see that. So the text says so. Otherwise an operator who has turned syncs off for the
// cluster would be told that they are on.
func (x *examination) checkDurability() {
	const key = "barnabas.durable"
	value, _ := x.c.Value(key)
	effect := "a power failure can lose acknowledged records that only this broker has, as on Apache Kafka"
	switch value {
	case "on":
		effect = "records are on the disk before they are acknowledged"
	case "auto":
		effect = "records are on the disk before they are acknowledged while no other replica is in sync"
	}
	x.add("storage", OK, "", "%s=%s, unless the cluster or the topic overrides it: %s", key, value, effect)
}

// nearestExistingDir returns dir, or the nearest directory above it that exists.
func (x *examination) nearestExistingDir(dir string) string {
	for dir != filepath.Dir(dir) { // stop at the root directory
		if _, err := x.s.Stat(dir); err == nil {
			return dir
		}
		dir = filepath.Dir(dir)
	}
	return dir
}

// wantedFiles is the limit on open files that Apache Kafka recommends for a broker.
const wantedFiles = 100_000

func (x *examination) checkLimits() {
	if !x.c.Broker().Metadata.NoBroker {
		for _, found := range health.CheckMessageMaxBytes(x.c, mempool.New(x.s.MemoryBytes)) {
			x.add("memory", Warning, "Either "+found.Advice+".", "%s", found.Detail)
		}
	}
	n, err := x.s.MaxFiles()
	switch {
	case err != nil:
	case n < wantedFiles:
		x.add("limits", Warning, "LimitNOFILE=1048576 in the systemd unit, or ulimit -n.",
			"at most %d files and connections may be open; each partition needs several, and each client connection one", n)
	default:
		x.add("limits", OK, "", "%d files and connections may be open", n)
	}
}

// bindAddress is where a listener binds.
func bindAddress(l config.Listener) string { return net.JoinHostPort(l.Host, strconv.Itoa(l.Port)) }

// advertisedAddress returns the address that the listener advertises to clients.
func (x *examination) advertisedAddress(l config.Listener) (host, port string) {
	host = cmp.Or(l.AdvertisedHost, x.hostName)
	return host, strconv.Itoa(cmp.Or(l.AdvertisedPort, l.Port))
}
