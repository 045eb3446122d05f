package cli

import (
	"context"
	"encoding/base64"
	"errors"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

func tokenCommand() *command {
	return &command{name: "token", summary: "create, list, renew and expire delegation tokens", sub: []*command{
		tokenCreateCommand(), tokenListCommand(), tokenRenewCommand(), tokenExpireCommand(),
	}}
}

// delegationToken is a token as brokers describe it. Its HMAC is a password.
type delegationToken struct {
	ID        string   `json:"id"`
	HMAC      string   `json:"hmac,omitempty"`
	Owner     string   `json:"owner"`
	Requester string   `json:"requester"`
	Renewers  []string `json:"renewers"`
	Issued    int64    `json:"issuedMs"`
	Expires   int64    `json:"expiresMs"`
	Max       int64    `json:"maxMs"`
}

func parsePrincipals(list []string) ([]kadm.Principal, error) {
	var out []kadm.Principal
	for _, text := range list {
		kind, name, ok := strings.Cut(strings.TrimSpace(text), ":")
		if !ok || kind == "" || name == "" {
			return nil, badUsage("expected a string in format principalType:principalName but got %s", text)
		}
		out = append(out, kadm.Principal{Type: kind, Name: name})
	}
	return out, nil
}

func principalTexts(list ...kadm.Principal) []string {
	texts := []string{}
	for _, p := range list {
		texts = append(texts, p.Type+":"+p.Name)
	}
	return texts
}

func newDelegationToken(t kadm.DelegationToken) delegationToken {
	return delegationToken{ID: t.TokenID, HMAC: base64.StdEncoding.EncodeToString(t.HMAC),
		Owner: principalTexts(t.Owner)[0], Requester: principalTexts(t.TokenRequesterPrincipal)[0], Renewers: principalTexts(t.Renewers...),
		Issued: t.IssueTimestamp.UnixMilli(), Expires: t.ExpiryTimestamp.UnixMilli(), Max: t.MaxTimestamp.UnixMilli()}
}

// milliseconds converts n milliseconds to a Duration, capped so that it does not overflow.
func milliseconds(n int64) time.Duration {
	return time.Duration(min(n, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
}

// createToken creates a delegation token. A lifetimeMs of -1 means the broker's maximum. If owner is empty, the token
// belongs to the caller's principal.
func (a *admin) createToken(ctx context.Context, owner, renewers []kadm.Principal, lifetimeMs int64) (delegationToken, error) {
	wanted := kadm.CreateDelegationToken{Renewers: renewers, MaxLifetime: milliseconds(lifetimeMs)}
	if len(owner) > 0 {
		wanted.Owner = &owner[0]
	}
	t, err := a.CreateDelegationToken(ctx, wanted)
	return newDelegationToken(t), wrapFailure(err, "cannot create a token")
}

// describeTokens returns the tokens that the caller may see. If owners are given, it returns only their tokens.
func (a *admin) describeTokens(ctx context.Context, owners []kadm.Principal) ([]delegationToken, error) {
	described, err := a.DescribeDelegationTokens(ctx, owners...)
	list := []delegationToken{}
	for _, t := range described {
		list = append(list, newDelegationToken(t))
	}
	slices.SortFunc(list, func(x, y delegationToken) int { return strings.Compare(x.ID, y.ID) })
	return list, wrapFailure(err, "cannot list tokens")
}

func (a *admin) renewToken(ctx context.Context, hmac []byte, periodMs int64) (expiresMs int64, err error) {
	at, err := a.RenewDelegationToken(ctx, hmac, milliseconds(periodMs))
	return at.UnixMilli(), wrapFailure(err, "cannot renew the token")
}

// expireToken sets when a token expires. A negative period expires it immediately.
func (a *admin) expireToken(ctx context.Context, hmac []byte, periodMs int64) (expiresMs int64, err error) {
	at, err := a.ExpireDelegationToken(ctx, hmac, milliseconds(periodMs))
	return at.UnixMilli(), wrapFailure(err, "cannot expire the token")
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
		flags: func(f *flagSet) {
			f.string(&owner, "owner", 0, "PRINCIPAL", "principal that the token authenticates as (default: you)")
			f.notEmpty()
			f.strings(&renewers, "renewer", 0, "PRINCIPAL", "another principal that may renew the token; may be repeated")
			f.duration(&lifetime, "max-lifetime", 0, "DURATION", "maximum lifetime (default: the broker's delegation.token.max.lifetime.ms)")
		},
		run: func(e *env, _ []string) error {
			var owners []kadm.Principal
			if owner != "" {
				var err error
				if owners, err = parsePrincipals([]string{owner}); err != nil {
					return err
				}
			}
			who, err := parsePrincipals(renewers)
			if err != nil {
				return err
			}
			lifetimeMs := int64(-1)
			if lifetime > 0 {
				lifetimeMs = lifetime.Milliseconds()
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				t, err := a.createToken(ctx, owners, who, lifetimeMs)
				if err != nil {
					return err
				}
				return e.done(t, "created token "+t.ID+" of "+t.Owner, "hmac: "+t.HMAC, "expires: "+formatTimestamp(t.Expires)+", at the latest "+formatTimestamp(t.Max))
			})
		},
	}
}

func tokenListCommand() *command {
	var owners []string
	var secrets bool
	return &command{
		name: "list", summary: "List delegation tokens",
		flags: func(f *flagSet) {
			f.strings(&owners, "owner", 0, "PRINCIPAL", "only tokens of this owner; may be repeated")
			f.bool(&secrets, "show-hmac", 0, "include the HMACs; keep them secret, like passwords")
		},
		run: func(e *env, _ []string) error {
			who, err := parsePrincipals(owners)
			if err != nil {
				return err
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				list, err := a.describeTokens(ctx, who)
				if err != nil {
					return err
				}
				if !secrets {
					for i := range list {
						list[i].HMAC = ""
					}
				}
				return e.show(list, func(w io.Writer) error {
					headings := []string{"TOKEN", "OWNER", "REQUESTER", "RENEWERS", "EXPIRES", "MAX"}
					if secrets {
						headings = append(headings, "HMAC")
					}
					t := newTable(headings...)
					for _, d := range list {
						row := []string{d.ID, d.Owner, d.Requester, textOrDash(strings.Join(d.Renewers, ",")), formatTimestamp(d.Expires), formatTimestamp(d.Max)}
						if secrets {
							row = append(row, d.HMAC)
						}
						t.row(row...)
					}
					return t.writeTo(w)
				})
			})
		},
	}
}

