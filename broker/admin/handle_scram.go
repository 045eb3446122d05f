package admin

import (
	"context"
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// HandleDescribeUserSCRAMCredentials serves API key 50, v0 (KIP-554). It lists the users that have SCRAM credentials, with
// mechanism and iteration count but no password data. Needs Describe on the cluster.
func (h *Handlers) HandleDescribeUserSCRAMCredentials(r *network.Request) {
	req := r.Msg.(*kmsg.DescribeUserSCRAMCredentialsRequest)
	resp := kmsg.NewPtrDescribeUserSCRAMCredentialsResponse()
	resp.Results, resp.ErrorMessage = []kmsg.DescribeUserSCRAMCredentialsResponseResult{}, new(string)
	if len(req.Users) == 1 && req.Users[0].Name == auth.PasswordRuleUser { // the rule is not a secret
		resp.UnknownTags.Set(protocol.TagPasswordRule, []byte{byte(h.Config().PasswordMinLength())})
	}
	if !h.Authorize(r, acl.Describe, acl.Cluster()) {
		resp.ErrorCode, resp.ErrorMessage = int16(protocol.ErrClusterAuthorizationFailed), clusterUnauthorizedMessage(acl.Describe)
		r.Reply(resp)
		return
	}
	image := h.Image()
	var users []string
	named := map[string]int{}
	for _, u := range req.Users {
		named[u.Name]++
		if named[u.Name] == 1 {
			users = append(users, u.Name)
		}
	}
	if len(req.Users) == 0 {
		for c := range image.ScramCredentials() {
			named[c.User]++
			if named[c.User] == 1 {
				users = append(users, c.User)
			}
		}
		clear(named)
		slices.Sort(users)
	}
	resp.Results = make([]kmsg.DescribeUserSCRAMCredentialsResponseResult, 0, len(users))
	for _, user := range users {
		out := kmsg.NewDescribeUserSCRAMCredentialsResponseResult()
		out.User, out.ErrorMessage = user, new(string)
		out.CredentialInfos = []kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{}
		for _, mechanism := range []metadata.ScramMechanism{metadata.ScramSHA256, metadata.ScramSHA512} {
			if c := image.ScramCredential(user, mechanism); c != nil && named[user] < 2 {
				info := kmsg.NewDescribeUserSCRAMCredentialsResponseResultCredentialInfo()
				info.Mechanism, info.Iterations = int8(mechanism), c.Iterations
				out.CredentialInfos = append(out.CredentialInfos, info)
			}
		}
		if err := describeSCRAMError(user, named[user], len(out.CredentialInfos)); err != nil {
			out.ErrorCode, out.ErrorMessage = request.ErrorCode(err), request.MessageOf(err)
		}
		resp.Results = append(resp.Results, out)
	}
	r.Reply(resp)
}

func describeSCRAMError(user string, named, found int) error {
	switch {
	case named > 1:
		return protocol.Errorf(protocol.ErrDuplicateResource, "Cannot describe SCRAM credentials for the same user twice in a single request: %s", user)
	case found == 0:
		return protocol.Errorf(protocol.ErrResourceNotFound, "Attempt to describe a user credential that does not exist: %s", user)
	}
	return nil
}

// HandleAlterUserSCRAMCredentials serves API key 51, v0 (KIP-554). It sets and removes SCRAM passwords. Needs Alter on the
// cluster.
func (h *Handlers) HandleAlterUserSCRAMCredentials(r *network.Request) {
	req := r.Msg.(*kmsg.AlterUserSCRAMCredentialsRequest)
	resp := kmsg.NewPtrAlterUserSCRAMCredentialsResponse()
	resp.Results = []kmsg.AlterUserSCRAMCredentialsResponseResult{}
	add := func(user string, err error) {
		out := kmsg.NewAlterUserSCRAMCredentialsResponseResult()
		out.User = user
		out.ErrorCode, out.ErrorMessage = request.Explain(err)
		resp.Results = append(resp.Results, out)
	}
	var deletions []metadata.ScramDeletion
	var upsertions []metadata.ScramUpsertion
	var users []string
	for _, d := range req.Deletions {
		deletions = append(deletions, metadata.ScramDeletion{User: d.Name, Mechanism: metadata.ScramMechanism(d.Mechanism)})
		users = append(users, d.Name)
	}
	for _, u := range req.Upsertions {
		upsertions = append(upsertions, metadata.ScramUpsertion{User: u.Name, Mechanism: metadata.ScramMechanism(u.Mechanism),
			Iterations: u.Iterations, Salt: u.Salt, SaltedPassword: u.SaltedPassword})
		users = append(users, u.Name)
	}
	var results []metadata.UserResult
	var err error
	if !h.Authorize(r, acl.Alter, acl.Cluster()) {
		err = &protocol.Error{Code: protocol.ErrClusterAuthorizationFailed, Message: *clusterUnauthorizedMessage(acl.Alter)}
	} else {
		h.waitForStore(r, func(ctx context.Context) {
			results, err = h.Metadata.AlterUserScramCredentials(ctx, deletions, upsertions)
		})
	}
	if err != nil {
		slices.Sort(users)
		for _, user := range slices.Compact(users) {
			add(user, err)
		}
	}
	for _, res := range results {
		add(res.User, res.Err)
	}
	r.Reply(resp)
}
