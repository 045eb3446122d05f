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
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxBatchRecords keeps a request well below the 10,000 metadata records that a controller writes for one.
const maxBatchRecords = 5000

// batches yields the changes that go into one request each.
func (p *Plan) batches() iter.Seq[[]Change] {
	return func(yield func([]Change) bool) {
		for rest := p.Changes; len(rest) > 0; {
			n, records := 1, rest[0].records()
			for ; n < min(len(rest), batchSize) && rest[n].step == rest[0].step; n++ {
				records += rest[n].records()
				if records > maxBatchRecords {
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
// password is too short. After any other error some changes may have been made, and a new plan has the rest.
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
			}
			r.passwords[change.credential.Login] = password
		}
	}
	for batch := range p.batches() {
		if len(r.problems) > 0 {
			break
		}
		if batch[0].step == deleteTopic {
			if err := c.checkStillEmpty(ctx, batch, confirmed); err != nil {
				return err
			}
		}
		if err := r.send(ctx, batch); err != nil {
			return err
		}
	}
	return r.problems.Err()
}

// passwordMinLength returns how many characters the passwords of a plan need: by the cluster's rule, and by one that the plan sets.
func (c *Cluster) passwordMinLength(ctx context.Context, p *Plan) (int, error) {
	if !slices.ContainsFunc(p.Changes, func(c Change) bool { return c.step == setCredential }) {
		return 0, nil
	}
	minLength, err := c.Admin.PasswordMinLength(ctx)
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
	deadline := time.Now().Add(c.Timeout)
	backoff := pace.Backoff{First: 20 * time.Millisecond, Max: time.Second}
	for failures := 1; ; failures++ {
		// Only a read that begins after the deadline is the last one, because a slow read may show an old state.
		isLast := time.Now().After(deadline)
		var p *Plan
		s, err := c.State(ctx, d, o)
		if err == nil {
			p, err = NewPlan(d, s, o)
		}
		if err == nil && len(p.Changes) > 0 {
			first := p.Changes[0]
			err = Problem{first.at, fmt.Sprintf("the cluster has accepted all changes, but %s %s still differs from the files", first.Kind, first.Name)}
		}
		if err == nil || isLast {
			return err
		}
		if err := pace.Sleep(ctx, backoff.After(failures)); err != nil {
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
	empty := c.emptyTopics(ctx, topics)
	var problems Problems
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		if !empty[name] {
			problems.Add(Position{}, "topic %s is not deleted: it is no longer known to be empty", name)
		}
	}
	return problems.Err()
}

// send sends or validates one batch. It notes the changes that the cluster rejects, and returns other errors.
func (r *run) send(ctx context.Context, batch []Change) error {
	switch batch[0].step {
	case alterTopicFirst, alterTopic, alterCluster, setTenantRules:
		return r.alterConfigs(ctx, batch)
	case createTopic:
		return r.createTopics(ctx, batch)
	case addPartitions:
		return r.addPartitions(ctx, batch)
	case setQuota, deleteQuota:
		return r.alterQuotas(ctx, batch)
	case addReplicas, removeReplicas:
		if r.validateOnly {
			return r.validateReplicas(ctx, batch)
		}
		return r.changeReplicas(ctx, batch)
	}
	if r.validateOnly {
		return nil
	}
	switch batch[0].step {
	case deleteTopic:
		return r.deleteTopics(ctx, batch)
	case createDeny, createAllow:
		bindings := make([]acl.Binding, len(batch))
		for i := range batch {
			bindings[i] = batch[i].acl
		}
		return r.Admin.CreateACLs(ctx, bindings)
	case deleteAllow, deleteDeny:
		filters := make([]acl.Filter, len(batch))
		for i := range batch {
			b := &batch[i].acl
			filters[i] = acl.Filter{ResourceType: b.ResourceType, ResourceName: &b.ResourceName, PatternType: b.PatternType,
				Principal: &b.Principal, Host: &b.Host, Operation: b.Operation, Permission: b.Permission}
		}
		_, err := r.Admin.DeleteACLs(ctx, filters)
		return err
	}
	for i := range batch {
		if err := r.sendOne(ctx, &batch[i]); err != nil {
			return err
		}
	}
	return nil
}

// sendOne makes a change that needs a request of its own.
func (r *run) sendOne(ctx context.Context, c *Change) error {
	login := c.credential.Login
	switch c.step {
	case setCredential:
		set := ops.ScramUpsertion{Mechanism: login.Mechanism, Iterations: int(c.credential.Iterations), Password: r.passwords[login].Reveal()}
		return r.Admin.SetScram(ctx, login.User, []ops.ScramUpsertion{set}, nil)
	case deleteCredential:
		if err := r.Admin.SetScram(ctx, login.User, nil, []kadm.ScramMechanism{login.Mechanism}); !errors.Is(err, kerr.ResourceNotFound) {
			return err
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	if c.step == setLevel {
		return c.level.Set(ctx, r.Registry)
	}
	return c.schema.register(ctx, r.Registry, true)
}

// note records the response to a change. A change that has been made already is no error: the client repeats a request whose
// response was lost, and Await finds out if the result differs.
func (r *run) note(c *Change, code int16, message *string) {
	if c == nil || code == 0 {
		return
	}
	text := ops.ResponseError(code, message, "cannot %s %s %s", c.Action, c.Kind, c.Name).Error()
	switch err := kerr.ErrorForCode(code); {
	case c.step == createTopic && errors.Is(err, kerr.TopicAlreadyExists):
	case c.step == addPartitions && errors.Is(err, kerr.InvalidPartitions) && !r.validateOnly:
	case c.step == deleteTopic && (errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.UnknownTopicID)):
	case r.validateOnly && (errors.Is(err, kerr.TopicAuthorizationFailed) || errors.Is(err, kerr.ClusterAuthorizationFailed)):
		r.lacksPermissions.Add(c.at, "%s", text)
	default:
		r.problems.Add(c.at, "%s", text)
	}
}

func byName(batch []Change) map[string]*Change {
	changes := make(map[string]*Change, len(batch))
	for i := range batch {
		changes[batch[i].Name] = &batch[i]
	}
	return changes
}

func (r *run) alterConfigs(ctx context.Context, batch []Change) error {
	kind := kmsg.ConfigResourceTypeTopic
	changes := byName(batch)
	if batch[0].Kind == "setting" { // one resource has all settings, because brokers check some of them against each other
		all := Change{Action: Update, Kind: "the settings", Name: "for all brokers", at: batch[0].at, settings: map[string]*string{}}
		for i := range batch {
			maps.Copy(all.settings, batch[i].settings)
		}
		kind, changes = kmsg.ConfigResourceTypeBroker, map[string]*Change{"": &all}
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = r.validateOnly
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
		for key, value := range changes[name].settings {
			op := kmsg.IncrementalAlterConfigOpSet
			if value == nil {
				op = kmsg.IncrementalAlterConfigOpDelete
			}
			resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Op: op, Value: value})
		}
		req.Resources = append(req.Resources, resource)
	}
	resp, err := ops.Request[*kmsg.IncrementalAlterConfigsResponse](ctx, r.Admin, req)
	if err != nil {
		return &ops.Error{Op: "cannot change settings", Err: err}
	}
	for _, resp := range resp.Resources {
		r.note(changes[resp.ResourceName], resp.ErrorCode, resp.ErrorMessage)
	}
	return nil
}

func (r *run) createTopics(ctx context.Context, batch []Change) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis, req.ValidateOnly = r.Admin.TimeoutMs, r.validateOnly
	for i := range batch {
		t := batch[i].topic
		asked := kmsg.CreateTopicsRequestTopic{Topic: t.Name, NumPartitions: cmp.Or(t.Partitions, -1), ReplicationFactor: cmp.Or(t.Replicas, -1)}
		for key, value := range batch[i].settings {
			asked.Configs = append(asked.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: value})
		}
		req.Topics = append(req.Topics, asked)
	}
	resp, err := ops.Request[*kmsg.CreateTopicsResponse](ctx, r.Admin, req)
	if err != nil {
		return &ops.Error{Op: "cannot create topics", Err: err}
	}
	changes := byName(batch)
	for _, resp := range resp.Topics {
		if r.validateOnly {
			r.newPartitions[resp.Topic] = resp.NumPartitions
		}
		r.note(changes[resp.Topic], resp.ErrorCode, resp.ErrorMessage)
	}
	return nil
}

