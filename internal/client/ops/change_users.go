package ops

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/twmb/franz-go/pkg/kadm"
)

// PasswordChange creates a SCRAM user, or changes its password.
type PasswordChange struct {
	User       string
	Mechanisms []kadm.ScramMechanism // empty for all that the user has
	Iterations int                   // 0 for UserIterations
	IsNew      bool                  // the user must not have these mechanisms; otherwise it must exist
	ACLs       []acl.Binding         // of a new user
	KeepOld    time.Duration         // for how long the present password stays valid
}

// PasswordPlan is a plan that sets a password. The password itself comes later, so that a front end can show the plan first.
type PasswordPlan struct {
	*Plan
	PasswordChange           // with the mechanisms that get the password
	OldExpires     time.Time // after the execution, when the old password expires; zero if none is valid

	minLength int
	password  auth.Secret
}

// MechanismsOf returns the mechanisms for which a user has a password.
func MechanismsOf(ctx context.Context, client Client, user string) ([]kadm.ScramMechanism, error) {
	credentials, err := ScramUsers(ctx, client, user)
	return mapSlice(credentials, func(c ScramCredential) kadm.ScramMechanism { return ParseScramMechanism(c.Mechanism) }), err
}

// PlanPassword plans a new user or a new password. The password of the nodes needs a confirmation, unless the old one is kept.
// The caller must call [PasswordPlan.SetPassword] before the execution.
func PlanPassword(ctx context.Context, client Client, c PasswordChange) (*PasswordPlan, error) {
	op := "cannot set the password of user " + c.User
	have, err := MechanismsOf(ctx, client, c.User)
	if err != nil {
		return nil, err
	}
	taken := slices.IndexFunc(c.Mechanisms, func(m kadm.ScramMechanism) bool { return slices.Contains(have, m) })
	switch {
	case c.IsNew && taken >= 0:
		return nil, reject("nothing was changed", "user %s has a password for %s already; `barnabas user password` changes it", c.User, c.Mechanisms[taken])
	case !c.IsNew && len(have) == 0:
		return nil, reject("nothing was changed", "there is no user %s; `barnabas user create` creates one", c.User)
	case len(have) == 0 && UserNameMistake(c.User) != "":
		return nil, reject(op, "%s", UserNameMistake(c.User))
	case len(c.Mechanisms) == 0:
		c.Mechanisms = have
	}
	// The ACLs come before their user, so that a change that has failed can be repeated.
	p := &PasswordPlan{PasswordChange: c}
	if p.Plan, err = PlanACLCreation(ctx, client, c.ACLs); err != nil {
		return nil, err
	}
	if p.minLength, err = PasswordMinLength(ctx, client); err != nil {
		return nil, err
	}
	logins := ReadLogins(ctx, client)
	if mistake := logins.MechanismMistake(c.Mechanisms); mistake != "" && len(have) == 0 {
		return nil, reject(op, "%s", mistake)
	}
	if !c.IsNew {
		if c.KeepOld == 0 {
			p.Warnings = append(p.Warnings, logins.ReviewPassword(c.User, c.Mechanisms, false)...)
		}
		p.Warnings = append(p.Warnings, ReviewTokens(ctx, client, c.User)...)
		p.reviewTokensAfterwards(c.User)
	}
	p.addSteps()
	return p, nil
}

func (p *PasswordPlan) addSteps() {
	if p.KeepOld > 0 {
		p.addEffect(p.User, "set the password of user "+p.User, func(ctx context.Context, client Client) (err error) {
			p.OldExpires, err = changePasswordKeepingOld(ctx, client, p.User, p.Mechanisms, p.password.Reveal(), p.KeepOld)
			return err
		})
		return
	}
	for _, m := range p.Mechanisms {
		p.addEffect(p.User, fmt.Sprintf("set the password of user %s for %s", p.User, m), func(ctx context.Context, client Client) error {
			return SetScram(ctx, client, p.User, []ScramUpsertion{{m, cmp.Or(p.Iterations, UserIterations), p.password.Reveal()}}, nil)
		})
	}
}

// SetPassword gives the plan its password, or rejects one that the cluster does not allow.
func (p *PasswordPlan) SetPassword(password string) error {
	if password == "" {
		return reject("nothing was changed", "the password is empty")
	}
	if err := auth.CheckPasswordLength(p.User, password, p.minLength); err != nil {
		return reject("nothing was changed", "%v", err)
	}
	p.password = auth.NewSecret(password)
	return nil
}

// reviewTokensAfterwards lists the user's tokens after the execution. Until then, a client with the old password can create more.
func (p *Plan) reviewTokensAfterwards(user string) {
	p.afterwards = func(ctx context.Context, client Client) {
		p.Warnings = append(slices.DeleteFunc(p.Warnings, func(w Warning) bool { return w.Kind == WarnTokenStays }), ReviewTokens(ctx, client, user)...)
	}
}

// PlanUserDeletion plans to delete a user's passwords for some mechanisms, or for all. It also returns those mechanisms. The user
// of the nodes and the last administrator need a confirmation.
func PlanUserDeletion(ctx context.Context, client Client, user string, only []kadm.ScramMechanism) (*Plan, []kadm.ScramMechanism, error) {
	have, err := MechanismsOf(ctx, client, user)
	if err != nil {
		return nil, nil, err
	}
	removed := slices.DeleteFunc(have, func(m kadm.ScramMechanism) bool { return len(only) > 0 && !slices.Contains(only, m) })
	if len(removed) == 0 {
		return nil, nil, reject("nothing was changed", "user %s has no such password", user)
	}
	p, change := &Plan{Warnings: ReadLogins(ctx, client).ReviewPassword(user, removed, true)}, AccessChange{}
	for _, m := range removed {
		change.DeletedLogins = append(change.DeletedLogins, ScramCredential{User: user, Mechanism: m.String()})
		p.addEffect(user, fmt.Sprintf("delete the password of user %s for %s", user, m), func(ctx context.Context, client Client) error {
			return SetScram(ctx, client, user, nil, []kadm.ScramMechanism{m})
		})
	}
	p.Warnings = append(p.Warnings, ReviewAdministrators(ctx, client, change)...)
	p.reviewTokensAfterwards(user)
	return p, removed, nil
}
