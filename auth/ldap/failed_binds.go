package ldap

import (
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"
)

const (
	// failureWindow is how long failed binds count after the last one. It is the default of Active Directory's lockout policy.
	failureWindow = 30 * time.Minute
	// uncheckedAge is how long a failed bind counts if the directory has not counted it towards a lockout.
	uncheckedAge      = 10 * time.Second
	maxWrongPasswords = 16
)

// errUnchecked is part of the error of a bind that the server has rejected for the state of the account.
var errUnchecked = errors.New("the account cannot log in now")

// failedBinds limits the failed binds of one account, so that clients of this node do not lock it at the directory. The count
// begins again after a success, after failureWindow, and when the account is repaired.
type failedBinds struct {
	mu        sync.Mutex // held during a bind, so that concurrent ones cannot pass the limit
	state     bindState  // at the last attempt
	count     int
	last      time.Time
	wrong     map[digest]int       // how often each password has been rejected as wrong
	unchecked map[digest]time.Time // when each password has been rejected for another reason, such as a lock
}

// bindState is what an entry shows about failed binds and their causes.
type bindState struct {
	stamp    string // changes when the account is enabled, or gets a new password
	lock     string // the beginning of a lock, which may have ended
	failures string // the server's record of failed binds
	version  string // changes with the entry; "" if a failed bind may change it too
}

// bindAttempt is a bind that may or may not be sent.
type bindAttempt struct {
	password digest
	state    bindState
	// wasAccepted is true if the cache has a valid login with this password. The limit does not apply then, because the guesses
	// of another client must not keep this one out.
	wasAccepted bool
}

// attempt calls bind, unless the limit forbids that. After a rejection, bind returns the new state, or the zero one.
func (f *failedBinds) attempt(o *Options, a bindAttempt, now time.Time, bind func() (bindState, error)) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.forgetLocked(a.state, now)
	// A client with an outdated password never uses the last attempt, so it does not block the right password.
	mayRepeat := now.Sub(f.last) >= o.MaxAge && max(f.count, f.wrong[a.password])+1 < o.MaxFailedBinds
	switch {
	case f.wrong[a.password] > 0 && !mayRepeat:
		return rejectf("the directory has rejected this password before")
	case f.count >= o.MaxFailedBinds && !a.wasAccepted:
		return rejectf("the account has reached barnabas.ldap.max.failed.binds, so no password is checked before %s",
			f.last.Add(failureWindow).UTC().Format(time.RFC3339))
	case !f.unchecked[a.password].IsZero(), len(f.unchecked) >= o.MaxFailedBinds:
		return rejection{errUnchecked}
	}
	after, err := bind()
	switch {
	case err == nil:
		f.count, f.wrong, f.unchecked = 0, nil, nil
	case !isRejection(err):
	case f.wrong[a.password] == 0 && (errors.Is(err, errUnchecked) || (a.state.lock != "" && after == a.state)):
		f.unchecked[a.password] = now
	default:
		f.count++
		f.wrong[a.password]++
		f.last, f.state.version = now, ""
		if after == a.state {
			f.state.version = after.version
		} else if after.lock != "" {
			f.forgetLocked(after, now)
		}
	}
	return err
}

// forgetLocked drops the failures whose cause may have ended.
func (f *failedBinds) forgetLocked(s bindState, now time.Time) {
	isUnlocked := f.state.lock != "" && s.lock == "" && s.failures == "" // a failed bind also removes a lock that has ended
	isEdited := f.state.version != "" && s.version != "" && s.version != f.state.version
	hasExpired := len(f.wrong) > 0 && now.Sub(f.last) > failureWindow
	if f.wrong == nil || s.stamp != f.state.stamp || isUnlocked || isEdited || hasExpired {
		f.count, f.wrong, f.unchecked, f.state = 0, map[digest]int{}, map[digest]time.Time{}, s
	}
	// The right password must get through when a new lock ends. The wrong ones stay, or they would lock the account again at once.
	if s.lock != "" && s.lock != f.state.lock && len(f.wrong) < maxWrongPasswords {
		f.count = 0
	}
	f.state.lock = s.lock
	maps.DeleteFunc(f.unchecked, func(_ digest, at time.Time) bool { return now.Sub(at) >= uncheckedAge })
}

// rejection is an error that a retry or another server would not change.
type rejection struct{ error }

// Unwrap returns the reason.
func (r rejection) Unwrap() error { return r.error }

func rejectf(format string, args ...any) error { return rejection{fmt.Errorf(format, args...)} }

func isRejection(err error) bool { return errors.As(err, new(rejection)) }

// incomplete is the error for a response that may lack an account or a group. It is a fault of the directory, so another server
// or a later attempt may succeed. The connection is intact.
type incomplete struct{ error }

func incompletef(format string, args ...any) error { return incomplete{fmt.Errorf(format, args...)} }

func isIncomplete(err error) bool { return errors.As(err, new(incomplete)) }
