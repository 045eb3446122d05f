package ldap

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	goldap "github.com/go-ldap/ldap/v3"
)

// The attributes that show the state of an account in Active Directory, OpenLDAP, 389 Directory Server and FreeIPA.
const (
	computedFlags = "msDS-User-Account-Control-Computed"
	lockedTime    = "pwdAccountLockedTime" // stays after the end of a timed lock, until the next bind
	unlockTime    = "accountUnlockTime"
	retryCount    = "passwordRetryCount"
)

// oldPasswordPeriod is how long Active Directory may accept the previous password after a change. That is an hour by default, in
// Windows (OldPasswordAllowedPeriod) and in Samba. The rest is the clock skew that a domain allows.
const oldPasswordPeriod = time.Hour + 5*time.Minute

var (
	// stampAttributes change with the password, and when an administrator disables or repairs the account.
	stampAttributes = []string{"pwdLastSet", "userAccountControl", "accountExpires", "userWorkstations", "logonHours", "pwdChangedTime",
		"pwdStartTime", "pwdEndTime", "krbLastPwdChange", "nsAccountLock", "ds-pwp-account-disabled"}
	stateAttributes = slices.Concat(stampAttributes, []string{computedFlags, lockedTime, "lockoutTime", "pwdFailureTime", "pwdReset",
		"pwdPolicySubentry", "pwdLastSuccess", "authTimestamp", "shadowExpire", unlockTime, retryCount, "passwordExpirationTime",
		"krbPrincipalExpiration", "krbPasswordExpiration", "entryCSN", "modifyTimestamp", "gidNumber"})
)

// Flags of userAccountControl and computedFlags ([MS-ADTS] 2.2.16).
const (
	flagDisabled        = 0x2
	flagLocked          = 0x10
	flagPasswordExpired = 0x800000
)

// entry is an account at the directory. Its methods use neither the network nor a clock.
type entry struct {
	dn, name string
	found    *goldap.Entry

	// Set by readPolicies.
	policies  []policy // those that may apply; a search does not show which one is the server's default
	hidesLock bool     // the service account may not read lockedTime
}

// policy is a password policy of OpenLDAP. A duration of 0 has no end.
type policy struct {
	locks                               bool
	lockDuration, passwordAge, idleTime time.Duration
}

func (e entry) text(attributes ...string) string {
	var text strings.Builder
	for _, attribute := range attributes {
		for _, value := range e.found.GetEqualFoldAttributeValues(attribute) {
			text.WriteString(attribute + "=" + value + "\n")
		}
	}
	return text.String()
}

func (e entry) hasAny(attributes ...string) bool { return e.text(attributes...) != "" }

func (e entry) isTrue(attribute string) bool {
	return strings.EqualFold(e.found.GetEqualFoldAttributeValue(attribute), "true")
}

// number returns 0 for a missing attribute.
func (e entry) number(attribute string) int64 {
	n, _ := strconv.ParseInt(e.found.GetEqualFoldAttributeValue(attribute), 10, 64)
	return n
}

// time returns the zero time for a missing attribute. Minutes and seconds are optional (RFC 4517, section 3.3.13).
func (e entry) time(attribute string) time.Time {
	for _, layout := range []string{"20060102150405Z0700", "200601021504Z0700", "2006010215Z0700"} {
		if t, err := time.Parse(layout, e.found.GetEqualFoldAttributeValue(attribute)); err == nil {
			return t
		}
	}
	return time.Time{}
}

// windowsTime returns the time in an attribute of Active Directory, which counts steps of 100 ns since 1601.
func (e entry) windowsTime(attribute string) time.Time {
	const ticksPerSecond, secondsBefore1970 = 10_000_000, 11_644_473_600
	return time.Unix(e.number(attribute)/ticksPerSecond-secondsBefore1970, 0)
}

// checkAccount rejects an account that is disabled, locked or expired. Only a bind shows for certain that a timed lock of OpenLDAP
// has ended, so a login with a password is left to that.
func (e entry) checkAccount(hasPassword bool, now time.Time) error {
	const secondsPerDay = 86_400
	hasPassed := func(attribute string) bool { return e.hasAny(attribute) && !now.Before(e.time(attribute)) }
	flags, day := e.number(computedFlags), e.number("shadowExpire")
	switch {
	case e.number("userAccountControl")&flagDisabled != 0, e.isTrue("nsAccountLock"), e.isTrue("ds-pwp-account-disabled"),
		now.Before(e.time("pwdStartTime")):
		return rejectf("the account is disabled")
	case e.number("accountExpires") > 0 && !now.Before(e.windowsTime("accountExpires")), day > 0 && now.Unix()/secondsPerDay >= day,
		hasPassed("pwdEndTime"), hasPassed("krbPrincipalExpiration"):
		return rejectf("the account has expired")
	case flags&flagLocked != 0, !hasPassword && e.mayBeLocked(now):
		return rejectf("the account is locked")
	case hasPassword && (flags&flagPasswordExpired != 0 || e.isTrue("pwdReset")):
		return rejectf("the password has to be changed first")
	}
	return nil
}

