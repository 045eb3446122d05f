package admin

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// noTimestamp is used for the timestamps in a response when the request fails one of the initial checks.
const noTimestamp = -1

// mayManageTokens reports whether the client may create and change tokens: it must have authenticated, but not with a token. Its
// connection stays open for a moment after its credential has ended, and it must not use that moment to get a token.
func mayManageTokens(r *network.Request) bool {
	return r.Session.TokenID == "" && r.Session.Authenticated && r.Conn.CheckCredentials() == nil
}

// tokenIssuer is implemented by a store whose controllers choose the ids and times of tokens, as those of Apache Kafka do.
// They cannot see how a client has logged in, so the handlers make all their checks before they forward a request.
type tokenIssuer interface {
	Forward(ctx context.Context, r kmsg.Request) (kmsg.Response, error)
}

// forwardTokenRequest sends a copy of a request to the controller. It uses the newest version, whose response has all fields.
func forwardTokenRequest[Response kmsg.Response](ctx context.Context, issuer tokenIssuer, copied kmsg.Request) (resp Response, err error) {
	copied.SetVersion(copied.MaxVersion())
	response, err := issuer.Forward(ctx, copied)
	if err != nil {
		return resp, err
	}
	return response.(Response), nil
}

// CloseTokenSessions closes the connections that were authenticated by one of the tokens.
// Apache leaves them open.
func (h *Handlers) CloseTokenSessions(tokens map[string]bool) {
	h.Sockets.CloseConnections("its delegation token has been removed", func(s *network.Session) bool {
		return s.TokenID != "" && tokens[s.TokenID]
	})
}

// HandleCreateDelegationToken serves API key 38, v0-v3 (KIP-48, KIP-373). It creates a token for the requesting principal,
// or for another owner, which needs CreateTokens on that owner.
func (h *Handlers) HandleCreateDelegationToken(r *network.Request) {
	req := r.Msg.(*kmsg.CreateDelegationTokenRequest)
	resp := kmsg.NewPtrCreateDelegationTokenResponse()
	requester := r.Session.Principal.WithoutGroups()
	owner := requester
	if name := deref(req.OwnerPrincipalName); name != "" {
		owner = auth.Principal{Type: deref(req.OwnerPrincipalType), Name: name}
	}
	resp.PrincipalType, resp.PrincipalName = owner.Type, owner.Name
	resp.TokenRequesterPrincipalType, resp.TokenRequesterPrincipalName = requester.Type, requester.Name
	resp.HMAC = []byte{}
	fail := func(err error, timestamp int64) {
		resp.ErrorCode = request.ErrorCode(err)
		resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp = timestamp, timestamp, timestamp
		r.Reply(resp)
	}
	if !mayManageTokens(r) {
		fail(protocol.ErrDelegationTokenRequestNotAllowed, noTimestamp)
		return
	}
	// A token has no place for the groups of a login. With it, the client would escape the ACLs that deny something to them.
	// It would also outlive an account that its directory has disabled.
	if owner.IsAccount() || (owner == requester && r.Session.Principal.Groups != "") {
		fail(protocol.ErrDelegationTokenRequestNotAllowed, noTimestamp)
		return
	}
	if owner != requester && !h.Authorize(r, acl.CreateTokens, acl.User(owner.String())) {
		fail(protocol.ErrDelegationTokenAuthorizationFailed, noTimestamp)
		return
	}
	renewers := []string{}
	for _, p := range req.Renewers {
		if p.PrincipalType != "User" {
			fail(protocol.ErrInvalidPrincipalType, noTimestamp)
			return
		}
		renewers = append(renewers, p.PrincipalType+":"+p.PrincipalName)
	}
	// Principals are stored as type:name. A type with a colon would be read back as another principal.
	if owner.Type == "" || strings.Contains(owner.Type, ":") {
		fail(protocol.ErrInvalidPrincipalType, noTimestamp)
		return
	}
	if !h.opts.Tokens.Enabled() {
		fail(protocol.ErrDelegationTokenAuthDisabled, 0)
		return
	}
	lifetime := h.opts.Tokens.MaxLifetime.Milliseconds()
	if req.MaxLifetimeMillis > 0 {
		lifetime = min(lifetime, req.MaxLifetimeMillis)
	}
	now := h.Clock.Now().UnixMilli()
	t := metadata.DelegationToken{ID: auth.NewDelegationTokenID(), Owner: owner.String(), Requester: requester.String(), Renewers: renewers,
		IssueTimestampMs: now, MaxTimestampMs: addMsSaturating(now, lifetime)}
	t.ExpiryTimestampMs = min(t.MaxTimestampMs, addMsSaturating(now, h.opts.Tokens.ExpiryTime.Milliseconds()))
	release, ok := h.tokenRoom.reserve(h.Image, &t)
	if !ok {
		h.LimitedLogger(t.Requester, "").Warn("rejected a delegation token: the requester's tokens use too much memory",
			"requester", t.Requester, "renewers", len(t.Renewers))
		fail(protocol.ErrPolicyViolation, 0)
		return
	}
	err := h.createToken(r, *req, &t)
	release()
	if err != nil {
		fail(err, 0)
		return
	}
	// The user may have been deleted after the first check and before the token was stored. That deletion has then missed the token,
	// so we remove it here. If the removal fails, the client at least does not get the secret.
	if !mayManageTokens(r) {
		h.waitForOwnCommand(r, func(ctx context.Context) { _ = h.RemoveToken(ctx, &t) })
		fail(protocol.ErrDelegationTokenRequestNotAllowed, noTimestamp)
		return
	}
	// Add the token to the lookup by HMAC now, because a renewal may arrive before this broker has applied the metadata
	// change.
	h.opts.Tokens.Add(t.ID)
	if h.Image().DelegationToken(t.ID) == nil {
		h.opts.Tokens.Remove(t.ID)
	}
	resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp = t.IssueTimestampMs, t.ExpiryTimestampMs, t.MaxTimestampMs
	resp.TokenID, resp.HMAC = t.ID, h.opts.Tokens.HMAC(t.ID)
	r.AuditedToken = t.ID
	h.Logger.Info("created a delegation token", "token", t.ID, "owner", t.Owner, "requester", t.Requester)
	r.Reply(resp)
}

