package network

import (
	"encoding/binary"
	"io"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// logIn returns the error code of the response to a login by PLAIN.
func logIn(t *testing.T, address, user, password string) uint16 {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	conn.Write(loginFrames(user, password))
	var body []byte
	for range 2 { // SaslHandshake and SaslAuthenticate
		var size [4]byte
		if _, err := io.ReadFull(conn, size[:]); err != nil {
			t.Fatal(err)
		}
		body = make([]byte, binary.BigEndian.Uint32(size[:]))
		if _, err := io.ReadFull(conn, body); err != nil {
			t.Fatal(err)
		}
	}
	return binary.BigEndian.Uint16(body[4:])
}

// TestCostlyLoginsDelayNoOthers sends wrong passwords, each of which has to be hashed, while no hash
// is computed.
func TestCostlyLoginsDelayNoOthers(t *testing.T) {
	hash, err := auth.HashPlainPassword("secret", 10_000)
	if err != nil {
		t.Fatal(err)
	}
	hashing := limit.NewFairSemaphore(1, 100)
	hashed, err := auth.ParsePlainUsers(map[string]string{"user_careful": hash, "user_a": "right"}, hashing)
	if err != nil {
		t.Fatal(err)
	}
	users := auth.NewPlainUsers(map[string]string{"user_a": "right"})
	_, addresses := serveLogins(t, &correlations{}, expiringSessions{users: hashed}, expiringSessions{users: users})
	if code := logIn(t, addresses[0], "careful", "secret"); code != 0 {
		t.Fatalf("error code %d for the password that has the hash", code)
	}
	hashing.Acquire(limit.Client{})
	defer hashing.Release()
	waiting := runtime.GOMAXPROCS(0) + 1
	for range waiting {
		conn, err := net.Dial("tcp", addresses[0])
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.Write(loginFrames("nobody", "wrong"))
	}
	testkit.Eventually(t, "the logins to queue for a hash", func() bool { return hashing.Waiting() >= waiting })
	for _, tt := range []struct{ what, address, user, password string }{
		{"another listener", addresses[1], "a", "right"},
		{"a user whose password is not hashed", addresses[0], "a", "right"},
		{"a user whose password was hashed before", addresses[0], "careful", "secret"},
	} {
		if code := logIn(t, tt.address, tt.user, tt.password); code != 0 {
			t.Errorf("%s: error code %d", tt.what, code)
		}
	}
}

func TestLoginOfADisconnectedClientLeavesTheQueueForHashes(t *testing.T) {
	hash, err := auth.HashPlainPassword("secret", 10_000)
	if err != nil {
		t.Fatal(err)
	}
	hashing := limit.NewFairSemaphore(1, 100)
	hashed, err := auth.ParsePlainUsers(map[string]string{"user_careful": hash}, hashing)
	if err != nil {
		t.Fatal(err)
	}
	_, addresses := serveLogins(t, &correlations{}, expiringSessions{users: hashed})
	hashing.Acquire(limit.Client{})
	defer hashing.Release()
	conn, err := net.Dial("tcp", addresses[0])
	if err != nil {
		t.Fatal(err)
	}
	conn.Write(loginFrames("careful", "wrong"))
	testkit.Eventually(t, "the login to queue for a hash", func() bool { return hashing.Waiting() == 1 })
	conn.Close()
	testkit.Eventually(t, "the login to leave the queue", func() bool { return hashing.Waiting() == 0 })
}
