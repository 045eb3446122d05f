package auth

import "testing"

// Apache's PLAIN and SCRAM once let a client act for any user that it named as its
// authorization id. The rule for GSSAPI is tested in package kerberos.
func TestForeignAuthorizationIDIsRejected(t *testing.T) {
	if _, err := NewPlain(testUsers()).Start(Peer{}).Step([]byte("bob\x00alice\x00secret")); err == nil {
		t.Error("PLAIN: alice acts for bob")
	}
	for _, h := range []ScramHash{ScramSHA256, ScramSHA512} {
		if _, err := testScram(t, h, newClock()).Start(Peer{}).Step([]byte("n,a=bob,n=alice,r=fyko")); err == nil {
			t.Errorf("%s: alice acts for bob", h.Mechanism())
		}
	}
	if _, err := testBearer().Start(Peer{}).Step([]byte("n,a=bob,\x01auth=Bearer good.token==\x01\x01")); err == nil {
		t.Error("OAUTHBEARER: alice acts for bob")
	}
}

// Other servers checked only the credentials that a client sent. Here a client that sends
// none, or only a part of them, is rejected.
func TestMissingCredentialsAreRejected(t *testing.T) {
	withoutPassword := NewPlain(NewPlainUsers(map[string]string{"user_alice": ""}))
	scram := testScram(t, ScramSHA256, newClock())
	for _, tt := range []struct {
		name     string
		m        Mechanism
		messages []string
	}{
		{"PLAIN, empty message", NewPlain(testUsers()), []string{""}},
		{"PLAIN, no password", NewPlain(testUsers()), []string{"\x00alice\x00"}},
		{"PLAIN, no user", NewPlain(testUsers()), []string{"\x00\x00secret"}},
		{"PLAIN, user without a password", withoutPassword, []string{"\x00alice\x00"}},
		{"PLAIN, no users", NewPlain(NewPlainUsers(nil)), []string{"\x00alice\x00secret"}},
		{"SCRAM, no user", scram, []string{"n,,n=,r=abc"}},
		{"SCRAM, no proof", scram, []string{"n,,n=alice,r=abc", "c=biws,r=abc"}},
		{"SCRAM, empty proof", scram, []string{"n,,n=alice,r=abc", "c=biws,r=abc,p="}},
		{"OAUTHBEARER, no token", testBearer(), []string{"n,,\x01\x01", "\x01"}},
		{"OAUTHBEARER, empty token", testBearer(), []string{"n,,\x01auth=Bearer \x01\x01", "\x01"}},
	} {
		e := tt.m.Start(Peer{})
		for _, message := range tt.messages {
			step, err := e.Step([]byte(message))
			if err != nil {
				break
			}
			if step.Done != nil {
				t.Errorf("%s: authenticated as %v", tt.name, step.Done.Principal)
				break
			}
		}
	}
}