// createToken stores a new token. If the controller chooses its id and times, createToken writes them to t.
func (h *Handlers) createToken(r *network.Request, req kmsg.CreateDelegationTokenRequest, t *metadata.DelegationToken) (err error) {
	issuer, ok := h.servingStore().(tokenIssuer)
	if !ok {
		h.waitForOwnCommand(r, func(ctx context.Context) { err = h.Metadata.CreateDelegationToken(ctx, *t) })
		return err
	}
	var made *kmsg.CreateDelegationTokenResponse
	h.waitForStore(r, func(ctx context.Context) {
		made, err = forwardTokenRequest[*kmsg.CreateDelegationTokenResponse](ctx, issuer, &req)
	})
	if err != nil {
		return err
	}
	t.ID = made.TokenID
	t.IssueTimestampMs = made.IssueTimestamp
	t.ExpiryTimestampMs = made.ExpiryTimestamp
	t.MaxTimestampMs = made.MaxTimestamp
	return errorOfCode(made.ErrorCode)
}

// errorOfCode returns nil for code 0.
func errorOfCode(code int16) error {
	if code == 0 {
		return nil
	}
	return protocol.ErrorCode(code)
}

const (
	// maxTokenBytes bounds the memory of one token: about a thousand renewers.
	maxTokenBytes = 64 << 10
	// maxRequesterTokenBytes bounds the memory of all tokens that one principal has requested: about 15,000 without
	// renewers. Every node holds them in memory.
	maxRequesterTokenBytes = 4 << 20
)

// tokenLimits enforces the limits of tokens. They are needed because any authenticated client may create tokens, without an ACL.
type tokenLimits struct {
	mu      sync.Mutex
	pending map[string]int // by requester, the bytes of the tokens that this broker is creating
}

