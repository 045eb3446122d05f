package admin

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// administrative is the set of APIs whose requests change the cluster.
var administrative = map[int16]bool{
	protocol.KeyCreateTopics: true, protocol.KeyDeleteTopics: true, protocol.KeyDeleteRecords: true, protocol.KeyCreateACLs: true,
	protocol.KeyDeleteACLs: true, protocol.KeyAlterConfigs: true, protocol.KeyAlterReplicaLogDirs: true, protocol.KeyCreatePartitions: true,
	protocol.KeyDeleteGroups: true, protocol.KeyElectLeaders: true, protocol.KeyIncrementalAlterConfigs: true,
	protocol.KeyAlterPartitionReassignments: true, protocol.KeyOffsetDelete: true, protocol.KeyAlterClientQuotas: true,
	protocol.KeyAlterUserSCRAMCredentials: true, protocol.KeyUpdateFeatures: true, protocol.KeyCreateDelegationToken: true,
	protocol.KeyRenewDelegationToken: true, protocol.KeyExpireDelegationToken: true, protocol.KeyUnregisterBroker: true,
	protocol.KeyUnregisterController: true, protocol.KeyRemoveRaftVoter: true, protocol.KeyAlterShareGroupOffsets: true,
	protocol.KeyDeleteShareGroupOffsets: true,
}

// IsAdministrative reports whether requests of an API change the cluster.
func IsAdministrative(key int16) bool { return administrative[key] }

// isAdministrative reports whether a request changes the cluster on behalf of an administrator. WriteTxnMarkers counts
// only if it does not come from another broker: brokers send it whenever a producer ends a transaction.
func (h *Handlers) isAdministrative(r *network.Request) bool {
	switch r.Key {
	case protocol.KeyProduce, protocol.KeyFetch: // too frequent for a lookup
		return false
	case protocol.KeyWriteTxnMarkers:
		return !h.isFromOtherBroker(r)
	case protocol.KeyOffsetCommit:
		return request.ClientOf(r).Reset.IsCertain
	}
	return administrative[r.Key]
}

// isFromOtherBroker reports whether a request comes from another broker. Without a cluster secret, other brokers are recognized by
// listener and client id, so an administrator with ClusterAction could pose as a broker.
func (h *Handlers) isFromOtherBroker(r *network.Request) bool {
	if hasProved := h.HasProvedSecret(r.Session); hasProved || h.UsesClusterSecret {
		return hasProved
	}
	l := h.Config().Broker().Listeners.InterBroker()
	name, ok := strings.CutPrefix(r.ClientID, "broker-")
	if !ok || l == nil || r.Session.Listener.Name() != l.Name {
		return false
	}
	id, err := strconv.ParseInt(strings.TrimSuffix(name, "-txn-marker-sender"), 10, 32) // Apache's brokers add this suffix
	return err == nil && int32(id) != h.NodeID && h.Image().Broker(int32(id)) != nil &&
		h.Access.Authorize(r.Session.Principal, r.Session.Host, acl.ClusterAction, acl.Cluster()).Allowed
}

// lacksAllMutatingPermissions reports whether the client lacks every permission with which a request of this API could change something.
func (h *Handlers) lacksAllMutatingPermissions(r *network.Request) bool {
	switch r.Key {
	case protocol.KeyCreateDelegationToken, protocol.KeyRenewDelegationToken, protocol.KeyExpireDelegationToken:
		return !h.opts.Tokens.Enabled() || !mayManageTokens(r) // a client needs no ACL for its own tokens
	}
	for _, permission := range h.Permissions[network.Slot(r.Key)] {
		switch op := permission.Operation; {
		case op == acl.Describe, op == acl.DescribeConfigs, op == acl.Read && permission.Resource == acl.TopicResource:
			// Ignore these permissions: none of them alone lets a client change anything.
		case permission.Resource == acl.ClusterResource:
			if h.Decide(r, op, acl.Cluster()).Allowed {
				return false
			}
		case h.ACLs != nil && h.ACLs.Options().AllowEveryoneIfNoACLFound, h.DecideAny(r, op, permission.Resource).Allowed:
			return false
		}
	}
	return true
}