func (e entry) mayBeLocked(now time.Time) bool {
	if e.isLockedBy389(now) || e.isIdle(now) {
		return true
	}
	if !e.hasAny(lockedTime) {
		return false
	}
	since := e.time(lockedTime) // an administrator locks an account with the year 0
	lasts := func(p policy) bool { return p.locks && (p.lockDuration == 0 || now.Before(since.Add(p.lockDuration))) }
	return since.Unix() <= 0 || len(e.policies) == 0 || slices.ContainsFunc(e.policies, lasts)
}

// isLockedBy389 reports a lock of 389 Directory Server. The server marks a lock without an end with the year 1970. An administrator
// can end a lock by resetting the count of failures, and the time then stays in the entry.
func (e entry) isLockedBy389(now time.Time) bool {
	if !e.hasAny(unlockTime) || (e.hasAny(retryCount) && e.number(retryCount) == 0) {
		return false
	}
	until := e.time(unlockTime)
	return until.Unix() <= 0 || now.Before(until)
}

// isIdle reports whether OpenLDAP has locked the account because its last bind is older than pwdMaxIdle. No attribute marks such
// a lock. So if several policies may apply, they must all agree; otherwise one strict policy would lock the users of the others.
func (e entry) isIdle(now time.Time) bool {
	allows := func(p policy) bool {
		return !p.locks || p.idleTime == 0 || !now.After(e.time("pwdLastSuccess").Add(p.idleTime))
	}
	return e.hasAny("pwdLastSuccess") && len(e.policies) > 0 && !slices.ContainsFunc(e.policies, allows)
}

// passwordState is what a search shows about the password of an account.
type passwordState struct {
	// isVisible is true if a later search will show whether the directory would still accept the password.
	isVisible bool
	// hasPolicy is true if the server records new passwords and locks. Otherwise each change of the entry may be one of them.
	hasPolicy            bool
	stamp, lock, version string
	expiries             int // how many times have passed at which the password may have expired
}

func (e entry) passwordState(now time.Time) passwordState {
	s := passwordState{stamp: e.text(stampAttributes...), lock: e.text(lockedTime, unlockTime), version: e.text("entryCSN", "modifyTimestamp")}
	if e.isLockedBy389(now) {
		s.lock += e.text(retryCount) // each lock without an end has the same time
	}
	switch {
	case e.hasAny("userAccountControl", "pwdLastSet"):
		hasAllHours := !slices.ContainsFunc(e.found.GetEqualFoldRawAttributeValue("logonHours"), func(hours byte) bool { return hours != 0xff })
		isHidden := func(attribute string) bool { return !e.hasAny(attribute) }
		// Soon after a change, a successful bind may have used the previous password. Nothing in the entry changes when the directory
		// stops accepting that one, so searches would confirm it for ever.
		mayBeOld := now.Before(e.windowsTime("pwdLastSet").Add(oldPasswordPeriod))
		s.hasPolicy = true
		s.isVisible = hasAllHours && !mayBeOld &&
			!slices.ContainsFunc([]string{"userAccountControl", computedFlags, "pwdLastSet", "accountExpires"}, isHidden)
	case e.hasAny("pwdChangedTime", "pwdFailureTime"):
		s.hasPolicy, s.isVisible = true, !e.hidesLock
	default:
		changesWithEachBind := e.hasAny("pwdLastSuccess", "authTimestamp")
		s.isVisible = s.version != "" && !changesWithEachBind
	}
	deadlines := []time.Time{e.time("passwordExpirationTime"), e.time("krbPasswordExpiration")}
	for _, p := range e.policies {
		if p.passwordAge > 0 && e.hasAny("pwdChangedTime") {
			deadlines = append(deadlines, e.time("pwdChangedTime").Add(p.passwordAge+time.Second)) // the server counts whole seconds
		}
	}
	if e.isIdle(now) {
		deadlines = append(deadlines, now)
	}
	s.expiries = len(slices.DeleteFunc(deadlines, func(t time.Time) bool { return t.IsZero() || now.Before(t) }))
	return s
}

var errPasswordInDoubt = errors.New("the password or the state of the account may have changed, so the client has to log in again")

// confirms reports whether a password that was right in an earlier state still is.
func (s passwordState) confirms(earlier passwordState) bool {
	hasNewLock := s.lock != "" && s.lock != earlier.lock
	hasUnknownChange := s.version != earlier.version && !s.hasPolicy && !earlier.hasPolicy
	return s.isVisible && earlier.isVisible && s.stamp == earlier.stamp && s.expiries <= earlier.expiries && !hasNewLock && !hasUnknownChange
}

// bindState returns what [failedBinds] needs.
func (e entry) bindState() bindState {
	s := bindState{stamp: e.text(stampAttributes...) + e.text("lockoutTime"), lock: e.text(lockedTime), failures: e.text("pwdFailureTime")}
	if !e.hasAny("pwdChangedTime", "pwdFailureTime", lockedTime) {
		s.version = e.text("entryCSN")
	}
	return s
}