// reserve reports whether a new token is within the limits. If so, the token counts as pending until the caller calls
// release, after the store has responded. The image is read under the lock, so a token is always in it or pending.
func (room *tokenLimits) reserve(image func() *metadata.Image, t *metadata.DelegationToken) (release func(), ok bool) {
	size, requester := estimatedTokenBytes(t), t.Requester
	room.mu.Lock()
	defer room.mu.Unlock()
	total := size + room.pending[requester]
	for other := range image().DelegationTokens() {
		if other.Requester == requester {
			total += estimatedTokenBytes(other)
		}
	}
	if size > maxTokenBytes || total > maxRequesterTokenBytes {
		return nil, false
	}
	if room.pending == nil {
		room.pending = map[string]int{}
	}
	room.pending[requester] += size
	return func() {
		room.mu.Lock()
		defer room.mu.Unlock()
		room.pending[requester] -= size
		if room.pending[requester] == 0 {
			delete(room.pending, requester)
		}
	}, true
}

// estimatedTokenBytes returns about how many bytes a token takes in the metadata.
func estimatedTokenBytes(t *metadata.DelegationToken) int {
	size := 160 + len(t.ID) + len(t.Owner) + len(t.Requester)
	for _, renewer := range t.Renewers {
		size += 16 + len(renewer)
	}
	return size
}

// addMsSaturating adds a duration to a time. If the sum overflows, it returns the largest time.
func addMsSaturating(ms, duration int64) int64 {
	if ms > math.MaxInt64-duration {
		return math.MaxInt64
	}
	return ms + duration
}

// HandleRenewDelegationToken serves API key 39, v0-v2 (KIP-48). It extends a token, at most to its maximum lifetime. Only
// its owner and its renewers may do that; no ACL allows it.
func (h *Handlers) HandleRenewDelegationToken(r *network.Request) {
	req := r.Msg.(*kmsg.RenewDelegationTokenRequest)
	resp := kmsg.NewPtrRenewDelegationTokenResponse()
	if !mayManageTokens(r) {
		resp.ErrorCode, resp.ExpiryTimestamp = request.ErrorCode(protocol.ErrDelegationTokenRequestNotAllowed), noTimestamp
		r.Reply(resp)
		return
	}
	now := h.Clock.Now().UnixMilli()
	t, err := h.findAndAuthorizeToken(r, req.HMAC)
	if t != nil && security.TokenExpired(t, now) {
		err = protocol.ErrDelegationTokenExpired
	}
	switch issuer, forwards := h.servingStore().(tokenIssuer); {
	case err != nil:
	case forwards:
		var renewed *kmsg.RenewDelegationTokenResponse
		h.waitForStore(r, func(ctx context.Context) {
			renewed, err = forwardTokenRequest[*kmsg.RenewDelegationTokenResponse](ctx, issuer, new(*req))
		})
		if err == nil {
			resp.ExpiryTimestamp, err = renewed.ExpiryTimestamp, errorOfCode(renewed.ErrorCode)
		}
	default:
		period := h.opts.Tokens.ExpiryTime.Milliseconds()
		if req.RenewTimeMillis > 0 {
			period = min(period, req.RenewTimeMillis)
		}
		resp.ExpiryTimestamp, err = h.setTokenExpiry(r, t, addMsSaturating(now, period))
	}
	resp.ErrorCode = request.ErrorCode(err)
	r.Reply(resp)
}

