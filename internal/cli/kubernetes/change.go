package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/config/protection"
)

const (
	// voterCount is the number of pods that keep the metadata of a cluster of that size or more.
	voterCount = 3
	// sizeAnnotation of the StatefulSet has the value replicas. kubectl scale does not change it.
	sizeAnnotation = "barnabas/brokers"
	// secureSuperUsers begins super.users if security.enabled is set.
	secureSuperUsers = "User:admin;User:barnabas-node"
	// maxClaimGap is the number of missing volume claims in a row after which no further ones are looked for.
	maxClaimGap = 8
	// moveTimeout is longer than Helm or Argo CD will wait.
	moveTimeout = "24h"
)

// Parts of several rejections.
const (
	passValues      = "helm upgrade drops the earlier values unless it gets them again, or --reuse-values"
	mayBeForgotten  = "If you did not mean this change, your values were not passed: " + passValues
	securityIsFixed = "security.enabled cannot change while a cluster runs: old and new brokers could not connect"
)

// ErrRejected marks a change that would harm the cluster. A further attempt would be rejected too.
var ErrRejected = errors.New("rejected")

// Runner runs a command of this program, with its standard output in out.
type Runner func(out io.Writer, args ...string) error

// Change describes the state to which an installation, an upgrade or a rollback leads. It says nothing about the state before,
// because Helm runs the jobs of a revision again at each rollback to it.
type Change struct {
	Name      string // of the StatefulSet
	Brokers   int
	Variables Variables // of a broker; only those that say how it is protected, and how it connects to others and to ZooKeeper
	Recovers  bool      // recover.node is set
	Restores  bool      // restore.enabled is set

	PodTemplate string        // a hash
	Wait        time.Duration // for a broker that is away, before a restart of the others is rejected
}

// Variables is the environment of a container. A value that comes from a Secret is empty, or has the form ${...}.
type Variables map[string]string

type statefulSet struct {
	Metadata struct {
		Annotations       map[string]string
		CreationTimestamp time.Time
	}
	Spec struct {
		Replicas int
		Template struct {
			Spec struct {
				InitContainers []struct{ Name string }
				Containers     []struct {
					Name string
					Env  []struct{ Name, Value string }
				}
			}
		}
	}
	Status struct{ ReadyReplicas int }
}

// Before rejects a change that would stop the cluster, and empties the brokers that go. It connects to the cluster only if
// brokers go, their metadata store changes or they lose a source of groups, so that an upgrade can repair a cluster that does not
// respond.
func (c Change) Before(ctx context.Context, api *API, run Runner, out io.Writer) error {
	var set statefulSet
	err := api.get(ctx, "/apis/apps/v1/namespaces/"+api.namespace+"/statefulsets/"+c.Name, &set)
	if err != nil && !errors.Is(err, errNotFound) {
		return err
	}
	if err == nil {
		// Forgotten values change much at once. The protection comes first, because the advice of the other checks takes a change as
		// meant, and would lead to brokers that reject their start.
		if err := c.checkProtection(&set, run); err != nil {
			return err
		}
		if err := c.checkStore(&set, run); err != nil {
			return err
		}
	}
	if c.Brokers > 0 && set.size() == 0 {
		return c.checkKeptClaims(ctx, api)
	}
	if reason := c.rejection(&set); reason != "" {
		return fmt.Errorf("%w: %s", ErrRejected, reason)
	}
	if c.Brokers == 0 { // the cluster only stops
		return nil
	}
	if err := c.checkRestart(ctx, api, &set, out); err != nil {
		return err
	}
	gone, err := c.drain(set.size(), run, out)
	if err != nil || len(gone) == 0 {
		return err
	}
	return c.checkRestart(ctx, api, &set, out) // the drain may have taken hours
}

// After has the cluster forget the brokers that are gone. It connects to the cluster only if such a broker has left its volume
// claim, so a cluster that has never shrunk need not let jobs in.
func (c Change) After(ctx context.Context, api *API, run Runner, out io.Writer) error {
	size, err := c.sizeWithClaims(ctx, api)
	if err != nil {
		return err
	}
	// A broker that was still starting may have joined after Before, and got replicas.
	gone, err := c.drain(size, run, out)
	if err != nil || len(gone) == 0 {
		return err
	}
	// The volume claims stay, and with them the audit logs. The command prints that they should be kept.
	return run(out, slices.Concat([]string{"cluster", "remove"}, gone, []string{"--leave-audit-log", "--execute", "--wait", moveTimeout})...)
}

// checkKeptClaims rejects the start of a cluster without a broker that has a volume claim. No cluster runs yet, so that broker cannot
// be emptied. With replicas=1 and an empty first volume, the pod would even create a second cluster.
func (c Change) checkKeptClaims(ctx context.Context, api *API) error {
	size, err := c.sizeWithClaims(ctx, api)
	if err != nil || size == c.Brokers {
		return err
	}
	return fmt.Errorf("%w: the volume claim data-%s-%d exists, and its broker would not start: set replicas=%d. "+
		"Delete the claim only if that broker was removed from the cluster, or if its data is no longer wanted",
		ErrRejected, c.Name, size-1, max(size, voterCount))
}

// sizeWithClaims returns the number of brokers that includes c.Brokers and each broker that has a volume claim.
func (c Change) sizeWithClaims(ctx context.Context, api *API) (int, error) {
	size := c.Brokers
	for id := size; id < size+maxClaimGap; id++ {
		err := api.get(ctx, fmt.Sprintf("/api/v1/namespaces/%s/persistentvolumeclaims/data-%s-%d", api.namespace, c.Name, id), new(struct{}))
		switch {
		case err == nil:
			size = id + 1
		case !errors.Is(err, errNotFound):
			return 0, err
		}
	}
	return size, nil
}