// AuditBegin records an administrative request before it is executed, if barnabas.audit.fail.closed is set. If it
// returns an error, the request must not be executed.
func (h *Handlers) AuditBegin(r *network.Request) error {
	if !h.Audit.FailClosed() || !h.isAdministrative(r) {
		return nil
	}
	e := request.Event(r, audit.Administration, audit.Begun)
	e.Changes, e.NoPermission = requestedChangesForAudit(h.withTopicNames(r.Msg)), h.lacksAllMutatingPermissions(r)
	h.nameTopicsDeletedByID(e.Changes, r.Msg, nil)
	return h.Record(r, e)
}

// AuditEnd records the outcome of an administrative request.
func (h *Handlers) AuditEnd(r *network.Request, resp kmsg.Response) {
	var reset request.Reset
	if r.Key == protocol.KeyOffsetCommit {
		reset = request.ClientOf(r).Reset
	}
	if !h.isAdministrative(r) && reset.Late == nil {
		return
	}
	e := request.Event(r, audit.Administration, audit.Succeeded)
	e.Changes, e.Repeated = requestedChangesForAudit(h.withTopicNames(r.Msg)), reset.Omitted
	h.nameTopicsDeletedByID(e.Changes, r.Msg, resp)
	if r.AuditedToken != "" { // a request about a token has one change
		e.Changes[0].Resource += ":" + r.AuditedToken
	}
	codes := map[protocol.ErrorCode]int{}
	parts := countErrorCodes(reflect.ValueOf(resp), codes)
	denied := codes[protocol.ErrTopicAuthorizationFailed] + codes[protocol.ErrGroupAuthorizationFailed] + codes[protocol.ErrClusterAuthorizationFailed] +
		codes[protocol.ErrDelegationTokenAuthorizationFailed]
	if parts > 0 && parts == denied {
		return // each denial has its own event, and repeated denials must not fill the disk
	}
	if failed := parts - codes[protocol.None]; failed > 0 {
		markRejectedChanges(e.Changes, resp)
		e.Outcome = audit.Failed
		e.Reason = fmt.Sprintf("%d of %d parts failed", failed, parts)
		for code := protocol.ErrorCode(-1); code < 200; code++ {
			if codes[code] > 0 && code != protocol.None {
				e.Reason += fmt.Sprintf(", %d with %s", codes[code], code.Error())
			}
		}
	}
	// Events with NoPermission may be dropped by the rate limit, so set it only if the response also shows that nothing changed.
	// The permissions alone do not prove that, because the request may just have removed its own client's permissions.
	e.NoPermission = codes[protocol.None]+codes[protocol.ErrRequestTimedOut] == 0 && h.lacksAllMutatingPermissions(r)
	e.Changes = append(e.Changes, aclsDeletedByPattern(e.Changes, resp)...)
	e.HasNoEffect = isValidateOnly(r.Msg) || !slices.ContainsFunc(slices.Collect(maps.Keys(codes)), mayHaveEffect)
	if reset.Late != nil {
		h.recordIfReset(e, reset.Late)
		return
	}
	h.Audit.RecordAsync(e)
}

// recordIfReset records the event of a commit if that turns out to be a reset. It does not wait.
func (h *Handlers) recordIfReset(e audit.Event, verdict <-chan int64) {
	h.wg.Go(func() {
		omitted, isReset := <-verdict
		if isReset {
			e.Repeated = omitted
			h.Audit.RecordAsync(e)
		}
	})
}

// withTopicNames returns a copy of an OffsetCommit request that has the names for its topic ids. Other requests stay as they are.
func (h *Handlers) withTopicNames(msg kmsg.Request) kmsg.Request {
	req, isCommit := msg.(*kmsg.OffsetCommitRequest)
	if !isCommit {
		return msg
	}
	named := *req
	named.Topics = slices.Clone(req.Topics)
	for i, t := range named.Topics {
		if topic := h.Image().TopicByID(t.TopicID); topic != nil {
			named.Topics[i].Topic = topic.Name
		}
	}
	return &named
}