func (r *run) addPartitions(ctx context.Context, batch []Change) error {
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.TimeoutMillis, req.ValidateOnly = r.Admin.TimeoutMs, r.validateOnly
	for i := range batch {
		req.Topics = append(req.Topics, kmsg.CreatePartitionsRequestTopic{Topic: batch[i].Name, Count: batch[i].topic.Partitions})
	}
	resp, err := ops.Request[*kmsg.CreatePartitionsResponse](ctx, r.Admin, req)
	if err != nil {
		return &ops.Error{Op: "cannot add partitions", Err: err}
	}
	changes := byName(batch)
	for _, resp := range resp.Topics {
		r.note(changes[resp.Topic], resp.ErrorCode, resp.ErrorMessage)
	}
	return nil
}

// deleteTopics deletes by id where the cluster has ids, so that it spares a topic that was created again since the plan.
func (r *run) deleteTopics(ctx context.Context, batch []Change) error {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = r.Admin.TimeoutMs
	byID := map[[16]byte]*Change{}
	for i := range batch {
		c := &batch[i]
		asked := kmsg.DeleteTopicsRequestTopic{TopicID: c.present.ID}
		if c.present.ID == [16]byte{} {
			asked.Topic = &c.Name
		}
		byID[c.present.ID] = c
		req.Topics, req.TopicNames = append(req.Topics, asked), append(req.TopicNames, c.Name)
	}
	resp, err := ops.Request[*kmsg.DeleteTopicsResponse](ctx, r.Admin, req)
	if err != nil {
		return &ops.Error{Op: "cannot delete topics", Err: err}
	}
	changes := byName(batch)
	for _, resp := range resp.Topics {
		r.note(cmp.Or(changes[*cmp.Or(resp.Topic, new(""))], byID[resp.TopicID], &batch[0]), resp.ErrorCode, resp.ErrorMessage)
	}
	return nil
}

