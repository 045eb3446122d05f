package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/probe"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// Names of the files in the output directory of `cluster plan`. That directory also has one subdirectory per node.
const (
	defaultPlanDir = "cluster"
	commonFile     = "common.properties" // the secret settings that all nodes share
	adminFile      = "admin.properties"
	nodeFile       = "server.properties"
	nodeKeyFile    = "broker.pem"
	auditKeyFile   = "audit.key" // of the chains of the audit logs; the same for all nodes
)

const defaultLogDirs = "/var/lib/barnabas"

// plannedValidity is how long the certificates of brokers are valid.
const plannedValidity = 2 * 365 * 24 * time.Hour

func clusterPlanCommand() *command {
	var hosts, racks, givenLogDirs, zooKeeper, zooKeeperCA, zooKeeperLogin string
	secure, isChosen := true, false
	out := defaultPlanDir
	return &command{
		name: "plan", summary: "Write the configuration of every machine of a new cluster, and show the commands that start it",
		detail: `
A new cluster has TLS, passwords and ACLs, unless you give --secure=false. An existing plan keeps its mode. With
--zookeeper, or if a broker without a login runs on one of the hosts, you must give --secure or --secure=false. The
command looks for such a broker only if it has neither flag; apart from that, it only writes files.
Clients connect to PORT (default: 9092), controllers to PORT+1, and secure brokers to each other at PORT+2. Each
node has the web console at port 9645, which asks for a login if the cluster is secure.
Keep the output directory: it holds the cluster's secrets and, if it is secure, a certificate authority and the
administrator's password. If you run the command again with more hosts, it adds their files and leaves the existing
ones unchanged. To correct a plan, delete its directory first.
Several hosts in 127.0.0.x, such as 127.0.0.1,127.0.0.2, run on this machine for a trial. They keep their data in
the output directory, and have the schema registry at PORT+3.
With --zookeeper, an existing ensemble keeps the metadata. With --secure too, the brokers connect to it by TLS with their
certificates, so it must trust certs/ca.pem of the output directory.`,
		flags: func(f *cmdline.FlagSet) {
			f.String(&hosts, "hosts", 0, "HOST[:PORT],...", "names or addresses at which clients and other nodes reach the machines")
			f.String(&racks, "racks", 0, "RACK,...", "the rack or zone of each host")
			f.Bool(&secure, "secure", 0, "TLS, passwords and ACLs (default for a new plan); --secure=false lets every client do everything")
			f.NoteGiven(&isChosen)
			f.String(&givenLogDirs, "log-dirs", 0, "DIR,...", "data directories on each machine (default: "+defaultLogDirs+")")
			f.NotEmpty()
			f.String(&zooKeeper, "zookeeper", 0, "HOST:PORT,.../PATH", "keep the metadata in this ZooKeeper ensemble, below PATH")
			f.NotEmpty()
			f.String(&zooKeeperCA, "zookeeper-ca", 0, "FILE", "use TLS to ZooKeeper, and trust this PEM file (default with --secure: the cluster's CA)")
			f.NotEmpty()
			f.String(&zooKeeperLogin, "zookeeper-login", 0, "FILE", "log in to ZooKeeper by SASL, with the section Client of this JAAS file")
			f.NotEmpty()
			f.String(&out, "out", 0, "DIR", "directory to write to (default: "+defaultPlanDir+")")
			f.NotURL()
		},
		run: func(e *env, _ []string) error {
			nodes, err := parsePlannedHosts(cmdline.SplitList(hosts), cmdline.SplitList(racks))
			if err != nil {
				return err
			}
			logDirs := cmp.Or(givenLogDirs, defaultLogDirs)
			if dirs := cmdline.SplitList(logDirs); len(dirs) == 0 ||
				slices.ContainsFunc(dirs, func(d string) bool { return !filepath.IsAbs(d) || strings.ContainsAny(d, "\\\n\r") }) {
				return cmdline.Usagef("--log-dirs must list absolute paths")
			}
			dir, err := filepath.Abs(out)
			if err != nil {
				return err
			}
			w := planWriter{dir: dir, shown: filepath.Clean(out), nodePlan: nodePlan{secure: secure, logDirs: logDirs}}
			if w.ensemble, err = readEnsemble(zooKeeper, zooKeeperCA, zooKeeperLogin); err != nil {
				return err
			}
			_, err = os.Stat(dir)
			if errors.Is(err, fs.ErrNotExist) {
				if !isChosen {
					if err := e.checkSecureFits(nodes, zooKeeper); err != nil {
						return err
					}
				}
				err = w.planNewCluster(nodes)
			} else if err == nil {
				err = w.addNodes(nodes, givenLogDirs, isChosen)
			}
			if errors.As(err, new(*session.Failure)) {
				return err
			} else if err != nil {
				return &session.Failure{What: "cannot write the plan", Cause: err}
			}
			return w.printSummary(e)
		},
	}
}