// tokenHMAC gets the HMAC that `token renew` and `token expire` need. It asks the broker for the token whose id the user
// gave or, with --hmac-stdin, reads the HMAC from standard input.
type tokenHMAC struct{ stdin bool }

func (h *tokenHMAC) addFlags(f *flagSet) {
	f.bool(&h.stdin, "hmac-stdin", 0, "identify the token by its HMAC, which is read from standard input")
}

func (h *tokenHMAC) find(ctx context.Context, e *env, a *admin, args []string) ([]byte, error) {
	if h.stdin == (len(args) == 1) {
		return nil, badUsage("give either a token id or --hmac-stdin, but not both")
	}
	text := ""
	if h.stdin {
		text = strings.TrimSpace(e.readAnswer())
	} else {
		list, err := a.describeTokens(ctx, nil)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(list, func(t delegationToken) bool { return t.ID == args[0] })
		if i < 0 || list[i].HMAC == "" {
			return nil, &failure{what: "there is no token " + args[0] + ", or you may not see it", do: "If you have the token's HMAC, leave out the id and pass the HMAC on standard input with --hmac-stdin."}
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
	t := tokenTime{flag: "period", usage: "time from now until the token expires (default: the broker's delegation.token.expiry.time.ms)", set: (*admin).renewToken}
	return &command{
		name: "renew", args: "[TOKEN]", maxArgs: 1, summary: "Renew a delegation token", flags: t.addFlags, run: t.run,
	}
}

func tokenExpireCommand() *command {
	t := tokenTime{flag: "in", usage: "time from now until the token expires (default: immediately)", otherwise: "the token is gone", set: (*admin).expireToken}
	return &command{
		name: "expire", args: "[TOKEN]", maxArgs: 1, summary: "Expire a delegation token, now or after a given duration", flags: t.addFlags, run: t.run,
	}
}

// tokenTime implements `token renew` and `token expire`, which both set the expiry time of a token.
type tokenTime struct {
	flag, usage string
	set         func(a *admin, ctx context.Context, hmac []byte, periodMs int64) (expiresMs int64, err error)
	otherwise   string // printed instead of the expiry time if no duration is given; may be empty

	hmac   tokenHMAC
	period time.Duration
}

func (t *tokenTime) addFlags(f *flagSet) {
	t.hmac.addFlags(f)
	f.duration(&t.period, t.flag, 0, "DURATION", t.usage)
}

func (t *tokenTime) run(e *env, args []string) error {
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		hmac, err := t.hmac.find(ctx, e, a, args)
		if err != nil {
			return err
		}
		periodMs := int64(-1)
		if t.period > 0 {
			periodMs = t.period.Milliseconds()
		}
		at, err := t.set(a, ctx, hmac, periodMs)
		if err != nil {
			return err
		}
		line := "the token expires at " + formatTimestamp(at)
		if periodMs < 0 && t.otherwise != "" {
			line = t.otherwise
		}
		return e.done(map[string]int64{"expiresMs": at}, line)
	})
}
