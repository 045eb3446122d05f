package scramclient

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/auth"
)

// logIn lets a client log in to our server, whose users all have the same password.
func logIn(t *testing.T, hash auth.ScramHash, password string, login Login) (string, error) {
	t.Helper()
	tokens := auth.NewTokenSecrets(auth.NewSecret("token secret"))
	server := auth.NewScram(auth.ScramOptions{
		Hash: hash,
		Credential: func(string) (auth.ScramCredential, bool) {
			return auth.DeriveScram(hash, password, []byte("some salt"), 4096), true
		},
		Token: func(id string) (auth.DelegationTokenLogin, bool) {
			return auth.DelegationTokenLogin{Owner: auth.User("owner"), Credential: tokens.Credential(id, hash)}, true
		},
	}).Start(auth.Peer{})
	session, token, err := New(hash.Mechanism(), login).Authenticate(context.Background(), "localhost")
	for err == nil {
		var step auth.Step
		if step, err = server.Step(token); err != nil {
			break
		}
		var done bool
		if done, token, err = session.Challenge(step.Token); err == nil && step.Done != nil {
			if !done {
				t.Error("the server is done and the client is not")
			}
			return step.Done.Principal.Name, nil
		}
	}
	return "", err
}

// Kafka escapes commas and equals signs in names and hashes everything else as it is. SASLprep would remove the soft hyphen,
// and replace the Roman numeral and the accent that is a character of its own.
func TestNamesAndPasswordsAreSentAsKafkaDoes(t *testing.T) {
	for _, hash := range []auth.ScramHash{auth.ScramSHA256, auth.ScramSHA512} {
		for _, text := range []string{"alice", "a,b=c", "=2C", "soft\u00adhyphen", "Ⅸ", "e\u0301", "two  words "} {
			if user, err := logIn(t, hash, text, Login{User: text, Password: text}); err != nil || user != text {
				t.Errorf("%s, %q: %q, %v", hash.Mechanism(), text, user, err)
			}
		}
		if user, err := logIn(t, hash, "password", Login{User: "alice", Password: "pass\u00adword"}); err == nil {
			t.Errorf("%s: %s got in with another password", hash.Mechanism(), user)
		}
		hmac := auth.NewTokenSecrets(auth.NewSecret("token secret")).HMAC("id")
		if user, err := logIn(t, hash, "password", Login{User: "id", Password: base64.StdEncoding.EncodeToString(hmac), Token: true}); err != nil || user != "owner" {
			t.Errorf("%s: a delegation token: %q, %v", hash.Mechanism(), user, err)
		}
	}
}

func TestServerCannotAskForMuchWork(t *testing.T) {
	for _, login := range []Login{{User: "alice", Password: "secret"}, {User: "id", Password: "secret", Token: true}} {
		for _, message := range []string{"i=1000001", "i=4095", "i=many", "i=", "i=99999999999999999999",
			"i=4096,i=1000001", "i=4096," + strings.Repeat("x", 4<<10)} {
			session, first, err := New(auth.MechanismScramSHA256, login).Authenticate(context.Background(), "localhost")
			if err != nil {
				t.Fatal(err)
			}
			_, nonce, _ := bytes.Cut(first, []byte(",r="))
			nonce, _, _ = bytes.Cut(nonce, []byte(","))
			if _, response, err := session.Challenge(fmt.Appendf(nil, "r=%sserver,s=c2FsdA==,%s", nonce, message)); err == nil {
				t.Errorf("%.40s: the client responds with %q", message, response)
			} else if strings.Contains(err.Error(), "secret") {
				t.Error(err)
			}
		}
	}
}

// A server that does not know the password cannot prove itself.
func TestServerMustProveItself(t *testing.T) {
	session, first, err := New(auth.MechanismScramSHA512, Login{User: "alice", Password: "secret"}).Authenticate(context.Background(), "localhost")
	if err != nil {
		t.Fatal(err)
	}
	_, nonce, _ := bytes.Cut(first, []byte(",r="))
	if _, _, err := session.Challenge(fmt.Appendf(nil, "r=%sserver,s=c2FsdA==,i=4096", nonce)); err != nil {
		t.Fatal(err)
	}
	if done, _, err := session.Challenge([]byte("v=" + base64.StdEncoding.EncodeToString(make([]byte, 64)))); err == nil {
		t.Errorf("a wrong signature was accepted; done: %v", done)
	}
}