// openNodeTimeout limits the search for a running node. A machine that has none yet may drop the connection's packets.
const openNodeTimeout = 3 * time.Second

// checkSecureFits returns an error if the user has to say whether a new plan is secure. A secure plan needs TLS from ZooKeeper, which
// an ensemble may lack. And its files would shut out the present clients of a node that runs without a login.
func (e *env) checkSecureFits(nodes []plannedNode, zooKeeper string) error {
	if zooKeeper != "" {
		return cmdline.Usagef("--zookeeper needs --secure, with which the ensemble must have TLS, or --secure=false, which lets every client do everything")
	}
	ctx, cancel := context.WithTimeout(e.Ctx, openNodeTimeout)
	defer cancel()
	isOpen, _ := ops.AskEach(nodes, func(n plannedNode) (bool, error) { // a host that does not respond has no open node
		r, err := probe.Ask(ctx, e.Network, n.address())
		return err == nil && r.Kafka && !r.SASL && !r.ClientCertIsRequired, err
	})
	if i := slices.Index(isOpen, true); i >= 0 {
		return &session.Failure{What: "a broker without a login runs at " + nodes[i].address(),
			Advice: "Give --secure=false to keep its clients working, or --secure, after which each client needs TLS and a password."}
	}
	return e.Ctx.Err()
}

// planWriter writes the directory of a plan.
type planWriter struct {
	nodePlan
	dir   string // the absolute path of the output directory
	shown string // dir as the user spelled it, for messages
	ca    *tlsconf.DevCA

	nodes []plannedNode // all nodes of the cluster
	added []plannedNode // nodes whose files were written
	kept  []plannedNode // nodes that already had their files
	grown bool          // an existing plan is being extended
}

// noAutoCreation keeps a running client from taking the name of a deleted topic.
const noAutoCreation = "auto.create.topics.enable=false"

// planNewCluster writes the plan of a new cluster. The directory is created atomically, by renaming a temporary one.
func (w *planWriter) planNewCluster(nodes []plannedNode) error {
	w.size = len(nodes)
	if w.runsInPlace(nodes) {
		w.localDir = w.dir
	}
	w.assignRoles(nil, nodes)
	if err := os.MkdirAll(filepath.Dir(w.dir), 0o755); err != nil {
		return err
	}
	temporary, err := os.MkdirTemp(filepath.Dir(w.dir), ".barnabas-plan")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temporary) //nolint:errcheck // cleanup of a temporary directory
	secret := make([]byte, 32)
	rand.Read(secret)
	w.common = "barnabas.cluster.secret=" + hex.EncodeToString(secret) + "\n" + w.ensemble.properties(w.secure)
	if w.size > 1 || w.secure {
		w.common += noAutoCreation + "\n"
	}
	if err := writeSecretFiles(temporary, w.ensemble.files); err != nil {
		return err
	}
	if w.secure {
		if err := w.createCAAndAdminCredentials(temporary, nodes); err != nil {
			return err
		}
		if _, err := keys.CreateFile(filepath.Join(temporary, auditKeyFile)); err != nil {
			return err
		}
		if err := w.readAuditKey(temporary); err != nil {
			return err
		}
	}
	if err := os.WriteFile(filepath.Join(temporary, commonFile), []byte(w.common), 0o600); err != nil {
		return err
	}
	for i := range nodes {
		if err := w.writeNode(filepath.Join(temporary, nodes[i].Host), &nodes[i]); err != nil {
			return err
		}
	}
	w.nodes, w.added = nodes, nodes
	return os.Rename(temporary, w.dir)
}

// assignRoles gives the added nodes their ids, and makes some of them voters.
func (w *planWriter) assignRoles(before, added []plannedNode) {
	next := int32(1)
	for _, n := range before {
		next = max(next, n.ID+1)
	}
	voters := chooseVoters(before, added)
	for i := range added {
		n := &added[i]
		n.ID, n.Votes = next+int32(i), slices.Contains(voters, i) && w.ensemble.connect == ""
		if n.Votes {
			w.voters = append(w.voters, n.voterEntry())
		}
	}
}

