package cli

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// The range of SCRAM iteration counts that brokers accept, and the count that kafka-configs uses by default.
	scramMinIterations     = 4096
	scramMaxIterations     = 16384
	scramDefaultIterations = 4096
)

// parseScramMechanism parses the name of a SCRAM mechanism. It returns 0 for any other name.
func parseScramMechanism(name string) kadm.ScramMechanism {
	for _, m := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
		if m.String() == strings.ToUpper(name) {
			return m
		}
	}
	return 0
}

// scramCredential is one credential of a user, as brokers show it.
type scramCredential struct {
	User       string `json:"user"`
	Mechanism  string `json:"mechanism"`
	Iterations int32  `json:"iterations"`
}

// scramUsers returns the credentials of some users, or of all. Users without credentials are left out.
func (a *admin) scramUsers(ctx context.Context, names ...string) ([]scramCredential, error) {
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, name := range names {
		u := kmsg.NewDescribeUserSCRAMCredentialsRequestUser()
		u.Name = name
		req.Users = append(req.Users, u)
	}
	resp, err := request[*kmsg.DescribeUserSCRAMCredentialsResponse](ctx, a, req)
	if err != nil {
		return nil, wrapFailure(err, "cannot list users")
	}
	if err := brokerRefusal(resp.ErrorCode, resp.ErrorMessage, "cannot list users"); err != nil {
		return nil, err
	}
	var list []scramCredential
	var errs []error
	for _, r := range resp.Results {
		if r.ErrorCode != kerr.ResourceNotFound.Code {
			errs = append(errs, brokerRefusal(r.ErrorCode, r.ErrorMessage, "cannot read user %s", r.User))
		}
		for _, c := range r.CredentialInfos {
			list = append(list, scramCredential{r.User, kadm.ScramMechanism(c.Mechanism).String(), c.Iterations})
		}
	}
	slices.SortFunc(list, func(x, y scramCredential) int {
		return strings.Compare(x.User+"\x00"+x.Mechanism, y.User+"\x00"+y.Mechanism)
	})
	return list, errors.Join(errs...)
}

// setScram sets a user's password for some mechanisms and deletes it for others. Each change needs its own request, because
// brokers allow a user to appear only once per request.
func (a *admin) setScram(ctx context.Context, user string, set []scramUpsertion, remove []kadm.ScramMechanism) error {
	for _, m := range remove {
		req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		d := kmsg.NewAlterUserSCRAMCredentialsRequestDeletion()
		d.Name, d.Mechanism = user, int8(m)
		req.Deletions = append(req.Deletions, d)
		if err := a.alterScram(ctx, user, req); err != nil {
			return err
		}
	}
	for _, s := range set {
		req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		u := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
		u.Name, u.Mechanism, u.Iterations, u.Salt = user, int8(s.mechanism), int32(s.iterations), auth.NewScramSalt()
		u.SaltedPassword = auth.SaltPassword(auth.ScramHash(s.mechanism), s.password, u.Salt, u.Iterations)
		req.Upsertions = append(req.Upsertions, u)
		if err := a.alterScram(ctx, user, req); err != nil {
			return err
		}
	}
	return nil
}

func (a *admin) alterScram(ctx context.Context, user string, req *kmsg.AlterUserSCRAMCredentialsRequest) error {
	resp, err := request[*kmsg.AlterUserSCRAMCredentialsResponse](ctx, a, req)
	if err != nil {
		return wrapFailure(err, "cannot change user %s", user)
	}
	var errs []error
	for _, r := range resp.Results {
		errs = append(errs, brokerRefusal(r.ErrorCode, r.ErrorMessage, "cannot change user %s", user))
	}
	return errors.Join(errs...)
}

// scramUpsertion is a password to set.
type scramUpsertion struct {
	mechanism  kadm.ScramMechanism
	iterations int
	password   string
}
