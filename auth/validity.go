package auth

import (
	"context"
	"time"
)

// Validity checks a credential again after its login, because a connection can stay open much longer than its credential stays
// valid. It returns an error if, for example, the certificate has been revoked or the password has been changed since the login.
// Any number of goroutines may call it. A nil Validity means that the credential is not checked again.
type Validity func() error

// Err calls v, unless it is nil.
func (v Validity) Err() error {
	if v == nil {
		return nil
	}
	return v()
}

// Watch starts a goroutine that calls v every second until ctx is done. If v returns an error, the goroutine passes the error to
// end and exits. Watch does nothing if v is nil.
func (v Validity) Watch(ctx context.Context, end func(reason error)) {
	if v == nil {
		return
	}
	go func() {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if err := v(); err != nil {
				end(err)
				return
			}
		}
	}()
}