// nameTopicsDeletedByID puts the names of topics into the changes of a DeleteTopics request that has their ids. After the
// deletion only the response has a name, so a reader of the log could not find it out. resp is nil before the deletion.
func (h *Handlers) nameTopicsDeletedByID(changes []audit.Change, msg kmsg.Request, resp kmsg.Response) {
	req, isDeletion := msg.(*kmsg.DeleteTopicsRequest)
	if !isDeletion {
		return
	}
	namesByID := map[[16]byte]string{}
	if resp, ok := resp.(*kmsg.DeleteTopicsResponse); ok {
		for _, t := range resp.Topics {
			if t.ErrorCode == 0 { // a rejection can repeat a name that the client has chosen
				namesByID[t.TopicID] = deref(t.Topic)
			}
		}
	}
	image := h.Image()
	for i, t := range topicsToDelete(req) {
		name := namesByID[t.TopicID]
		if topic := image.TopicByID(t.TopicID); topic != nil {
			name = topic.Name
		}
		if t.Topic == nil && t.TopicID != [16]byte{} && name != "" {
			changes[i] = audit.Change{Resource: "Topic:" + name, What: "delete, id=" + protocol.UUID(t.TopicID).String()}
		}
	}
}

// countErrorCodes counts the error codes in all parts of a response.
func countErrorCodes(v reflect.Value, codes map[protocol.ErrorCode]int) (parts int) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			parts = countErrorCodes(v.Elem(), codes)
		}
	case reflect.Slice:
		for i := range v.Len() {
			parts += countErrorCodes(v.Index(i), codes)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Name == "ErrorCode" {
				codes[protocol.ErrorCode(v.Field(i).Int())]++
				parts++
				continue
			}
			parts += countErrorCodes(v.Field(i), codes)
		}
	}
	return parts
}

const redacted = "[redacted]"

// requestedChangesForAudit returns the changes that an administrative request asks for. It copies only the fields listed here, so that no
// secret gets into an audit event. For a credential it omits the salt and the password. For a setting it includes the value
// only if the key is known not to hold a secret.
func requestedChangesForAudit(msg kmsg.Request) []audit.Change {
	var changes []audit.Change
	prefix := ""
	if isValidateOnly(msg) {
		prefix = "validate only: "
	}
	add := func(resource, what string) {
		changes = append(changes, audit.Change{Resource: resource, What: prefix + what})
	}
	// At most one of these knows the type of msg.
	addClusterChanges(msg, add)
	addTopicChanges(msg, add)
	addSecurityChanges(msg, add)
	addGroupChanges(msg, add)
	return changes
}

// addClusterChanges describes requests that change nodes, settings, features or the placement of replicas.
func addClusterChanges(msg kmsg.Request, add func(resource, what string)) {
	switch req := msg.(type) {
	case *kmsg.AlterReplicaLogDirsRequest:
		for _, d := range req.Dirs {
			what := fmt.Sprintf("move to %.200s", d.Dir) // truncated, because each change repeats it
			for _, t := range d.Topics {
				for _, p := range t.Partitions {
					add(fmt.Sprintf("Topic:%.249s-%d", t.Topic, p), what)
				}
			}
		}
	case *kmsg.UnregisterBrokerRequest:
		add(fmt.Sprint("Broker:", req.BrokerID), "unregister")
	case *kmsg.UnregisterControllerRequest:
		add(fmt.Sprint("Controller:", req.ControllerID), "unregister")
	case *kmsg.RemoveRaftVoterRequest:
		add(fmt.Sprint("Controller:", req.VoterID), "remove from the voters")
	case *kmsg.AlterConfigsRequest:
		for _, res := range req.Resources {
			add(fmt.Sprintf("%v:%.1000s", res.ResourceType, res.ResourceName), "replace settings")
			for _, c := range res.Configs {
				add(fmt.Sprintf("%v:%.1000s", res.ResourceType, res.ResourceName), "set "+redactedSettingText(res.ResourceType, c.Name, c.Value))
			}
		}
	case *kmsg.IncrementalAlterConfigsRequest:
		for _, res := range req.Resources {
			for _, c := range res.Configs {
				add(fmt.Sprintf("%v:%.1000s", res.ResourceType, res.ResourceName), fmt.Sprintf("%v %s", c.Op, redactedSettingText(res.ResourceType, c.Name, c.Value)))
			}
		}
	case *kmsg.UpdateFeaturesRequest:
		for _, f := range req.FeatureUpdates {
			add("Feature:"+f.Feature, "level="+strconv.Itoa(int(f.MaxVersionLevel)))
		}
	case *kmsg.AlterPartitionAssignmentsRequest:
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				add(fmt.Sprintf("Topic:%.249s-%d", t.Topic, p.Partition), fmt.Sprintf("reassign to %v", p.Replicas))
			}
		}
	case *kmsg.ElectLeadersRequest:
		if req.Topics == nil {
			add("Cluster", fmt.Sprintf("elect all leaders, type %d", req.ElectionType))
		}
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				add(fmt.Sprintf("Topic:%.249s-%d", t.Topic, p), fmt.Sprintf("elect leader, type %d", req.ElectionType))
			}
		}
	}
}