// HandleExpireDelegationToken serves API key 40, v0-v2 (KIP-48). It sets an earlier expiry time of a token. A negative
// period deletes the token. Only its owner and its renewers may do that; no ACL allows it.
func (h *Handlers) HandleExpireDelegationToken(r *network.Request) {
	req := r.Msg.(*kmsg.ExpireDelegationTokenRequest)
	resp := kmsg.NewPtrExpireDelegationTokenResponse()
	if !mayManageTokens(r) {
		resp.ErrorCode, resp.ExpiryTimestamp = request.ErrorCode(protocol.ErrDelegationTokenRequestNotAllowed), noTimestamp
		r.Reply(resp)
		return
	}
	now := h.Clock.Now().UnixMilli()
	t, err := h.findAndAuthorizeToken(r, req.HMAC)
	switch issuer, forwards := h.servingStore().(tokenIssuer); {
	case err != nil:
	case forwards:
		var expired *kmsg.ExpireDelegationTokenResponse
		h.waitForStore(r, func(ctx context.Context) {
			expired, err = forwardTokenRequest[*kmsg.ExpireDelegationTokenResponse](ctx, issuer, new(*req))
		})
		if err == nil {
			resp.ExpiryTimestamp, err = expired.ExpiryTimestamp, errorOfCode(expired.ErrorCode)
		}
	case req.ExpiryPeriodMillis < 0:
		h.waitForOwnCommand(r, func(ctx context.Context) { err = h.Metadata.RemoveDelegationToken(ctx, t.ID) })
		if err == nil {
			resp.ExpiryTimestamp = now
			h.Logger.Info("removed a delegation token", "token", t.ID, "owner", t.Owner, "principal", r.Session.Principal.String())
		}
	case security.TokenExpired(t, now):
		err = protocol.ErrDelegationTokenExpired
	default:
		resp.ExpiryTimestamp, err = h.setTokenExpiry(r, t, addMsSaturating(now, req.ExpiryPeriodMillis))
	}
	resp.ErrorCode = request.ErrorCode(err)
	r.Reply(resp)
}

// findAndAuthorizeToken finds the token with a given HMAC, and checks that the request's principal may change it. If the principal is
// neither its owner nor a renewer, findAndAuthorizeToken returns both the token and DELEGATION_TOKEN_OWNER_MISMATCH, because a client
// that has the HMAC may learn whether the token has expired.
func (h *Handlers) findAndAuthorizeToken(r *network.Request, mac []byte) (*metadata.DelegationToken, error) {
	if !h.opts.Tokens.Enabled() {
		return nil, protocol.ErrDelegationTokenAuthDisabled
	}
	t := h.opts.Tokens.Find(h.Image(), mac)
	if t == nil {
		return nil, protocol.ErrDelegationTokenNotFound
	}
	r.AuditedToken = t.ID
	if !isOwnerOrRenewer(t, r.Session.Principal) {
		return t, protocol.ErrDelegationTokenOwnerMismatch
	}
	return t, nil
}

func isOwnerOrRenewer(t *metadata.DelegationToken, p auth.Principal) bool {
	who := p.String()
	return t.Owner == who || slices.Contains(t.Renewers, who)
}

func (h *Handlers) setTokenExpiry(r *network.Request, t *metadata.DelegationToken, expiryMs int64) (int64, error) {
	expiryMs = min(expiryMs, t.MaxTimestampMs)
	var err error
	h.waitForOwnCommand(r, func(ctx context.Context) { err = h.Metadata.SetDelegationTokenExpiry(ctx, t.ID, expiryMs) })
	if err != nil {
		return 0, err
	}
	return expiryMs, nil
}

// HandleDescribeDelegationToken serves API key 41, v0-v3 (KIP-48, KIP-373). It returns the tokens that the principal owns,
// has requested or may renew. Other tokens need Describe on the token or DescribeTokens on its owner.
//
// The response has the HMACs, with which a client can log in. With barnabas.delegation.token.hide.hmac, only the owner, the
// requester and the renewers of a token get its HMAC. A dry run of the ACLs (barnabas.acl.dry.run) never reveals an HMAC
// that the ACLs would deny.
func (h *Handlers) HandleDescribeDelegationToken(r *network.Request) {
	req := r.Msg.(*kmsg.DescribeDelegationTokenRequest)
	resp := kmsg.NewPtrDescribeDelegationTokenResponse()
	resp.TokenDetails = []kmsg.DescribeDelegationTokenResponseTokenDetail{}
	switch {
	case !mayManageTokens(r):
		resp.ErrorCode = request.ErrorCode(protocol.ErrDelegationTokenRequestNotAllowed)
	case !h.opts.Tokens.Enabled():
		resp.ErrorCode = request.ErrorCode(protocol.ErrDelegationTokenAuthDisabled)
	case req.Owners == nil || len(req.Owners) > 0:
		resp.TokenDetails = h.describeTokens(r, req.Owners)
	}
	r.Reply(resp)
}