// createCAAndAdminCredentials creates the certificate authority and the administrator's SCRAM credentials.
func (w *planWriter) createCAAndAdminCredentials(dir string, nodes []plannedNode) (err error) {
	certs := certDir{dir: filepath.Join(dir, defaultCADir)}
	if w.ca, err = certs.makeAuthority("Barnabas cluster CA"); err != nil {
		return err
	}
	password := rand.Text()
	users, err := auth.ParseScramUsers(fmt.Sprintf("SCRAM-SHA-512=[name=%s,iterations=%d,password=%s]", adminName, ops.UserIterations, password))
	if err != nil {
		return err
	}
	w.common += fmt.Sprintf("# The first start creates the administrator, once. Anyone who reads this line can log in as admin.\n"+
		"barnabas.scram.users=SCRAM-SHA-512=[name=%s,iterations=%d,salt=\"%s\",saltedpassword=\"%s\"]\n",
		adminName, ops.UserIterations, base64.StdEncoding.EncodeToString(users[0].Salt), base64.StdEncoding.EncodeToString(users[0].SaltedPassword()))
	text := fmt.Sprintf(`# The administrator, for --command-config of barnabas and of Kafka's commands.
bootstrap.servers=%s
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=%s
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="%s" password="%s";
`, addressesOf(nodes), filepath.Join(w.dir, defaultCADir, caFile), adminName, password)
	return os.WriteFile(filepath.Join(dir, adminFile), []byte(text), 0o600)
}

// readAuditKey reads the plan's key for audit logs, if it has one. A node that is added to a plan without a key gets none, because the
// cluster gives no replicas to a broker whose audit settings differ.
func (w *planWriter) readAuditKey(dir string) (err error) {
	if w.auditKey, err = textfile.Read(filepath.Join(dir, auditKeyFile), textfile.MaxBytes, textfile.AsIs); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// writeNode writes the files of one machine into a directory that does not exist.
func (w *planWriter) writeNode(dir string, n *plannedNode) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	secrets := map[string][]byte{nodeFile: []byte(w.properties(n))}
	maps.Copy(secrets, w.ensemble.files)
	if w.secure {
		// Use the same names as `barnabas cert server barnabas-node HOST`, so that the certificate can be renewed with that
		// command: a running broker does not reload a certificate with different names.
		pair, err := w.ca.Issue(tlsconf.DevCertificate{CommonName: nodeName, Hosts: []string{nodeName, n.Host},
			Server: true, Client: true, Validity: plannedValidity})
		if err != nil {
			return err
		}
		secrets[nodeKeyFile] = pair.Joined()
		if err := os.WriteFile(filepath.Join(dir, caFile), w.ca.Certificate(), 0o644); err != nil {
			return err
		}
	}
	if w.auditKey != nil {
		secrets[auditKeyFile] = w.auditKey
	}
	return writeSecretFiles(dir, secrets)
}

// writeSecretFiles writes files that only their owner may read.
func writeSecretFiles(dir string, files map[string][]byte) error {
	for name, data := range files {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// addNodes adds nodes to a cluster that was planned before. givenLogDirs is empty without --log-dirs, and isChosen is true
// if the command line has --secure, with either value.
func (w *planWriter) addNodes(nodes []plannedNode, givenLogDirs string, isChosen bool) error {
	common, err := textfile.Read(filepath.Join(w.dir, commonFile), textfile.MaxBytes, textfile.AsIs)
	if errors.Is(err, fs.ErrNotExist) {
		return &session.Failure{What: w.shown + " already exists and does not contain a plan", Advice: "Use --out to name a new directory."}
	} else if err != nil {
		return err
	}
	w.common, w.grown = string(common), true
	planned := strings.Contains(w.common, "\nbarnabas.scram.users=")
	if isChosen && w.secure != planned {
		return &session.Failure{What: fmt.Sprintf("the cluster in %s was planned with --secure=%t", w.shown, planned),
			Advice: "Leave the flag out to keep that mode. --out names another directory, for a new cluster."}
	}
	w.secure = planned
	if err := errors.Join(w.loadEnsemble(), w.readAuditKey(w.dir)); err != nil {
		return err
	}
	before, err := w.readNodes()
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if i := slices.IndexFunc(before, func(b plannedNode) bool { return b.Host == n.Host }); i >= 0 {
			w.kept = append(w.kept, before[i])
			continue
		}
		w.added = append(w.added, n)
	}
	w.assignRoles(before, w.added)
	w.nodes = append(before, w.added...)
	w.size = len(w.nodes)
	if w.runsInPlace(w.nodes) {
		w.localDir = w.dir
	}
	if err := w.checkNoCorrection(nodes, before, givenLogDirs); err != nil || len(w.added) == 0 {
		return err
	}
	if len(before) < 3 {
		return &session.Failure{What: "the cluster in " + w.shown + " was planned for " +
			ops.FormatCount(len(before), "node") + ", and its settings depend on that number",
			Advice: "Rename that directory, make a new plan for all nodes, and list the existing hosts first. " +
				"Each node needs its new file; docs/guides/cluster.md has the steps."}
	}
	if w.secure {
		if w.ca, err = (&certDir{dir: filepath.Join(w.dir, defaultCADir)}).load(); err != nil {
			return err
		}
	}
	temporary, err := os.MkdirTemp(w.dir, ".new")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temporary) //nolint:errcheck // cleanup of a temporary directory
	for i := range w.added {
		n := &w.added[i]
		if err := w.writeNode(filepath.Join(temporary, n.Host), n); err != nil {
			return err
		}
		if err := os.Rename(filepath.Join(temporary, n.Host), filepath.Join(w.dir, n.Host)); err != nil {
			return err // Rename does not replace a directory that contains files
		}
	}
	return nil
}

