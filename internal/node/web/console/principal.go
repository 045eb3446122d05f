package console

import (
	"errors"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

// principalPage shows the passwords, ACLs and quotas of one principal.
type principalPage struct {
	Principal  string
	User       string // the name after User: or Account:; empty for another type of principal, and for all users
	Mechanisms []string
	ACLs       []aclGroup // its own, then those of all users
	More       int
	Warnings   []string
	Quotas     []quotaRow
	Hidden     []displayedError
}

func (v *pageRequest) principalPage() error {
	const allUsers = "User:*"
	p := &principalPage{Principal: v.r.FormValue("name")}
	if !strings.Contains(p.Principal, ":") {
		return inputError("the URL does not specify a principal, such as User:alice")
	}
	who, names := auth.ParsePrincipal(p.Principal), []string{p.Principal}
	if who.IsUserOrAccount() && p.Principal != allUsers {
		p.User, names = who.Name, append(names, allUsers)
	}
	var all []aclRow
	for _, name := range names {
		f := acl.Everything
		f.Principal = &name
		rows, err := v.acls(f)
		if err != nil && !errors.Is(err, protocol.ErrSecurityDisabled) {
			return err
		}
		all = append(all, rows...)
	}
	all, p.More = firstOf(all, aclsOnPage)
	p.ACLs, p.Warnings = groupACLs(all), v.checkDeniedNames(all)
	if p.User != "" {
		var err error
		if !who.IsAccount() {
			p.Mechanisms, err = v.mechanismsOf(p.User)
		}
		v.noteHidden(&p.Hidden, err)
		if err = v.checkQuietly(acl.DescribeConfigs, acl.Cluster()); err == nil {
			p.Quotas, err = v.quotas(ops.QuotaEntity{"user": &p.User})
		}
		v.noteHidden(&p.Hidden, err)
		p.Quotas = p.Quotas[:min(len(p.Quotas), quotasOnPage)]
	}
	return v.showPage("principal", p.Principal, "security", p)
}