func (h *Handlers) describeTokens(r *network.Request, owners []kmsg.DescribeDelegationTokenRequestOwner) []kmsg.DescribeDelegationTokenResponseTokenDetail {
	asked := map[auth.Principal]bool{}
	for _, o := range owners {
		asked[auth.Principal{Type: o.PrincipalType, Name: o.PrincipalName}] = true
	}
	details := []kmsg.DescribeDelegationTokenResponseTokenDetail{}
	for t := range h.Image().DelegationTokens() {
		if owners != nil && !asked[auth.ParsePrincipal(t.Owner)] && !asked[auth.ParsePrincipal(t.Requester)] &&
			!slices.ContainsFunc(t.Renewers, func(p string) bool { return asked[auth.ParsePrincipal(p)] }) {
			continue
		}
		own := isOwnerOrRenewer(t, r.Session.Principal) || t.Requester == r.Session.Principal.String()
		granted := own || !h.Decide(r, acl.Describe, acl.DelegationToken(t.ID)).Denied() || !h.Decide(r, acl.DescribeTokens, acl.User(t.Owner)).Denied()
		if !granted {
			if !h.Decide(r, acl.Describe, acl.DelegationToken(t.ID)).Allowed {
				continue
			}
			// The ACLs deny this, but a dry run allows it, so report the denial. The HMAC is withheld, because a client
			// could use it to log in as the owner until the token expires, which may be after the dry run.
			h.Authorize(r, acl.Describe, acl.DelegationToken(t.ID))
		}
		showsHMAC := own || (granted && !h.opts.Tokens.HideHMAC)
		if !own && showsHMAC {
			e := request.Event(r, audit.Administration, audit.Succeeded)
			e.Changes = []audit.Change{{Resource: "DelegationToken:" + t.ID, What: "reveal its secret, owner=" + t.Owner}}
			showsHMAC = h.Record(r, e) == nil
		}
		details = append(details, h.describeToken(t, showsHMAC))
	}
	slices.SortFunc(details, func(x, y kmsg.DescribeDelegationTokenResponseTokenDetail) int {
		return cmp.Or(cmp.Compare(x.IssueTimestamp, y.IssueTimestamp), cmp.Compare(x.TokenID, y.TokenID))
	})
	return details
}

func (h *Handlers) describeToken(t *metadata.DelegationToken, withHMAC bool) kmsg.DescribeDelegationTokenResponseTokenDetail {
	out := kmsg.NewDescribeDelegationTokenResponseTokenDetail()
	owner, requester := auth.ParsePrincipal(t.Owner), auth.ParsePrincipal(t.Requester)
	out.PrincipalType, out.PrincipalName = owner.Type, owner.Name
	out.TokenRequesterPrincipalType, out.TokenRequesterPrincipalName = requester.Type, requester.Name
	out.IssueTimestamp, out.ExpiryTimestamp, out.MaxTimestamp = t.IssueTimestampMs, t.ExpiryTimestampMs, t.MaxTimestampMs
	out.TokenID, out.HMAC = t.ID, []byte{}
	if withHMAC {
		out.HMAC = h.opts.Tokens.HMAC(t.ID)
	}
	out.Renewers = []kmsg.DescribeDelegationTokenResponseTokenDetailRenewer{}
	for _, renewer := range t.Renewers {
		p := kmsg.NewDescribeDelegationTokenResponseTokenDetailRenewer()
		who := auth.ParsePrincipal(renewer)
		p.PrincipalType, p.PrincipalName = who.Type, who.Name
		out.Renewers = append(out.Renewers, p)
	}
	return out
}
