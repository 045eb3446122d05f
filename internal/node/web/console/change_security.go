package console

import (
	"cmp"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/twmb/franz-go/pkg/kmsg"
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
	return v.serveChange(&changeForm{Title: "Delete the ACL", Button: "Delete the ACL", Section: "security", Back: "/security", BackText: "Security",
		Action: deleteACLLink(&b), Destroys: true, Command: b.DeleteCommand(),
		Text: fmt.Sprintf("It says: %s %s %s on %s, from host %s.", b.Principal, verb, b.Operation.Name(), (&aclRow{b}).Resource(), b.Host),
		run: func() error {
			req := withLatestVersion(kmsg.NewPtrDeleteACLsRequest())
			req.Filters = []kmsg.DeleteACLsRequestFilter{{ResourceType: kmsg.ACLResourceType(b.ResourceType), ResourceName: &b.ResourceName,
				ResourcePatternType: kmsg.ACLResourcePatternType(b.PatternType), Principal: &b.Principal, Host: &b.Host,
				Operation: kmsg.ACLOperation(b.Operation), PermissionType: kmsg.ACLPermissionType(b.Permission)}}
			resp, err := sendRequest[*kmsg.DeleteACLsResponse](v.cluster, anyBroker, req)
			if err != nil {
				return err
			}
			return singleResultError(resp.Results, func(r kmsg.DeleteACLsResponseResult) error {
				if r.ErrorCode == 0 && len(r.MatchingACLs) == 0 {
					return inputError("there is no such ACL")
				}
				for _, m := range r.MatchingACLs {
					if m.ErrorCode != 0 {
						r.ErrorCode, r.ErrorMessage = m.ErrorCode, m.ErrorMessage
					}
				}
				return responseError(r.ErrorCode, r.ErrorMessage, acl.Alter, acl.Cluster())
			})
		}})
}

// scramMechanisms are the names of the mechanisms, indexed by the mechanism's number in Kafka's protocol.
var scramMechanisms = []string{1: auth.MechanismScramSHA256, 2: auth.MechanismScramSHA512}

// scramIterations is the SCRAM iteration count for new passwords. The command "barnabas user create" uses the same number.
const scramIterations = 8192

func userChangeForm(title, action string) *changeForm {
	return &changeForm{Title: title, Button: title, Section: "security", Back: "/security", BackText: "Security", Action: action}
}

// passwordField never has a value, because a password must not appear on any page or in any command line.
var passwordField = formField{Name: "password", Label: "Password", Kind: "password", Required: true, Help: "The equivalent command prompts for the password."}

func (v *pageRequest) newUser() error {
	c, name, mechanism := userChangeForm("Create a user",
		"/security/new-user"), v.trimmedFormValue("name"), cmp.Or(v.trimmedFormValue("mechanism"), auth.MechanismScramSHA512)
	c.Fields = []formField{{Name: "name", Label: "Name", Value: name, Kind: "text", Required: true}, passwordField,
		{Name: "mechanism", Label: "Mechanism", Value: mechanism, Options: scramMechanisms[1:], Help: "It must be in sasl.enabled.mechanisms of a listener."}}
	access := userAccess{role: cmp.Or(v.trimmedFormValue("role"), userRoles[0]), topic: v.trimmedFormValue("topic"), group: v.trimmedFormValue("group")}
	c.Fields = append(c.Fields, access.fields()...)
	c.Command = suggest.Command("barnabas user create %s -m %s %s", cmp.Or(name, "USER"), mechanism, suggest.Options(access.flags()))
	c.done = "/security/connect?" + queryOf("name", name, "mechanism", mechanism)
	c.run = func() error {
		switch have, err := v.mechanismsOf(name); {
		case err != nil:
			return err
		case len(have) > 0:
			return inputError(fmt.Sprintf("there is a user %s already", name))
		}
		acls, err := access.acls(name)
		if err != nil {
			return err
		}
		return v.setPassword(name, []string{mechanism}, acls...)
	}
	return v.serveChange(c)
}

