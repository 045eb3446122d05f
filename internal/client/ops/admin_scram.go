package ops

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// The range of SCRAM iteration counts that brokers accept, and the count that kafka-configs uses by default.
	ScramMinIterations     = 4096
	ScramMaxIterations     = 16384
	ScramDefaultIterations = 4096
	// UserIterations is the count of a [PasswordChange] that names none.
	UserIterations = 8192
)

// ParseScramMechanism parses the name of a SCRAM mechanism. It returns 0 for any other name.
func ParseScramMechanism(name string) kadm.ScramMechanism {
	for _, m := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
		if m.String() == strings.ToUpper(name) {
			return m
		}
	}
	return 0
}

// ScramCredential is one credential of a user, as brokers show it.
type ScramCredential struct {
	User       string `json:"user"`
	Mechanism  string `json:"mechanism"`
	Iterations int32  `json:"iterations"`
}

// ScramUsers returns the credentials of some users, or of all. Users without credentials are left out.
func ScramUsers(ctx context.Context, client Client, names ...string) ([]ScramCredential, error) {
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, name := range names {
		req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: name})
	}
	resp, err := request(ctx, client, req)
	if err := requestError(err, resp.ErrorCode, resp.ErrorMessage, "cannot list users"); err != nil {
		return nil, err
	}
	var list []ScramCredential
	var errs []error
	for _, r := range resp.Results {
		if r.ErrorCode != kerr.ResourceNotFound.Code {
			errs = append(errs, ResponseError(r.ErrorCode, r.ErrorMessage, "cannot read user %s", r.User))
		}
		for _, c := range r.CredentialInfos {
			list = append(list, ScramCredential{User: r.User, Mechanism: kadm.ScramMechanism(c.Mechanism).String(), Iterations: c.Iterations})
		}
	}
	slices.SortFunc(list, func(x, y ScramCredential) int {
		return strings.Compare(x.User+"\x00"+x.Mechanism, y.User+"\x00"+y.Mechanism)
	})
	return list, errors.Join(errs...)
}

// PasswordMinLength asks a broker how many characters a new password needs. For Apache Kafka the result is 0.
func PasswordMinLength(ctx context.Context, client Client) (minLength int, err error) {
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	req.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: auth.PasswordRuleUser}}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return 0, wrapError(err, "cannot ask for the minimum length of passwords")
	}
	resp.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == protocol.TagPasswordRule && len(value) == 1 {
			minLength = int(value[0])
		}
	})
	return minLength, nil
}

// SetScram sets a user's password for some mechanisms and deletes it for others. Each change needs its own request, because
// brokers allow a user to appear only once per request. Nothing changes if a password is too short for the cluster. It makes no
// other check; see [PlanPassword] and [PlanUserDeletion].
func SetScram(ctx context.Context, client Client, user string, set []ScramUpsertion, remove []kadm.ScramMechanism) error {
	for _, s := range set {
		minLength, err := PasswordMinLength(ctx, client)
		if err != nil {
			return err
		}
		if err := auth.CheckPasswordLength(user, s.Password, minLength); err != nil {
			return err
		}
	}
	changes := mapSlice(remove, func(m kadm.ScramMechanism) ScramChange {
		return ScramChange{User: user, ScramUpsertion: ScramUpsertion{Mechanism: m}, IsDeletion: true}
	})
	for _, s := range set {
		changes = append(changes, ScramChange{User: user, ScramUpsertion: s})
	}
	for _, c := range changes {
		if err := alterScramOnce(ctx, client, []ScramChange{c})[0]; err != nil {
			return err
		}
	}
	return nil
}

// ScramChange sets or deletes the password of a user for one mechanism.
type ScramChange struct {
	User string
	ScramUpsertion
	IsDeletion bool
}

// AlterScram makes changes of many users without any check, and returns the error of each. Brokers allow a user only once in a
// request, so the first request has the first change of each user, and so on.
func AlterScram(ctx context.Context, client Client, changes []ScramChange) []error {
	var rounds [][]int // indexes of changes
	seen := map[string]int{}
	for i, c := range changes {
		round := seen[c.User]
		seen[c.User]++
		if round == len(rounds) {
			rounds = append(rounds, nil)
		}
		rounds[round] = append(rounds[round], i)
	}
	errs := make([]error, len(changes))
	for _, indexes := range rounds {
		for n, err := range alterScramOnce(ctx, client, mapSlice(indexes, func(i int) ScramChange { return changes[i] })) {
			errs[indexes[n]] = err
		}
	}
	return errs
}

// alterScramOnce sends one request. No user may have two of the changes.
func alterScramOnce(ctx context.Context, client Client, changes []ScramChange) []error {
	req := &kmsg.AlterUserSCRAMCredentialsRequest{}
	for _, c := range changes {
		if c.IsDeletion {
			req.Deletions = append(req.Deletions, kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: c.User, Mechanism: int8(c.Mechanism)})
			continue
		}
		u := kmsg.AlterUserSCRAMCredentialsRequestUpsertion{Name: c.User, Mechanism: int8(c.Mechanism), Iterations: int32(c.Iterations), Salt: auth.NewScramSalt()}
		u.SaltedPassword = auth.SaltPassword(auth.ScramHash(c.Mechanism), c.Password, u.Salt, u.Iterations)
		req.Upsertions = append(req.Upsertions, u)
	}
	found := map[string]error{}
	resp, err := request(ctx, client, req)
	for _, r := range resp.Results {
		found[r.User] = ResponseError(r.ErrorCode, r.ErrorMessage, "cannot change user %s", r.User)
	}
	op := "cannot change users"
	if len(changes) == 1 {
		op = "cannot change user " + changes[0].User
	}
	return errorsOf(changes, func(c ScramChange) string { return c.User }, found, err, op)
}

// ScramUpsertion is a password to set.
type ScramUpsertion struct {
	Mechanism  kadm.ScramMechanism
	Iterations int
	Password   string
}
