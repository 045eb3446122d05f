package clientconf

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A server chooses the number of SCRAM's iterations, and with it the work of its clients. Clients
// of the command line accept 4,096 to 1,000,000.
func TestScramIterationsOfServerAreLimited(t *testing.T) {
	for _, mechanism := range []string{"SCRAM-SHA-256", "SCRAM-SHA-512"} {
		c, err := parse(t, "security.protocol=SASL_SSL\nsasl.mechanism="+mechanism+"\n"+scramLogin)
		if err != nil {
			t.Fatal(err)
		}
		for _, iterations := range []string{"1000001", "4095", "many", ""} {
			s, first, err := c.Mechanism.Authenticate(context.Background(), "localhost:9092")
			if err != nil {
				t.Fatal(err)
			}
			_, nonce, ok := strings.Cut(string(first), ",r=")
			if !ok {
				t.Fatalf("%q", first)
			}
			nonce, _, _ = strings.Cut(nonce, ",")
			if _, resp, err := s.Challenge(fmt.Appendf(nil, "r=%sserver,s=c2FsdA==,i=%s", nonce, iterations)); err == nil {
				t.Errorf("%s: asked for %q iterations, the client responds with %q", mechanism, iterations, resp)
			} else if strings.Contains(err.Error(), "hush-hush") {
				t.Error(err)
			}
		}
		s, _, err := c.Mechanism.Authenticate(context.Background(), "localhost:9092")
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := s.Challenge(bytes.Repeat([]byte("x"), 4<<10+1)); err == nil {
			t.Errorf("%s: a message of more than 4 KiB was read", mechanism)
		}
	}
}

// The client reads frames of up to 100 MiB. A frame that declares slightly more is an error at
// once, and no memory is allocated for it.
func TestResponseSizeOfServerIsLimited(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				if _, err := io.ReadFull(c, make([]byte, 8)); err != nil {
					return
				}
				c.Write(binary.BigEndian.AppendUint32(nil, 101<<20))
				io.Copy(io.Discard, c)
			}()
		}
	}()
	c, err := parse(t, "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"+plainLogin)
	if err != nil {
		t.Fatal(err)
	}
	client, err := kgo.NewClient(append(c.Kgo(), kgo.SeedBrokers(l.Addr().String()), kgo.RequestRetries(0), kgo.DisableClientMetrics())...)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err = client.Request(ctx, kmsg.NewPtrMetadataRequest())
	runtime.ReadMemStats(&after)
	if err == nil || ctx.Err() != nil {
		t.Errorf("a frame of 101 MiB: %v", err)
	}
	if cost := after.TotalAlloc - before.TotalAlloc; cost > 16<<20 {
		t.Errorf("%d bytes were allocated for it", cost)
	}
}

// Errors and warnings about a client's properties show no secret of them.
func TestErrorsHideSecretsOfProperties(t *testing.T) {
	dir := t.TempDir()
	store := filepath.Join(dir, "store.p12")
	if err := os.WriteFile(store, []byte("hush-hush"), 0o600); err != nil {
		t.Fatal(err)
	}
	sasl := "security.protocol=SASL_SSL\nsasl.mechanism="
	for _, properties := range []string{
		sasl + "PLAIN\n" + plainLogin, sasl + "SCRAM-SHA-256\n" + scramLogin, sasl + "OAUTHBEARER\n" + bearerLogin + `clientId="hush-hush" clientSecret="hush-hush";`,
		sasl + "PLAIN\n" + scramLogin, sasl + "hush\n" + plainLogin, sasl + "PLAIN\n" + strings.ReplaceAll(plainLogin, ";", ""),
		sasl + "PLAIN\n" + strings.ReplaceAll(plainLogin, `"hush-hush"`, `"hush-hush`),
		sasl + "PLAIN\n" + strings.ReplaceAll(plainLogin, "password", "pasword"), sasl + "PLAIN\n" + strings.ReplaceAll(plainLogin, "required", "hush-hush required"),
		"security.protocol=SSL\nssl.keystore.location=" + store + "\nssl.keystore.password=hush-hush\nssl.key.password=hush-hush",
		"security.protocol=SSL\nssl.truststore.location=" + store + "\nssl.truststore.type=PKCS12\nssl.truststore.password=hush-hush",
		"security.protocol=SSL\nssl.keystore.type=PEM\nssl.keystore.key=hush-hush\nssl.keystore.certificate.chain=hush-hush",
		"security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.certificates=hush-hush",
		"security.protocol=SSL\nssl.keystore.key=-----BEGIN PRIVATE KEY-----\\nhush-hush\\n-----END PRIVATE KEY-----",
	} {
		path := filepath.Join(dir, "client.properties")
		if err := os.WriteFile(path, []byte(properties), 0o600); err != nil {
			t.Fatal(err)
		}
		var c *Client
		var err error
		for _, load := range []func(){
			func() { c, err = parse(t, properties) },
			func() {
				c, err = Load(path, []config.Property{{Name: "sasl.jaas.config", Value: strings.TrimPrefix(plainLogin, "sasl.jaas.config=")}},
					Options{Getenv: func(string) string { return "" }})
			},
		} {
			load()
			text := fmt.Sprint(err)
			if c != nil && c.Mechanism != nil {
				text += fmt.Sprintf("%v %s %+v", c.Protocol, c.Mechanism.Name(), c.Warnings)
			}
			if strings.Contains(text, "hush-hush") {
				t.Errorf("%s: %s", properties, text)
			}
		}
	}
}