func (r *run) alterQuotas(ctx context.Context, batch []Change) error {
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.ValidateOnly = r.validateOnly
	entries := map[Entity]int{} // an entity may be in a request only once
	changes := map[Entity]*Change{}
	for i := range batch {
		q := &batch[i].quota
		if changes[q.Entity] == nil {
			changes[q.Entity] = &Change{Action: Update, Kind: "the quotas of", Name: q.Entity.String(), at: q.At}
			entries[q.Entity] = len(req.Entries)
			var entry kmsg.AlterClientQuotasRequestEntry
			for _, part := range q.Entity.Parts() {
				entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: part.Type, Name: part.Name})
			}
			req.Entries = append(req.Entries, entry)
		}
		entry := &req.Entries[entries[q.Entity]]
		entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: q.Key, Value: q.Value, Remove: batch[i].step == deleteQuota})
	}
	resp, err := ops.Request[*kmsg.AlterClientQuotasResponse](ctx, r.Admin, req)
	if err != nil {
		return &ops.Error{Op: "cannot change quotas", Err: err}
	}
	for _, resp := range resp.Entries {
		var e Entity
		for _, part := range resp.Entity {
			e.set(part.Type, part.Name)
		}
		r.note(cmp.Or(changes[e], &batch[0]), resp.ErrorCode, resp.ErrorMessage)
	}
	return nil
}