// addTopicChanges describes requests that change topics or their records.
func addTopicChanges(msg kmsg.Request, add func(resource, what string)) {
	switch req := msg.(type) {
	case *kmsg.CreateTopicsRequest:
		for _, t := range req.Topics {
			add("Topic:"+t.Topic, "create, partitions="+strconv.Itoa(int(t.NumPartitions)))
			for _, c := range t.Configs {
				add(fmt.Sprintf("Topic:%.249s", t.Topic), "set "+redactedSettingText(kmsg.ConfigResourceTypeTopic, c.Name, c.Value))
			}
		}
	case *kmsg.DeleteTopicsRequest:
		for _, t := range topicsToDelete(req) {
			name := deref(t.Topic)
			if t.Topic == nil {
				name = protocol.UUID(t.TopicID).String()
			}
			add("Topic:"+name, "delete")
		}
	case *kmsg.CreatePartitionsRequest:
		for _, t := range req.Topics {
			add("Topic:"+t.Topic, "partitions="+strconv.Itoa(int(t.Count)))
		}
	case *kmsg.DeleteRecordsRequest:
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				add(fmt.Sprintf("Topic:%.249s-%d", t.Topic, p.Partition), fmt.Sprintf("delete records before offset %d", p.Offset))
			}
		}
	case *kmsg.WriteTxnMarkersRequest:
		for _, m := range req.Markers {
			what := "abort"
			if m.Committed {
				what = "commit"
			}
			for _, t := range m.Topics {
				for _, p := range t.Partitions {
					add(fmt.Sprintf("Topic:%.249s-%d", t.Topic, p), fmt.Sprintf("%s the transaction of producer %d, epoch %d", what, m.ProducerID, m.ProducerEpoch))
				}
			}
		}
	}
}

// scramMechanismName returns the number if a client has sent an unknown one.
func scramMechanismName(id int8) string {
	switch metadata.ScramMechanism(id) {
	case metadata.ScramSHA256:
		return auth.MechanismScramSHA256
	case metadata.ScramSHA512:
		return auth.MechanismScramSHA512
	}
	return strconv.Itoa(int(id))
}

