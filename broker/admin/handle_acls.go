package admin

import (
	"errors"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// clusterUnauthorizedMessage is the message for CLUSTER_AUTHORIZATION_FAILED. Apache prints its request object there, with internal
// addresses of the broker. Our message names the missing right.
func clusterUnauthorizedMessage(op acl.Operation) *string {
	text := "Cluster authorization failed: " + op.Name() + " on Cluster is needed."
	return &text
}

// HandleDescribeACLs serves API key 29, v0-v3 (KIP-140, KIP-290). It returns the ACLs that a filter selects. Needs Describe
// on the cluster.
func (h *Handlers) HandleDescribeACLs(r *network.Request) {
	req := r.Msg.(*kmsg.DescribeACLsRequest)
	resp := kmsg.NewPtrDescribeACLsResponse()
	resp.Resources = []kmsg.DescribeACLsResponseResource{}
	f := acl.Filter{ResourceType: acl.ResourceType(req.ResourceType), ResourceName: req.ResourceName,
		PatternType: acl.PatternType(req.ResourcePatternType), Principal: req.Principal, Host: req.Host,
		Operation: acl.Operation(req.Operation), Permission: acl.Permission(req.PermissionType)}
	if r.Version == 0 {
		f.PatternType = acl.Literal
	}
	if f.ResourceType == 0 || f.PatternType == 0 || f.Operation == 0 || f.Permission == 0 {
		// Apache Kafka cannot decode a filter with the value 0 (UNKNOWN), and closes the connection before it authorizes.
		r.HangUp(errors.New("a filter of ACLs with a field that is UNKNOWN"))
		return
	}
	switch {
	case !h.Authorize(r, acl.Describe, acl.Cluster()):
		resp.ErrorCode, resp.ErrorMessage = int16(protocol.ErrClusterAuthorizationFailed), clusterUnauthorizedMessage(acl.Describe)
		r.Reply(resp)
		return
	case h.ACLs == nil:
		message := "No Authorizer is configured on the broker"
		resp.ErrorCode, resp.ErrorMessage = int16(protocol.ErrSecurityDisabled), &message
		r.Reply(resp)
		return
	}
	resp.ErrorMessage = new(string) // Apache Kafka sends an empty message on success, not null
	// The response groups ACLs by resource pattern. Matching sorts them by pattern, so one pass is enough.
	for _, a := range h.ACLs.Snapshot().Matching(&f) {
		last := len(resp.Resources) - 1
		if last < 0 || resp.Resources[last].ResourceName != a.ResourceName ||
			resp.Resources[last].ResourceType != kmsg.ACLResourceType(a.ResourceType) ||
			resp.Resources[last].ResourcePatternType != kmsg.ACLResourcePatternType(a.PatternType) {
			resource := kmsg.NewDescribeACLsResponseResource()
			resource.ResourceType, resource.ResourceName = kmsg.ACLResourceType(a.ResourceType), a.ResourceName
			resource.ResourcePatternType = kmsg.ACLResourcePatternType(a.PatternType)
			resp.Resources = append(resp.Resources, resource)
			last++
		}
		entry := kmsg.NewDescribeACLsResponseResourceACL()
		entry.Principal, entry.Host = a.Principal, a.Host
		entry.Operation, entry.PermissionType = kmsg.ACLOperation(a.Operation), kmsg.ACLPermissionType(a.Permission)
		resp.Resources[last].ACLs = append(resp.Resources[last].ACLs, entry)
	}
	r.Reply(resp)
}

// HandleCreateACLs serves API key 30, v0-v3 (KIP-140, KIP-290). It creates ACLs. Each is created or rejected on its own.
// Needs Alter on the cluster.
func (h *Handlers) HandleCreateACLs(r *network.Request) {
	req := r.Msg.(*kmsg.CreateACLsRequest)
	errs := make([]error, len(req.Creations))
	for i := range req.Creations {
		c := &req.Creations[i]
		hasUnknownPattern := c.ResourcePatternType == 0 && r.Version > 0
		if c.ResourceType == 0 || hasUnknownPattern || c.Operation == 0 || c.PermissionType == 0 {
			r.HangUp(errors.New("an ACL with a field that is UNKNOWN"))
			return
		}
	}
	if err := h.checkMayAlterACLs(r); err != nil {
		for i := range errs {
			errs[i] = err
		}
		h.replyCreateACLs(r, errs)
		return
	}
	var valid []metadata.ACL
	var at []int // errs[at[n]] receives the outcome of valid[n]
	for i := range req.Creations {
		c := &req.Creations[i]
		binding := acl.Binding{ResourceType: acl.ResourceType(c.ResourceType), ResourceName: c.ResourceName,
			PatternType: acl.PatternType(c.ResourcePatternType), Principal: c.Principal, Host: c.Host,
			Operation: acl.Operation(c.Operation), Permission: acl.Permission(c.PermissionType)}
		if r.Version == 0 {
			binding.PatternType = acl.Literal
		}
		if errs[i] = binding.Validate(); errs[i] == nil {
			valid, at = append(valid, metadata.NewACL(binding)), append(at, i)
		}
	}
	if len(valid) > 0 {
		results, err := callStore(h, r, h.Metadata.CreateACLs, valid)
		for n, i := range at {
			errs[i] = err
			if err == nil {
				errs[i] = results[n]
			}
		}
	}
	h.replyCreateACLs(r, errs)
}

func (h *Handlers) replyCreateACLs(r *network.Request, errs []error) {
	resp := kmsg.NewPtrCreateACLsResponse()
	for _, err := range errs {
		out := kmsg.NewCreateACLsResponseResult()
		out.ErrorCode, out.ErrorMessage = request.Explain(err)
		if err == nil {
			out.ErrorMessage = new(string)
		}
		resp.Results = append(resp.Results, out)
	}
	r.Reply(resp)
}

// checkMayAlterACLs returns an error if the request may not change ACLs.
func (h *Handlers) checkMayAlterACLs(r *network.Request) error {
	if !h.Authorize(r, acl.Alter, acl.Cluster()) {
		return &protocol.Error{Code: protocol.ErrClusterAuthorizationFailed, Message: *clusterUnauthorizedMessage(acl.Alter)}
	}
	if h.ACLs == nil {
		return protocol.Errorf(protocol.ErrSecurityDisabled, "No Authorizer is configured.")
	}
	return nil
}

// HandleDeleteACLs serves API key 31, v0-v3 (KIP-140, KIP-290). It deletes the ACLs that match the filters, and returns
// them. Needs Alter on the cluster.
func (h *Handlers) HandleDeleteACLs(r *network.Request) {
	req := r.Msg.(*kmsg.DeleteACLsRequest)
	resp := kmsg.NewPtrDeleteACLsResponse()
	fail := func(err error) {
		for range req.Filters {
			out := kmsg.NewDeleteACLsResponseResult()
			out.MatchingACLs = []kmsg.DeleteACLsResponseResultMatchingACL{}
			out.ErrorCode, out.ErrorMessage = request.Explain(err)
			resp.Results = append(resp.Results, out)
		}
		r.Reply(resp)
	}
	for i := range req.Filters {
		f := &req.Filters[i]
		hasUnknownPattern := f.ResourcePatternType == 0 && r.Version > 0
		if f.ResourceType == 0 || hasUnknownPattern || f.Operation == 0 || f.PermissionType == 0 {
			r.HangUp(errors.New("a filter of ACLs with a field that is UNKNOWN"))
			return
		}
	}
	if err := h.checkMayAlterACLs(r); err != nil {
		fail(err)
		return
	}
	filters := make([]acl.Filter, len(req.Filters))
	for i := range req.Filters {
		f := &req.Filters[i]
		filters[i] = acl.Filter{ResourceType: acl.ResourceType(f.ResourceType), ResourceName: f.ResourceName,
			PatternType: acl.PatternType(f.ResourcePatternType), Principal: f.Principal, Host: f.Host,
			Operation: acl.Operation(f.Operation), Permission: acl.Permission(f.PermissionType)}
		if r.Version == 0 {
			filters[i].PatternType = acl.Literal
		}
	}
	results, err := callStore(h, r, h.Metadata.DeleteACLs, filters)
	if err != nil {
		fail(err)
		return
	}
	for i := range results {
		out := kmsg.NewDeleteACLsResponseResult()
		out.ErrorCode, out.ErrorMessage = request.ErrorCode(results[i].Err), request.MessageOf(results[i].Err)
		out.MatchingACLs = []kmsg.DeleteACLsResponseResultMatchingACL{}
		for n := range results[i].Deleted {
			a := &results[i].Deleted[n]
			m := kmsg.NewDeleteACLsResponseResultMatchingACL()
			m.ResourceType, m.ResourceName = kmsg.ACLResourceType(a.ResourceType), a.ResourceName
			m.ResourcePatternType = kmsg.ACLResourcePatternType(a.PatternType)
			m.Principal, m.Host = a.Principal, a.Host
			m.Operation, m.PermissionType = kmsg.ACLOperation(a.Operation), kmsg.ACLPermissionType(a.Permission)
			out.MatchingACLs = append(out.MatchingACLs, m)
		}
		resp.Results = append(resp.Results, out)
	}
	r.Reply(resp)
}