// checkNoCorrection rejects a command line that seems to correct the existing plan. The files of a planned node never
// change, because the node may be running, so the mistake would stay in the plan.
func (w *planWriter) checkNoCorrection(listed, before []plannedNode, givenLogDirs string) error {
	reject := func(why, otherwise string) error {
		return &session.Failure{What: "the plan in " + w.shown + " cannot be corrected", Why: why,
			Advice: "If no node has started yet, delete " + w.shown + " and plan again. " + otherwise}
	}
	const edit = "Otherwise edit the node's " + nodeFile + "."
	var leftOut []string
	for _, old := range before {
		i := slices.IndexFunc(listed, func(n plannedNode) bool { return n.Host == old.Host })
		switch {
		case i < 0:
			leftOut = append(leftOut, old.Host)
		case listed[i].hasPort && listed[i].Port != old.Port:
			return reject(fmt.Sprintf("%s has port %d there", old.Host, old.Port), edit)
		case listed[i].Rack != "" && listed[i].Rack != old.Rack:
			return reject(fmt.Sprintf("%s has rack %q there", old.Host, old.Rack), edit)
		case givenLogDirs != "" && givenLogDirs != old.logDirs:
			return reject(fmt.Sprintf("%s has log.dirs=%s there", old.Host, old.logDirs), edit)
		}
	}
	if len(leftOut) > 0 && len(w.kept) > 0 && len(w.added) > 0 {
		return reject("it has "+strings.Join(leftOut, ",")+", which --hosts leaves out", "To add nodes, list only the new hosts, or all hosts.")
	}
	return nil
}

// readNodes reads the nodes of an existing plan from their server.properties, and determines which of them are voters.
func (w *planWriter) readNodes() ([]plannedNode, error) {
	dir := os.DirFS(w.dir)
	paths, err := fs.Glob(dir, "*/"+nodeFile)
	if err != nil {
		return nil, err
	}
	var nodes []plannedNode
	voters := map[string]string{} // by id
	for _, path := range paths {
		data, err := fs.ReadFile(dir, path)
		if err != nil {
			return nil, err
		}
		properties, err := config.ParseProperties(data)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		n := plannedNode{Host: filepath.Base(filepath.Dir(path))}
		for _, p := range properties {
			switch p.Name {
			case "node.id":
				id, _ := strconv.ParseInt(p.Value, 10, 32)
				n.ID = int32(id)
			case "log.dirs":
				n.logDirs = p.Value
			case "broker.rack":
				n.Rack = p.Value
			case "advertised.listeners": // the listener for clients comes first
				first, _, _ := strings.Cut(p.Value, ",")
				n.Port, _ = strconv.Atoi(first[strings.LastIndexByte(first, ':')+1:])
			case "controller.quorum.voters": // nodes that were added later list more voters
				for _, voter := range cmdline.SplitList(p.Value) {
					id, _, _ := strings.Cut(voter, "@")
					voters[id] = voter
				}
			}
		}
		if n.ID <= 0 || n.Port <= 0 {
			return nil, fmt.Errorf("%s has no node.id, or no port in advertised.listeners", path)
		}
		nodes = append(nodes, n)
	}
	slices.SortFunc(nodes, func(a, b plannedNode) int { return int(a.ID) - int(b.ID) })
	for i := range nodes { // voters that were removed from the cluster have no files here, so they are left out
		if voter := voters[formatNumber(nodes[i].ID)]; voter != "" {
			nodes[i].Votes = true
			w.voters = append(w.voters, voter)
		}
	}
	return nodes, nil
}

func addressesOf(nodes []plannedNode) string {
	var list []string
	for _, n := range nodes {
		list = append(list, n.address())
	}
	return strings.Join(list, ",")
}