// addSecurityChanges describes requests that change ACLs, credentials, delegation tokens or quotas.
func addSecurityChanges(msg kmsg.Request, add func(resource, what string)) {
	switch req := msg.(type) {
	case *kmsg.CreateACLsRequest:
		for i := range req.Creations {
			c := &req.Creations[i]
			add(fmt.Sprintf("%v:%v:%s", c.ResourceType, c.ResourcePatternType, c.ResourceName),
				fmt.Sprintf("create ACL: %v %s %v from %s", c.PermissionType, c.Principal, c.Operation, c.Host))
		}
	case *kmsg.DeleteACLsRequest:
		for i := range req.Filters {
			f := &req.Filters[i]
			add(fmt.Sprintf("%v:%v:%s", f.ResourceType, f.ResourcePatternType, stringOrAnyMarker(f.ResourceName)),
				fmt.Sprintf("delete ACLs: %v %s %v from %s", f.PermissionType, stringOrAnyMarker(f.Principal), f.Operation, stringOrAnyMarker(f.Host)))
		}
	case *kmsg.AlterUserSCRAMCredentialsRequest:
		for _, d := range req.Deletions {
			add("User:"+d.Name, "delete SCRAM credential of mechanism "+scramMechanismName(d.Mechanism))
		}
		for _, u := range req.Upsertions {
			add("User:"+u.Name, fmt.Sprintf("set SCRAM credential of mechanism %s, iterations=%d", scramMechanismName(u.Mechanism), u.Iterations))
		}
	case *kmsg.CreateDelegationTokenRequest:
		owner := "oneself"
		if name := deref(req.OwnerPrincipalName); name != "" {
			owner = deref(req.OwnerPrincipalType) + ":" + name
		}
		add("DelegationToken", fmt.Sprintf("create for %s, max.lifetime.ms=%d", owner, req.MaxLifetimeMillis))
	case *kmsg.RenewDelegationTokenRequest: // the request has only the secret HMAC; AuditEnd adds the id
		add("DelegationToken", fmt.Sprintf("renew for %d ms", req.RenewTimeMillis))
	case *kmsg.ExpireDelegationTokenRequest:
		add("DelegationToken", fmt.Sprintf("expire in %d ms", req.ExpiryPeriodMillis))
	case *kmsg.AlterClientQuotasRequest:
		for _, e := range req.Entries {
			var parts []string
			for _, part := range e.Entity {
				name := "<default>"
				if part.Name != nil {
					name = *part.Name
				}
				parts = append(parts, part.Type+"="+name)
			}
			entity := fmt.Sprintf("Quota:%.1000s", strings.Join(parts, ",")) // truncated, because each change repeats it
			for _, op := range e.Ops {
				what := fmt.Sprintf("%s=%.15g", op.Key, op.Value)
				if op.Remove {
					what = "remove " + op.Key
				}
				add(entity, what)
			}
		}
	}
}

// addGroupChanges describes requests that delete groups or change their offsets.
func addGroupChanges(msg kmsg.Request, add func(resource, what string)) {
	switch req := msg.(type) {
	case *kmsg.DeleteGroupsRequest:
		for _, g := range req.Groups {
			add("Group:"+g, "delete")
		}
	case *kmsg.OffsetCommitRequest:
		group := fmt.Sprintf("Group:%.1000s", req.Group)
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				add(group, fmt.Sprintf("set offset of %.249s-%d to %d", cmp.Or(t.Topic, protocol.UUID(t.TopicID).String()), p.Partition, p.Offset))
			}
		}
	case *kmsg.OffsetDeleteRequest:
		for _, t := range req.Topics {
			add(fmt.Sprintf("Group:%.1000s", req.Group), "delete offsets of "+t.Topic)
		}
	case *kmsg.AlterShareGroupOffsetsRequest:
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				add(fmt.Sprintf("Group:%.1000s", req.GroupID), fmt.Sprintf("set offset of %.249s-%d to %d", t.Topic, p.Partition, p.StartOffset))
			}
		}
	case *kmsg.DeleteShareGroupOffsetsRequest:
		for _, t := range req.Topics {
			add(fmt.Sprintf("Group:%.1000s", req.GroupID), "delete offsets of "+t.Topic)
		}
	}
}

// isValidateOnly reports whether the request has the field ValidateOnly, and that is set.
func isValidateOnly(msg kmsg.Request) bool {
	if msg == nil {
		return false
	}
	field := reflect.ValueOf(msg).Elem().FieldByName("ValidateOnly")
	return field.IsValid() && field.Bool()
}

func stringOrAnyMarker(s *string) string {
	if s == nil {
		return "*any*"
	}
	return *s
}

// redactedSettingText returns key=value. It hides the value if it could be a secret.
func redactedSettingText(t kmsg.ConfigResourceType, name string, value *string) string {
	scope := config.ScopeTopic
	if t != kmsg.ConfigResourceTypeTopic {
		scope = config.ScopeBroker
	}
	for _, k := range config.Keys(scope) {
		if k.Name == name && !k.Sensitive() {
			return name + "=" + config.HideURLSecrets(deref(value))
		}
	}
	return name + "=" + redacted
}
