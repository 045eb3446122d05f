package mirror

import (
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestUnsafeLoginsAreRejected(t *testing.T) {
	t.Setenv("KRB5CCNAME", filepath.Join(t.TempDir(), "of-the-broker"))
	for reason, more := range map[string]map[string]string{
		"needs a keytab": {"sasl.kerberos.service.name": "kafka",
			"sasl.jaas.config": "com.sun.security.auth.module.Krb5LoginModule required useTicketCache=true;"},
		"https for the token endpoint": {"sasl.mechanism": "OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url": "http://issuer.example/token",
			"sasl.jaas.config": `org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required clientId="a" clientSecret="b";`},
		"TLS 1.2":     {"security.protocol": "SSL", "ssl.enabled.protocols": "TLSv1.1,TLSv1.2"},
		"weak cipher": {"security.protocol": "SSL", "ssl.cipher.suites": "TLS_RSA_WITH_AES_128_CBC_SHA"},
	} {
		client := map[string]string{"security.protocol": "SASL_SSL"}
		maps.Copy(client, more)
		if _, err := newDialer(nil, &metadata.Mirror{Client: client}, true); !strings.Contains(describe(err), reason) {
			t.Errorf("%s: got %v", reason, err)
		}
	}
	if _, err := newDialer(nil, &metadata.Mirror{Client: map[string]string{"security.protocol": "SSL"}}, true); err != nil {
		t.Error(err)
	}
}

func TestSizesAndOffsetsOfTheSourceAreBounded(t *testing.T) {
	h := protocol.RecordBatch{Magic: 2, Length: 255 << 20}
	if _, _, err := firstBatch(h.AppendHeader(nil)); err == nil {
		t.Error("a batch may be too large for the followers")
	}
	listed := map[protocol.TopicPartition]listedOffset{}
	addListed(listed, &kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{{Partitions: []listedOffset{{Offset: math.MaxInt64}}}}})
	if len(listed) > 0 {
		t.Error("a log may start where its offsets overflow")
	}
}

func TestListOfLackingTopicsIsBounded(t *testing.T) {
	v := &view{topics: map[string]*kmsg.MetadataResponseTopic{}}
	for n := range 1000 {
		v.topics[fmt.Sprint("_connect-config-", n)] = nil
		v.topics[fmt.Sprint("app-", n, "-changelog")] = nil
	}
	lacks := newGaps(&metadata.Mirror{}, v).lacks("app", sourceGroup{protocolType: "connect"}, nil)
	if len(lacks) != maxLacks || cap(lacks) > 2*maxLacks {
		t.Errorf("the list has %d topics, and room for %d", len(lacks), cap(lacks))
	}
}

func TestGroupsThatTheSourceNoLongerListsAreForgotten(t *testing.T) {
	l := &link{}
	for _, name := range []string{"first", "second"} {
		l.announce(&reading{listed: map[string]sourceGroup{name: {}}, groups: map[string]*readGroup{name: {}}})
	}
	l.announce(&reading{}) // the list has failed
	if got := fmt.Sprint(sortedKeys(l.groups)); got != "[second]" {
		t.Errorf("the status has %s", got)
	}
}
