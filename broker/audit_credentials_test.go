package broker_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	_ "github.com/barnabas-broker/barnabas/brokertest/full"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func TestAuditEntriesNameTheToken(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	b, alice := fixture.StartWithACLs(t, fixture.TokenKey, "barnabas.audit.log.file="+path, "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
		"listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;")
	fixture.StoreACL(t, b, acl.Allow, "User:bob", acl.Create, acl.Topic("allowed"))
	token := fixture.CreateToken(t, alice, "bob", -1, "alice")
	fixture.TryCreateTopic(t, fixture.PlainClient(t, b, "bob", "other"), "denied") // it must not hide the same denial of the token
	holder := fixture.SASLClient(t, b, scram.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}.AsSha256Mechanism())
	fixture.TryCreateTopic(t, holder, "allowed")
	fixture.TryCreateTopic(t, holder, "denied")
	fixture.RenewToken(t, alice, token.HMAC, 60_000)
	fixture.ExpireToken(t, alice, token.HMAC, -1)

	for _, kind := range []audit.Kind{audit.Authentication, audit.Authorization, audit.Administration} {
		fixture.WantEvent(t, path, string(kind), func(e audit.Event) bool {
			isAbout := e.Requester == "User:alice" || e.Resource == "Topic:LITERAL:denied" || len(e.Changes) > 0
			return e.Kind == kind && e.Principal == "User:bob" && e.Token == token.TokenID && isAbout
		})
	}
	for _, api := range []string{"CreateDelegationToken", "RenewDelegationToken", "ExpireDelegationToken"} {
		fixture.WantEvent(t, path, api, func(e audit.Event) bool {
			return e.API == api && e.Token == "" && e.Changes[0].Resource == "DelegationToken:"+token.TokenID
		})
	}
}

// Each partition has another leader, so one of the records of a REST client goes through an Envelope. Its two certificates
// have the same principal.
func TestAuditEntriesNameTheCertificate(t *testing.T) {
	t.Parallel()
	f, path := fixture.NewTLSFiles(t), filepath.Join(t.TempDir(), "audit.log")
	brokers := brokertest.StartCluster(t, 2, append(f.Options(), "barnabas.audit.log.file="+path,
		"barnabas.http.listeners=HTTPS://127.0.0.1:0", "ssl.client.auth=required")...)
	brokers[0].CreateTopics(brokertest.Topic{Name: "jobs", Partitions: 2, Configs: auditedTopic.Configs})
	for range 2 {
		config := f.Client(t, "carl")
		client := &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
		response, err := client.Post("https://"+brokers[0].Address("HTTPS")+"/topics/jobs", "application/vnd.kafka.json.v2+json",
			strings.NewReader(`{"records":[{"value":1,"partition":0},{"value":1,"partition":1}]}`))
		if err != nil || response.StatusCode != http.StatusOK {
			t.Fatal(response, err)
		}
		response.Body.Close()
		serial := fmt.Sprintf("%X", config.Certificates[0].Leaf.SerialNumber.Bytes())
		fixture.WantEvent(t, path, "the login", func(e audit.Event) bool { return e.Kind == audit.Authentication && e.Serial == serial })
		for _, node := range []int32{1, 2} {
			fixture.WantEvent(t, path, fmt.Sprint("the write at broker ", node), func(e audit.Event) bool {
				return e.Kind == audit.Access && e.Node == node && e.Serial == serial && strings.HasPrefix(e.Issuer, "CN=")
			})
		}
	}

	b := brokertest.Start(t, fixture.SSLOptions(f, "required", "barnabas.audit.log.file="+path)...)
	config := f.Client(t, "alice")
	fixture.TryCreateTopic(t, fixture.SASLClient(t, b, nil, kgo.DialTLSConfig(config)), "t")
	for _, kind := range []audit.Kind{audit.Authentication, audit.Administration} {
		fixture.WantEvent(t, path, string(kind), func(e audit.Event) bool {
			return e.Kind == kind && e.Serial == fmt.Sprintf("%X", config.Certificates[0].Leaf.SerialNumber.Bytes())
		})
	}
}
