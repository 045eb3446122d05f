package ops

import (
	"context"
	"encoding/base64"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/twmb/franz-go/pkg/kadm"
)

// DelegationToken is a token as brokers describe it. Its HMAC is a password.
type DelegationToken struct {
	ID        string   `json:"id"`
	HMAC      string   `json:"hmac,omitempty"`
	Owner     string   `json:"owner"`
	Requester string   `json:"requester"`
	Renewers  []string `json:"renewers"`
	Issued    int64    `json:"issuedMs"`
	Expires   int64    `json:"expiresMs"`
	Max       int64    `json:"maxMs"`
}

// PrincipalTexts formats principals as in User:alice.
func PrincipalTexts(list ...kadm.Principal) []string {
	texts := []string{}
	for _, p := range list {
		texts = append(texts, p.Type+":"+p.Name)
	}
	return texts
}

func newDelegationToken(t kadm.DelegationToken) DelegationToken {
	return DelegationToken{ID: t.TokenID, HMAC: base64.StdEncoding.EncodeToString(t.HMAC),
		Owner: PrincipalTexts(t.Owner)[0], Requester: PrincipalTexts(t.TokenRequesterPrincipal)[0], Renewers: PrincipalTexts(t.Renewers...),
		Issued: t.IssueTimestamp.UnixMilli(), Expires: t.ExpiryTimestamp.UnixMilli(), Max: t.MaxTimestamp.UnixMilli()}
}

// milliseconds converts n milliseconds to a Duration, capped so that it does not overflow.
func milliseconds(n int64) time.Duration {
	return time.Duration(min(n, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
}

// CreateToken creates a delegation token. A lifetimeMs of -1 means the broker's maximum. If owner is empty, the token
// belongs to the caller's principal.
func (a *Admin) CreateToken(ctx context.Context, owner, renewers []kadm.Principal, lifetimeMs int64) (DelegationToken, error) {
	wanted := kadm.CreateDelegationToken{Renewers: renewers, MaxLifetime: milliseconds(lifetimeMs)}
	if len(owner) > 0 {
		wanted.Owner = &owner[0]
	}
	t, err := a.CreateDelegationToken(ctx, wanted)
	return newDelegationToken(t), wrapError(err, "cannot create a token")
}

// DescribeTokens returns the tokens that the caller may see. If owners are given, it returns only their tokens.
func (a *Admin) DescribeTokens(ctx context.Context, owners []kadm.Principal) ([]DelegationToken, error) {
	described, err := a.DescribeDelegationTokens(ctx, owners...)
	list := []DelegationToken{}
	for _, t := range described {
		list = append(list, newDelegationToken(t))
	}
	slices.SortFunc(list, func(x, y DelegationToken) int { return strings.Compare(x.ID, y.ID) })
	return list, wrapError(err, "cannot list tokens")
}

// RenewToken extends a token by periodMs, and returns when it expires, in milliseconds since 1970.
func (a *Admin) RenewToken(ctx context.Context, hmac []byte, periodMs int64) (expiresMs int64, err error) {
	at, err := a.RenewDelegationToken(ctx, hmac, milliseconds(periodMs))
	return at.UnixMilli(), wrapError(err, "cannot renew the token")
}

// ExpireToken sets when a token expires. A negative period expires it immediately.
func (a *Admin) ExpireToken(ctx context.Context, hmac []byte, periodMs int64) (expiresMs int64, err error) {
	at, err := a.ExpireDelegationToken(ctx, hmac, milliseconds(periodMs))
	return at.UnixMilli(), wrapError(err, "cannot expire the token")
}

// ExpireAnyToken removes a token of any owner. It needs Alter on the cluster.
func (a *Admin) ExpireAnyToken(ctx context.Context, id string) error {
	_, err := adminapi.ExpireToken.Call(ctx, a.target, adminapi.TokenID{ID: id})
	return wrapCallError(err, "cannot expire token "+id+" as an administrator")
}

// ReviewTokens warns of each valid delegation token that a user owns or has created, because a token logs in without the password.
func ReviewTokens(ctx context.Context, client Client, user string) []Warning {
	if lacksOnCluster(ctx, client, acl.Alter) { // the list would be denied, and so is any change of the user
		return nil
	}
	tokens, err := adminapi.UserTokens.All(ctx, client, adminapi.User{Name: user})
	switch {
	case errors.Is(err, adminapi.ErrNotSupported):
		return []Warning{notice(WarnTokenStays, user, "if the user has delegation tokens, they stay valid: `barnabas token list` shows them")}
	case err != nil:
		return []Warning{notice(WarnTokenStays, user, "cannot list the delegation tokens of user %s: %v", user, err)}
	}
	return mapSlice(tokens, func(t adminapi.Token) Warning {
		return notice(WarnTokenStays, user, "delegation token %s of %s stays valid until %s: %s removes it",
			t.ID, t.Owner, time.UnixMilli(t.ExpiryMs).UTC().Format(time.RFC3339), suggest.Command("barnabas token expire %s", t.ID))
	})
}