// drain empties the brokers from c.Brokers up to size that have joined the cluster. It returns their ids, and those of which the
// cluster only remembers that they were drained.
func (c Change) drain(size int, run Runner, out io.Writer) (ids []string, err error) {
	if size <= c.Brokers {
		_, err := fmt.Fprintln(out, "no broker goes")
		return nil, err
	}
	type broker struct{ ID int }
	var status struct {
		Brokers []broker
		Drained []int
	}
	if err := run.decode(&status, "cluster", "status"); err != nil {
		return nil, err
	}
	var forgotten []string
	for id := c.Brokers; id < size; id++ {
		if slices.Contains(status.Brokers, broker{id}) {
			ids = append(ids, strconv.Itoa(id))
		} else if slices.Contains(status.Drained, id) {
			forgotten = append(forgotten, strconv.Itoa(id))
		}
	}
	if len(ids) == 0 {
		_, err := fmt.Fprintf(out, "the cluster has no broker from %d to %d\n", c.Brokers, size-1)
		return forgotten, err
	}
	return slices.Concat(ids, forgotten), run(out, slices.Concat([]string{"cluster", "drain"}, ids, []string{"--execute", "--wait", moveTimeout})...)
}

// rejection returns why the StatefulSet must not be changed, or "".
func (c Change) rejection(set *statefulSet) string {
	const reinstall = "Run helm uninstall, which keeps the volumes, and install it again with all your values"
	size, present := set.size(), set.variables()
	isStopped := set.Spec.Replicas == 0
	switch {
	case size >= voterCount && c.Brokers < voterCount:
		return fmt.Sprintf("a cluster of %d brokers keeps three at least, for its replicas and its metadata: replicas=%d is too few. %s",
			size, c.Brokers, mayBeForgotten)
	case isStopped && c.Brokers > 0 && c.Brokers < size:
		return fmt.Sprintf("the cluster is stopped, so no broker can be emptied: start it with replicas=%d first", size)
	case c.Recovers && set.Status.ReadyReplicas > 0:
		return "recover.node is set, and brokers run. After a recovery, remove the section recover. Before it, set only recover.name, and delete the pods"
	case c.Restores && !set.restores() && set.Status.ReadyReplicas > 0:
		return "restore.enabled would stop the brokers that run, because a restore overwrites nothing. " +
			"A restore needs a new installation without volume claims"
	case !set.isRolling():
		return ""
	case present.isSecure() && !c.Variables.isSecure():
		return securityIsFixed + ". " + mayBeForgotten + ". If you do want to turn it off, each broker needs " + protection.Key + ". " + reinstall
	case present.isSecure() != c.Variables.isSecure():
		return securityIsFixed + ". " + reinstall
	}
	if listener := c.Variables.interBrokerListener(); present.lacks(listener) {
		return fmt.Sprintf("new brokers would connect to the listener %s, which the running ones lack. %s. Otherwise add it in one upgrade, "+
			"and set inter.broker.listener.name in config to it only in the next. Or: %s", listener, mayBeForgotten, reinstall)
	}
	if listener := present.interBrokerListener(); c.Variables.lacks(listener) {
		return fmt.Sprintf("the running brokers connect to the listener %s, which new ones would lack. %s. Otherwise change "+
			"inter.broker.listener.name in one upgrade, and remove the listener only in the next. Or: %s", listener, mayBeForgotten, reinstall)
	}
	return ""
}

// size returns the number of brokers that may have data.
func (s *statefulSet) size() int {
	declared, _ := strconv.Atoi(s.Metadata.Annotations[sizeAnnotation])
	return max(declared, s.Spec.Replicas)
}

// isRolling reports whether old and new brokers will run at the same time.
func (s *statefulSet) isRolling() bool { return s.Spec.Replicas > 1 && s.Status.ReadyReplicas > 0 }

// restores reports whether the pods have restore.enabled.
func (s *statefulSet) restores() bool {
	return slices.Contains(s.Spec.Template.Spec.InitContainers, struct{ Name string }{"restore"})
}

func (s *statefulSet) variables() Variables {
	variables := Variables{}
	for _, container := range s.Spec.Template.Spec.Containers {
		if container.Name != "broker" {
			continue
		}
		for _, v := range container.Env {
			variables[v.Name] = v.Value
		}
	}
	return variables
}

func (v Variables) isSecure() bool {
	return strings.HasPrefix(v["KAFKA_SUPER_USERS"]+";", secureSuperUsers+";")
}

// listeners returns the entries NAME:PROTOCOL, or nothing if they are not known.
func (v Variables) listeners() []string {
	protocols := v["KAFKA_LISTENER_SECURITY_PROTOCOL_MAP"]
	if strings.Contains(protocols, "${") {
		return nil
	}
	return config.SplitCSV(strings.ToUpper(protocols))
}

// interBrokerListener returns an entry of listeners, or "" if it is not known.
func (v Variables) interBrokerListener() string {
	for _, l := range v.listeners() {
		if strings.HasPrefix(l, strings.ToUpper(v["KAFKA_INTER_BROKER_LISTENER_NAME"])+":") {
			return l
		}
	}
	return ""
}

// lacks reports whether a listener is known to be missing.
func (v Variables) lacks(listener string) bool {
	return listener != "" && len(v.listeners()) > 0 && !slices.Contains(v.listeners(), listener)
}