func (v *pageRequest) changePassword() error {
	name := v.r.URL.Query().Get("name")
	c := userChangeForm("Change the password", "/security/password?"+queryOf("name", name))
	c.Text = fmt.Sprintf("New connections of %s need the new password. Existing ones stay open, "+
		"unless the brokers have security.profile=strict or barnabas.sasl.close.on.password.change=true. The user's console sessions end.", name)
	c.Fields, c.Command = []formField{passwordField}, suggest.Command("barnabas user password %s", name)
	c.run = func() error {
		have, err := v.existingUserMechanisms(name)
		if err != nil {
			return err
		}
		return v.setPassword(name, have)
	}
	return v.serveChange(c)
}

func (v *pageRequest) deleteUser() error {
	name := v.r.URL.Query().Get("name")
	c := userChangeForm("Delete the user", "/security/delete-user?"+queryOf("name", name))
	c.Text = fmt.Sprintf("The passwords of %s are deleted, and its connections and delegation tokens end. Its ACLs and quotas stay.", name)
	c.Destroys = true
	c.Command = suggest.Command("barnabas user delete %s", name)
	c.run = func() error {
		have, err := v.existingUserMechanisms(name)
		for i := 0; err == nil && i < len(have); i++ {
			req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
			req.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: name, Mechanism: int8(slices.Index(scramMechanisms, have[i]))}}
			err = v.alterUser(req)
		}
		return err
	}
	return v.serveChange(c)
}

// mechanismsOf returns the mechanisms for which a user has a password.
func (v *pageRequest) mechanismsOf(name string) ([]string, error) {
	all, err := v.users()
	if i := slices.IndexFunc(all, func(u userRow) bool { return u.Name == name }); i >= 0 {
		return all[i].Mechanisms, nil
	}
	return nil, err
}

// existingUserMechanisms is like mechanismsOf, but returns an error if the user has no password.
func (v *pageRequest) existingUserMechanisms(name string) ([]string, error) {
	have, err := v.mechanismsOf(name)
	if err == nil && len(have) == 0 {
		err = inputError(fmt.Sprintf("there is no user %s", name))
	}
	return have, err
}

// setPassword stores the password entered in the form for each of the mechanisms. It sends one request per mechanism,
// because a request may change only one credential of a user. The ACLs of a new user come first, so that a form that has
// failed can be submitted again.
func (v *pageRequest) setPassword(name string, mechanisms []string, acls ...acl.Binding) error {
	password := v.r.PostFormValue("password")
	if password == "" {
		return inputError("the password is empty")
	}
	if err := auth.CheckPasswordLength(name, password, v.who.Context.Config().PasswordMinLength()); err != nil {
		return inputError(err.Error())
	}
	for _, mechanism := range mechanisms {
		if !slices.Contains(scramMechanisms[1:], mechanism) {
			return inputError(fmt.Sprintf("%q is not a SCRAM mechanism", mechanism))
		}
	}
	if len(acls) > 0 {
		if err := v.createACLs(acls); err != nil {
			return err
		}
	}
	for _, mechanism := range mechanisms {
		number, hash := slices.Index(scramMechanisms, mechanism), sha512.New
		if mechanism == auth.MechanismScramSHA256 {
			hash = sha256.New
		}
		salt := auth.NewScramSalt()
		salted, err := pbkdf2.Key(hash, password, salt, scramIterations, hash().Size())
		if err != nil {
			return err
		}
		req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		req.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{Name: name, Mechanism: int8(number),
			Iterations: scramIterations, Salt: salt, SaltedPassword: salted}}
		if err := v.alterUser(req); err != nil {
			return err
		}
	}
	return nil
}

func (v *pageRequest) alterUser(req *kmsg.AlterUserSCRAMCredentialsRequest) error {
	resp, err := sendRequest[*kmsg.AlterUserSCRAMCredentialsResponse](v.cluster, anyBroker, req)
	if err != nil {
		return err
	}
	return singleResultError(resp.Results, func(r kmsg.AlterUserSCRAMCredentialsResponseResult) error {
		return responseError(r.ErrorCode, r.ErrorMessage, acl.Alter, acl.Cluster())
	})
}
