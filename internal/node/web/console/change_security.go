package console

import (
	"cmp"
	"context"
	"fmt"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kadm"
)

// deleteACLLink returns the address of the form that deletes an ACL.
func deleteACLLink(b *acl.Binding) string {
	return "/security/delete-acl?" + queryOf("principal", b.Principal, "host", b.Host, "operation", b.Operation.Name(), "permission", b.Permission.Name(),
		"type", b.ResourceType.Name(), "name", b.ResourceName, "pattern", b.PatternType.String())
}

func (v *pageRequest) deleteACL() error {
	q := v.r.URL.Query()
	b := acl.Binding{Principal: q.Get("principal"), Host: q.Get("host"), Operation: acl.ParseOperation(q.Get("operation")),
		Permission:   acl.ParsePermission(q.Get("permission")),
		ResourceType: acl.ParseResourceType(q.Get("type")), ResourceName: q.Get("name"), PatternType: acl.ParsePatternType(q.Get("pattern"))}
	// DeleteACLs takes a filter, so a value such as "any" would delete more ACLs than the page shows.
	if b.ResourceType <= acl.AnyResource || b.PatternType < acl.Literal || b.Operation <= acl.AnyOperation || b.Permission <= acl.AnyPermission {
		return inputError("the URL does not specify an ACL")
	}
	verb := "must not"
	if b.Permission == acl.Allow {
		verb = "may"
	}
	c := securityForm("Delete the ACL", deleteACLLink(&b))
	c.Destroys, c.isPreviewed, c.Command, c.success = true, true, b.DeleteCommand(), "Deleted the ACL "+ops.FormatACL(&b)+"."
	c.Text = fmt.Sprintf("It says: %s %s %s on %s, from host %s.", b.Principal, verb, b.Operation.Name(), (&aclRow{Binding: b}).Resource(), b.Host)
	c.plan = func(ctx context.Context, client ops.Client) (*ops.Plan, error) {
		plan, err := ops.PlanACLDeletion(ctx, client, []acl.Filter{ops.FilterOf(b)}, true)
		if err != nil || len(plan.ACLs) == 0 {
			return nil, cmp.Or(err, error(inputError("there is no such ACL")))
		}
		return plan.Plan, nil
	}
	return v.serveChange(c)
}

// scramMechanisms are the names of the mechanisms, indexed by the mechanism's number in Kafka's protocol.
var scramMechanisms = []string{1: auth.MechanismScramSHA256, 2: auth.MechanismScramSHA512}

// securityForm returns a form that changes users or ACLs.
func securityForm(title, action string) *changeForm {
	return &changeForm{Title: title, Button: title, Section: "security", Back: "/security", BackText: "Security", Action: action,
		plannedChange: plannedChange{needs: deniedError{acl.Alter, acl.Cluster()}}}
}

// passwordField never has a value, because a password must not appear on any page or in any command line.
var passwordField = formField{Name: "password", Label: "Password", Kind: "password", Required: true, Help: "The equivalent command prompts for the password."}

func (v *pageRequest) newUser() error {
	c, name, mechanism := securityForm("Create a user",
		"/security/new-user"), v.trimmedFormValue("name"), cmp.Or(v.trimmedFormValue("mechanism"), auth.MechanismScramSHA512)
	c.Fields = []formField{{Name: "name", Label: "Name", Value: name, Kind: "text", Required: true}, passwordField,
		{Name: "mechanism", Label: "Mechanism", Value: mechanism, Options: scramMechanisms[1:], Help: "It must be in sasl.enabled.mechanisms of a listener."}}
	access := userAccess{role: cmp.Or(v.trimmedFormValue("role"), userRoles[0]), topic: v.trimmedFormValue("topic"), group: v.trimmedFormValue("group")}
	c.Fields = append(c.Fields, access.fields()...)
	c.Command = suggest.Command("barnabas user create %s -m %s %s", cmp.Or(name, "USER"), mechanism, suggest.Options(access.flags()))
	c.done = "/security/connect?" + queryOf("name", name, "mechanism", mechanism)
	c.success = "Created user " + name + "."
	c.plan = func(ctx context.Context, client ops.Client) (*ops.Plan, error) {
		change := ops.PasswordChange{User: name, IsNew: true, Mechanisms: []kadm.ScramMechanism{ops.ParseScramMechanism(mechanism)}}
		have, err := ops.MechanismsOf(ctx, client, name)
		switch {
		case err != nil:
			return nil, err
		case len(have) > 0:
			return nil, inputError(fmt.Sprintf("there is a user %s already", name))
		case change.Mechanisms[0] == 0:
			return nil, inputError(fmt.Sprintf("%q is not a SCRAM mechanism", mechanism))
		}
		if change.ACLs, err = access.acls(name); err != nil {
			return nil, err
		}
		return v.planPassword(ctx, client, change)
	}
	return v.serveChange(c)
}

func (v *pageRequest) changePassword() error {
	name := v.r.URL.Query().Get("name")
	c := securityForm("Change the password", "/security/password?"+queryOf("name", name))
	c.Text = fmt.Sprintf("New connections of %s need the new password. Existing ones stay open, "+
		"unless the brokers have security.profile=strict or barnabas.sasl.close.on.password.change=true. The user's console sessions end.", name)
	c.Fields, c.Command = []formField{passwordField}, suggest.Command("barnabas user password %s", name)
	c.isPreviewed, c.success = true, "Changed the password of user "+name+". Its open connections may go on."
	c.plan = func(ctx context.Context, client ops.Client) (*ops.Plan, error) {
		return v.planPassword(ctx, client, ops.PasswordChange{User: name})
	}
	return v.serveChange(c)
}

// planPassword plans a change with the password of the form, if that was sent.
func (v *pageRequest) planPassword(ctx context.Context, client ops.Client, change ops.PasswordChange) (*ops.Plan, error) {
	plan, err := ops.PlanPassword(ctx, client, change)
	if err != nil {
		return nil, err
	}
	if v.isPost() {
		err = plan.SetPassword(v.r.PostFormValue("password"))
	}
	return plan.Plan, err
}

func (v *pageRequest) deleteUser() error {
	name := v.r.URL.Query().Get("name")
	c := securityForm("Delete the user", "/security/delete-user?"+queryOf("name", name))
	c.Text = fmt.Sprintf("The passwords of %s are deleted, and its connections and delegation tokens end. Its ACLs and quotas stay.", name)
	c.Destroys, c.isPreviewed, c.success = true, true, "Deleted user "+name+"."
	c.Command = suggest.Command("barnabas user delete %s", name)
	c.plan = func(ctx context.Context, client ops.Client) (*ops.Plan, error) {
		plan, _, err := ops.PlanUserDeletion(ctx, client, name, nil)
		return plan, err
	}
	return v.serveChange(c)
}

// mechanismsOf returns the mechanisms for which a user has a password.
func (v *pageRequest) mechanismsOf(name string) ([]string, error) {
	found, err := v.users(name)
	return append(found, userRow{})[0].Mechanisms, err
}
