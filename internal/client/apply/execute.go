package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// maxBatchRecords keeps a request well below the 10,000 metadata records that a controller writes for one.
	maxBatchRecords = 5000
	// maxCreationRecords is the limit of a request that creates partitions. Its response waits until the brokers have created their
	// logs, which must not take longer than the timeout. A validation creates nothing, and checks more if it sees more topics at once.
	maxCreationRecords = 1000
)

// batches yields the changes that go into one request each.
func (p *Plan) batches(validateOnly bool) iter.Seq[[]Change] {
	return func(yield func([]Change) bool) {
		for rest := p.Changes; len(rest) > 0; {
			n, records, limit := 1, rest[0].records(), maxBatchRecords
			if !validateOnly && (rest[0].step == createTopic || rest[0].step == addPartitions) {
				limit = maxCreationRecords
			}
			for ; n < min(len(rest), rest[0].step.maxBatch()) && rest[n].step == rest[0].step; n++ {
				records += rest[n].records()
				if records > limit {
					break
				}
			}
			if !yield(rest[:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

// maxBatch returns how many changes of a step are sent together.
func (s step) maxBatch() int {
	switch s {
	case setLevel, registerSchema:
		return 1
	case setCredential, deleteCredential: // on ZooKeeper, Apache Kafka writes one user after another before it responds
		return 200
	}
	return batchSize
}

// records estimates the metadata records of a change.
func (c *Change) records() int {
	if c.topic != nil {
		return 1 + int(cmp.Or(c.topic.Partitions, 20)) + len(c.topic.Config)
	}
	return max(1, len(c.settings))
}

// run is one pass over the changes of a plan.
type run struct {
	*Cluster
	validateOnly bool
	passwords    map[Login]auth.Secret
	problems     Problems
	// lacksPermissions has the rejections of a validation that are about the user and not about the files.
	lacksPermissions Problems
	tenants          tenants          // only for a validation; without rules if it needs none
	newPartitions    map[string]int32 // only for a validation: what each new topic would get
}

// Execute makes the changes of a validated plan. It changes nothing if a confirmation or a password is missing, or a
// password is too short. After any other error p.Results says which changes were made, and a new plan has the rest.
func (c *Cluster) Execute(ctx context.Context, p *Plan, confirmed []string, getenv func(string) string) error {
	r := &run{Cluster: c, passwords: map[Login]auth.Secret{}}
	if names := p.Unconfirmed(confirmed); len(names) > 0 {
		r.problems.Add(Position{}, "nothing was changed, because the plan needs a confirmation; add %s",
			suggest.Unlogged("--confirm %s", strings.Join(names, ",")).Bare())
	}
	minLength, err := c.passwordMinLength(ctx, p)
	if err != nil {
		return err
	}
	for i := range p.Changes {
		if change := &p.Changes[i]; change.step == setCredential {
			password, err := change.credential.ReadPassword(getenv)
			if problem, ok := errors.AsType[Problem](err); ok {
				r.problems = append(r.problems, problem)
			} else if err := auth.CheckPasswordLength(change.credential.User, password.Reveal(), minLength); err != nil {
				r.problems.Add(change.at, "%v", err)
			} else if err := ops.CheckPasswordOfFile(password.Reveal()); err != nil && change.credential.Password.File != "" {
				r.problems.Add(change.at, "user %s: %v", change.credential.User, err)
			}
			r.passwords[change.credential.Login] = password
		}
	}
	if len(r.problems) > 0 {
		return r.problems.Err()
	}
	steps := &ops.Plan{}
	for batch := range p.batches(false) {
		effects := each(batch, func(c *Change) ops.Effect {
			return ops.Effect{Subject: c.Name, Text: c.Action + " " + c.Kind + " " + c.Name}
		})
		steps.Append(ops.NewPlan(effects, func(ctx context.Context, _ ops.Client) []error {
			if batch[0].step == deleteTopic {
				if err := c.checkStillEmpty(ctx, batch, confirmed); err != nil {
					return forAll(batch, err)
				}
			}
			return r.send(ctx, batch)
		}))
	}
	p.Results, _ = steps.Execute(ctx, c.Admin.AsClient(), ops.Confirmed) // note reports the errors with their positions
	errs := make([]error, len(p.Results))
	for i := range errs {
		errs[i] = p.Results[i].Err
	}
	if err := r.note(p.Changes, errs); err != nil {
		return err
	}
	return r.problems.Err()
}

// passwordMinLength returns how many characters the passwords of a plan need: by the cluster's rule, and by one that the plan sets.
func (c *Cluster) passwordMinLength(ctx context.Context, p *Plan) (int, error) {
	if !slices.ContainsFunc(p.Changes, func(c Change) bool { return c.step == setCredential }) {
		return 0, nil
	}
	minLength, err := ops.PasswordMinLength(ctx, c.Admin.AsClient())
	for i := range p.Changes {
		if text := p.Changes[i].settings[config.PasswordMinLengthKey]; text != nil {
			planned, _ := strconv.Atoi(strings.TrimSpace(*text)) // the cluster has validated it
			minLength = max(minLength, planned)
		}
	}
	return minLength, err
}

// Await returns when the cluster agrees with the declaration. Brokers learn of a change some time after the controller has
// accepted it. If there is still a difference after c.Timeout, the error names it.
func (c *Cluster) Await(ctx context.Context, d *Declaration, o Options) error {
	o.SetPasswords = nil
	return c.poll(ctx, time.Second, func() (bool, error) {
		s, err := c.State(ctx, d, o)
		if err != nil {
			return false, err
		}
		p, err := NewPlan(d, s, o)
		if err == nil && len(p.Changes) > 0 {
			first := p.Changes[0]
			err = Problem{first.at, fmt.Sprintf("the cluster has accepted all changes, but %s %s still differs from the files", first.Kind, first.Name)}
		}
		return err == nil, err
	})
}

// poll calls isDone until that is true, with pauses up to maxPause. A copy may take any time, so only errors that last for c.Timeout
// end the wait.
func (c *Cluster) poll(ctx context.Context, maxPause time.Duration, isDone func() (bool, error)) error {
	backoff := pace.Backoff{First: 20 * time.Millisecond, Max: maxPause}
	deadline := time.Now().Add(c.Timeout)
	for rounds := 1; ; rounds++ {
		// Only a read that begins after the deadline is the last one, because a slow read may show an old state.
		isLast := time.Now().After(deadline)
		done, err := isDone()
		if done || (err != nil && isLast) {
			return err
		}
		if err == nil {
			deadline = time.Now().Add(c.Timeout + maxPause)
		}
		if err := pace.Sleep(ctx, backoff.After(rounds)); err != nil {
			return err
		}
	}
}

// checkStillEmpty returns an error if a topic that is deleted without a confirmation has got records since the plan.
func (c *Cluster) checkStillEmpty(ctx context.Context, batch []Change, confirmed []string) error {
	topics := map[string]*TopicState{}
	for i := range batch {
		if !slices.Contains(confirmed, batch[i].Name) {
			topics[batch[i].Name] = batch[i].present
		}
	}
	filled := c.mayHaveRecords(ctx, topics)
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		if filled[name] {
			return &ops.Error{Op: "topic " + name + " is not deleted", Reason: "it is no longer known to be empty"}
		}
	}
	return nil
}

// send sends or validates one batch, and returns the error of each change. A change that has been made already is no error: the
// client repeats a request whose response was lost, and Await finds out if the result differs.
func (r *run) send(ctx context.Context, batch []Change) []error {
	client, first := r.Admin.AsClient(), &batch[0]
	switch first.step {
	case alterTopicFirst, alterTopic:
		return ops.AlterConfigs(ctx, client, each(batch, (*Change).edit), r.validateOnly)
	case alterCluster, setTenantRules: // one resource has all settings, because brokers check some of them against each other
		all := ops.ConfigEdit{Kind: kmsg.ConfigResourceTypeBroker}
		for i := range batch {
			all.Changes = append(all.Changes, batch[i].edit().Changes...)
		}
		return forAll(batch, ops.AlterConfigs(ctx, client, []ops.ConfigEdit{all}, r.validateOnly)[0])
	case createTopic:
		return r.createTopics(ctx, batch)
	case addPartitions:
		errs := ops.AddPartitions(ctx, client, each(batch, (*Change).growth), r.validateOnly)
		if r.validateOnly {
			return errs
		}
		return ignoring(kerr.InvalidPartitions, errs...)
	case setQuota, deleteQuota:
		return r.alterQuotas(ctx, batch)
	case addReplicas, removeReplicas:
		if r.validateOnly {
			return forAll(batch, r.validateReplicas(ctx, batch))
		}
		err := r.changeReplicas(ctx, batch)
		return forAll(batch, cmp.Or(err, r.problems.Err()))
	}
	if r.validateOnly {
		return forAll(batch, nil)
	}
	switch first.step {
	case deleteTopic:
		return ignoring(kerr.UnknownTopicOrPartition, ops.DeleteTopics(ctx, client, each(batch, (*Change).topicRef))...)
	case createDeny, createAllow:
		return ops.CreateACLs(ctx, client, each(batch, func(c *Change) acl.Binding { return c.acl }))
	case deleteAllow, deleteDeny:
		_, errs := ops.DeleteACLs(ctx, client, each(batch, func(c *Change) acl.Filter { return ops.FilterOf(c.acl) }))
		return errs
	case setCredential: // Execute has checked the length of the passwords
		return ops.AlterScram(ctx, client, each(batch, r.scramChange))
	case deleteCredential:
		return ignoring(kerr.ResourceNotFound, ops.AlterScram(ctx, client, each(batch, r.scramChange))...)
	}
	if first.step == setLevel {
		return []error{first.level.Set(ctx, r.Registry)}
	}
	return []error{first.schema.register(ctx, r.Registry, true)}
}

func (r *run) scramChange(c *Change) ops.ScramChange {
	login := c.credential.Login
	set := ops.ScramUpsertion{Mechanism: login.Mechanism, Iterations: int(c.credential.Iterations), Password: r.passwords[login].Reveal()}
	return ops.ScramChange{User: login.User, ScramUpsertion: set, IsDeletion: c.step == deleteCredential}
}

func each[T any](batch []Change, convert func(*Change) T) []T {
	all := make([]T, len(batch))
	for i := range batch {
		all[i] = convert(&batch[i])
	}
	return all
}

func forAll(batch []Change, err error) []error { return slices.Repeat([]error{err}, len(batch)) }

func ignoring(harmless error, errs ...error) []error {
	for i, err := range errs {
		if errors.Is(err, harmless) {
			errs[i] = nil
		}
	}
	return errs
}

// note records the changes that the cluster has rejected, each rejection once. It returns the first error of any other kind.
func (r *run) note(changes []Change, errs []error) error {
	isNoted := map[*ops.Error]bool{}
	for i, err := range errs {
		rejection, _ := errors.AsType[*ops.Error](err)
		switch {
		case err == nil || isNoted[rejection]:
			continue
		case rejection == nil || !errors.As(err, new(*kerr.Error)):
			return err
		case r.validateOnly && (errors.Is(err, kerr.TopicAuthorizationFailed) || errors.Is(err, kerr.ClusterAuthorizationFailed)):
			r.lacksPermissions.Add(changes[i].at, "%v", err)
		default:
			r.problems.Add(changes[i].at, "%v", err)
		}
		isNoted[rejection] = true
	}
	return nil
}

// edit returns the settings of a change of a topic, or of a setting for all brokers.
func (c *Change) edit() ops.ConfigEdit {
	e := ops.ConfigEdit{Kind: kmsg.ConfigResourceTypeTopic, Name: c.Name}
	if c.Kind == "setting" {
		e = ops.ConfigEdit{Kind: kmsg.ConfigResourceTypeBroker}
	}
	for _, key := range slices.Sorted(maps.Keys(c.settings)) {
		change := ops.ConfigChange{Op: kmsg.IncrementalAlterConfigOpSet, Key: key, Value: c.settings[key]}
		if change.Value == nil {
			change.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		e.Changes = append(e.Changes, change)
	}
	return e
}

func (c *Change) growth() ops.Growth { return ops.Growth{Topic: c.Name, Count: c.topic.Partitions} }

// topicRef has the topic's id, so that a deletion spares a topic that was created again since the plan.
func (c *Change) topicRef() ops.TopicRef { return ops.TopicRef{Name: c.Name, ID: c.present.ID} }

func (r *run) createTopics(ctx context.Context, batch []Change) []error {
	topics := each(batch, func(c *Change) *ops.NewTopic {
		t := &ops.NewTopic{Name: c.Name, Partitions: cmp.Or(c.topic.Partitions, -1), Replicas: cmp.Or(c.topic.Replicas, -1)}
		for key, value := range c.settings {
			t.Configs = append(t.Configs, [2]string{key, *value})
		}
		return t
	})
	errs := ops.CreateTopics(ctx, r.Admin.AsClient(), topics, r.validateOnly)
	if r.validateOnly {
		for _, t := range topics {
			r.newPartitions[t.Name] = t.Partitions
		}
	}
	return ignoring(kerr.TopicAlreadyExists, errs...)
}

func (r *run) alterQuotas(ctx context.Context, batch []Change) []error {
	var edits []ops.QuotaEdit
	index := map[Entity]int{} // an entity may be in a request only once
	for i := range batch {
		q := &batch[i].quota
		if _, has := index[q.Entity]; !has {
			index[q.Entity] = len(edits)
			edits = append(edits, ops.QuotaEdit{Entity: q.Entity.components()})
		}
		edit := &edits[index[q.Entity]]
		edit.Changes = append(edit.Changes, ops.QuotaChange{Key: q.Key, Value: q.Value, Remove: batch[i].step == deleteQuota})
	}
	errs := ops.AlterQuotas(ctx, r.Admin.AsClient(), edits, r.validateOnly)
	return each(batch, func(c *Change) error { return errs[index[c.quota.Entity]] })
}
