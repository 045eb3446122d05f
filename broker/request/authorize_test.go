package request

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
)

func TestLogProposesNoACLForAllNames(t *testing.T) {
	for _, tt := range []struct {
		user, group string
		proposed    bool
	}{{"alice", "billing", true}, {"alice", "*", false}, {"alice", " * ", false}, {"*", "billing", false}} {
		var log strings.Builder
		c := &Context{Logger: slog.New(slog.NewTextHandler(&log, nil)), Access: acl.NewStandardAuthorizer(acl.Options{})}
		c.LogLimiter.Every, c.LogLimiter.Most = time.Second, 10
		who := Caller{Context: c, Principal: auth.Principal{Type: "User", Name: tt.user}}
		if who.May(acl.Read, acl.Group(tt.group)) || log.Len() == 0 || strings.Contains(log.String(), "barnabas acl create") != tt.proposed {
			t.Errorf("%+v: %s", tt, &log)
		}
	}
}
