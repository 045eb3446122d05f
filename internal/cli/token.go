package cli

import (
	"context"
	"encoding/base64"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func tokenCommand() *command {
	return &command{name: "token", summary: "create, list, renew and expire delegation tokens", sub: []*command{
		tokenCreateCommand(), tokenListCommand(), tokenRenewCommand(), tokenExpireCommand(),
	}}
}

func tokenCreateCommand() *command {
	var owner string
	var renewers []string
	var lifetime time.Duration
	return &command{
		name: "create", summary: "Create a delegation token",
		detail: `
It prints the token's id and HMAC. To log in with the token, use SCRAM with the id as the user name and the HMAC as the
password, and add tokenauth=true to sasl.jaas.config. To create a token you must be authenticated by SASL or a client
certificate, and not by another token.`,
		flags: func(f *cmdline.FlagSet) {
			f.String(&owner, "owner", 0, "PRINCIPAL", "principal that the token authenticates as (default: you)")
			f.NotEmpty()
			f.Strings(&renewers, "renewer", 0, "PRINCIPAL", "another principal that may renew the token; may be repeated")
			f.Duration(&lifetime, "max-lifetime", 0, "DURATION", "maximum lifetime (default: the broker's delegation.token.max.lifetime.ms)")
		},
		run: func(e *env, _ []string) error {
			var owners []kadm.Principal
			if owner != "" {
				var err error
				if owners, err = cmdline.ParsePrincipals([]string{owner}); err != nil {
					return err
				}
			}
			who, err := cmdline.ParsePrincipals(renewers)
			if err != nil {
				return err
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				t, err := a.CreateToken(ctx, owners, who, tokenPeriodMs(lifetime))
				if err != nil {
					return err
				}
				return e.reportDone(t, "created token "+t.ID+" of "+t.Owner, "hmac: "+t.HMAC,
					"expires: "+formatTimestamp(t.Expires)+", at the latest "+formatTimestamp(t.Max))
			})
		},
	}
}

func tokenListCommand() *command {
	var owners []string
	var secrets bool
	return &command{
		name: "list", summary: "List delegation tokens",
		flags: func(f *cmdline.FlagSet) {
			f.Strings(&owners, "owner", 0, "PRINCIPAL", "only tokens of this owner; may be repeated")
			f.Bool(&secrets, "show-hmac", 0, "include the HMACs; keep them secret, like passwords")
		},
		run: func(e *env, _ []string) error {
			who, err := cmdline.ParsePrincipals(owners)
			if err != nil {
				return err
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				list, err := a.DescribeTokens(ctx, who)
				if err != nil {
					return err
				}
				t := newTable("TOKEN", "OWNER", "REQUESTER", "RENEWERS", "EXPIRES", "MAX", textIf(secrets, "HMAC"))
				for i := range list {
					d := &list[i]
					if !secrets {
						d.HMAC = ""
					}
					t.addRow(d.ID, d.Owner, d.Requester, session.TextOrDash(strings.Join(d.Renewers, ",")), formatTimestamp(d.Expires), formatTimestamp(d.Max), d.HMAC)
				}
				return e.show(list, t.writeTo)
			})
		},
	}
}

// tokenHMACSource gets the HMAC that `token renew` and `token expire` need. It asks the broker for the token whose id the user
// gave or, with --hmac-stdin, reads the HMAC from standard input.
type tokenHMACSource struct{ stdin bool }

func (h *tokenHMACSource) addFlags(f *cmdline.FlagSet) {
	f.Bool(&h.stdin, "hmac-stdin", 0, "identify the token by its HMAC, which is read from standard input")
}

// find returns a [*session.Failure] if the broker does not show the HMAC of the id.
func (h *tokenHMACSource) find(ctx context.Context, e *env, a *admin, args []string) ([]byte, error) {
	if h.stdin == (len(args) == 1) {
		return nil, cmdline.Usagef("give either a token id or --hmac-stdin, but not both")
	}
	text := ""
	if h.stdin {
		text = strings.TrimSpace(e.ReadLine())
	} else {
		list, err := a.DescribeTokens(ctx, nil)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(list, func(t ops.DelegationToken) bool { return t.ID == args[0] })
		if i < 0 || list[i].HMAC == "" {
			return nil, &session.Failure{What: "there is no token " + args[0] + ", or you may not see it",
				Advice: "If you have the token's HMAC, leave out the id and pass the HMAC on standard input with --hmac-stdin."}
		}
		text = list[i].HMAC
	}
	hmac, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(hmac) == 0 {
		return nil, errors.New("the HMAC is not base64")
	}
	return hmac, nil
}

func tokenRenewCommand() *command {
	var source tokenHMACSource
	var period time.Duration
	return &command{
		name: "renew", args: "[TOKEN]", maxArgs: 1, summary: "Renew a delegation token",
		flags: func(f *cmdline.FlagSet) {
			source.addFlags(f)
			f.Duration(&period, "period", 0, "DURATION", "time from now until the token expires (default: the broker's delegation.token.expiry.time.ms)")
		},
		runConnected: func(ctx context.Context, a *admin, args []string) error {
			hmac, err := source.find(ctx, a.env, a, args)
			if err != nil {
				return err
			}
			at, err := a.RenewToken(ctx, hmac, tokenPeriodMs(period))
			if err != nil {
				return err
			}
			return a.reportDone(map[string]int64{"expiresMs": at}, "the token expires at "+formatTimestamp(at))
		},
	}
}

// tokenPeriodMs returns the value of a flag for a request: -1 if the flag is not given.
func tokenPeriodMs(period time.Duration) int64 {
	if period <= 0 {
		return -1
	}
	return period.Milliseconds()
}

func tokenExpireCommand() *command {
	var source tokenHMACSource
	var period time.Duration
	return &command{
		name: "expire", destroys: true, args: "[TOKEN]", maxArgs: 1, summary: "Expire a delegation token, now or after a given duration",
		detail: "\nThe token's owner and its renewers may do this. With Alter on the cluster you may expire any token, but only at once.",
		flags: func(f *cmdline.FlagSet) {
			source.addFlags(f)
			f.Duration(&period, "in", 0, "DURATION", "time from now until the token expires (default: immediately)")
		},
		run: func(e *env, args []string) error {
			return e.withRevokingAdmin(func(ctx context.Context, a *admin) error {
				at, err := a.expireToken(ctx, &source, args, period)
				if err != nil {
					return err
				}
				line := "the token is gone"
				if period > 0 {
					line = "the token expires at " + formatTimestamp(at)
				}
				return e.reportDone(map[string]int64{"expiresMs": at}, line)
			})
		},
	}
}

// expireToken tries Kafka's request first, for which an owner needs no ACL. If the token is not the caller's, it expires it as
// an administrator.
func (a *admin) expireToken(ctx context.Context, source *tokenHMACSource, args []string, period time.Duration) (expiresMs int64, err error) {
	hmac, err := source.find(ctx, a.env, a, args)
	_, isHidden := errors.AsType[*session.Failure](err)
	if err == nil {
		expiresMs, err = a.ExpireToken(ctx, hmac, tokenPeriodMs(period))
	}
	isNotOwn := isHidden || errors.Is(err, kerr.DelegationTokenOwnerMismatch) || errors.Is(err, kerr.DelegationTokenRequestNotAllowed)
	if !isNotOwn {
		return expiresMs, err
	}
	if period > 0 {
		return 0, &session.Failure{What: "you are not logged in as the owner or a renewer of such a token",
			Advice: "With Alter on the cluster, you can expire any token without --in."}
	}
	id, err := a.findTokenID(ctx, args, hmac)
	if err != nil {
		return 0, err
	}
	return time.Now().UnixMilli(), a.ExpireAnyToken(ctx, id)
}

// findTokenID returns the id that the user gave, or else that of the token with the HMAC.
func (a *admin) findTokenID(ctx context.Context, args []string, hmac []byte) (string, error) {
	if len(args) == 1 {
		return args[0], nil
	}
	list, err := a.DescribeTokens(ctx, nil)
	if err != nil {
		return "", err
	}
	text := base64.StdEncoding.EncodeToString(hmac)
	i := slices.IndexFunc(list, func(t ops.DelegationToken) bool { return t.HMAC == text })
	if i < 0 {
		return "", &session.Failure{What: "you are neither the owner nor a renewer of the token",
			Advice: "With Alter on the cluster, you can expire it by its id."}
	}
	return list[i].ID, nil
}
