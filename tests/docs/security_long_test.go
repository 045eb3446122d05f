//go:build long

package docs_test

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/kerberostest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
)

func TestKerberosGuideRunsAsWritten(t *testing.T) {
	t.Parallel()
	tools.Need(t, "java", "kcat", tools.GSSAPIModule)
	kdc := kerberostest.StartKDC(t)
	w := insert(t, parse(t, "kerberos.md", ""),
		// Java and librdkafka skip SASL too.
		walk.Before("barnabas produce orders from-shop", `
echo java-certificate | kafka-console-producer.sh --bootstrap-server localhost:9094 --command-config certs/shop.properties --topic orders
echo kcat-certificate | kcat -P -t orders -b localhost:9094 -X security.protocol=SSL -X ssl.ca.location=certs/ca.pem \
	-X ssl.certificate.location=certs/shop.pem -X ssl.key.location=certs/shop.pem
holds "from-java java-certificate kcat-certificate" orders
barnabas topic list --as-node server.properties -C ''
`),
		// After each step of the rotation, an old ticket, a new one and the broker's own login work at once.
		walk.Before("password=$(openssl", `
kvno kafka/localhost
all_log_in() {
	barnabas topic list
	echo alice-secret | kinit -c FILE:new.tickets alice
	KRB5CCNAME=FILE:new.tickets barnabas topic list
	barnabas topic list --as-node server.properties -C ''
}
ktutil() { command ktutil; all_log_in; }
`),
		walk.Before("kadmin.local ktremove", "all_log_in\n"),
		walk.Before("barnabas topic list -X sasl", "echo alice-secret | kinit alice\nall_log_in\n"))
	inRealm := strings.NewReplacer("EXAMPLE.COM", kerberostest.Realm, "EXAMPLE[.]COM", strings.ReplaceAll(kerberostest.Realm, ".", "[.]"))
	w.Script = apacheFunctions(t, peers.CacheFor(t), peers.Apache44) +
		`kafka-console-producer.sh() (apache ${KAFKA_OPTS:-} org.apache.kafka.tools.ConsoleProducer "$@")` + "\n" + inRealm.Replace(w.Script)
	w, err := w.WithFreePorts()
	if err != nil {
		t.Fatal(err)
	}
	run(t, t.TempDir(), w, "KRB5_CONFIG="+kdc.Conf(), "KRB5_KDC_PROFILE="+kdc.Dir+"/kdc.conf")
}

// behindProxy expects a proxy that connects from 127.0.0.9. The clients have the address 127.0.0.1.
const behindProxy = `
cat >> broker.properties <<END
log.dirs=data
barnabas.admin.listener=
listener.security.protocol.map=CLIENTS:PLAINTEXT,BROKERS:PLAINTEXT
inter.broker.listener.name=BROKERS
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin
listener.name.brokers.barnabas.anonymous.principal=User:admin
listener.name.clients.barnabas.address.principals=127.0.0.1=User:client
max.connections.per.ip.overrides=127.0.0.9:0
barnabas.audit.log.file=audit.json
END
serve broker kafka-1:9093
export BARNABAS_BOOTSTRAP=kafka-1:9093
for host in 127.0.0.1 127.0.0.9; do
	barnabas topic create for-$host
	barnabas acl create --allow-principal User:client --allow-host $host --operation All --topic for-$host
done
export BARNABAS_BOOTSTRAP=balancer:19092
eventually barnabas topic list
seq 200000 > sent
barnabas produce for-127.0.0.1 --compression none --file sent
launch strace strace -f -e trace=sendfile -p "$(cat broker.pid)"
eventually grep attached strace.log
kcat -b balancer:19092 -C -t for-127.0.0.1 -e | cmp - sent
halt strace
grep -c 'sendfile(' strace.log
fails barnabas produce for-127.0.0.9 denied
halt proxy
halt broker
prints for-127.0.0.9 barnabas audit search audit.json --peer 127.0.0.1 --outcome denied
fails grep 'PROXY header' broker.log
`

func TestLoadBalancersOfSecurityGuide(t *testing.T) {
	if err := tools.Install(t.Output(), "haproxy", "nginx", "nginx stream module", "kcat", "strace"); err != nil {
		t.Fatal(err)
	}
	block := func(info string) string {
		_, rest, _ := strings.Cut(readGuide(t, "../reference/security.md"), "```"+info+"\n")
		text, _, _ := strings.Cut(rest, "```")
		return text
	}
	haproxy := block("haproxy") + "source 127.0.0.9"
	nginx := "load_module /usr/lib/nginx/modules/ngx_stream_module.so; daemon off; pid nginx.pid; events {}\n" +
		strings.Replace(block("nginx"), "server {", "server { proxy_bind 127.0.0.9;", 1)
	settings := strings.Replace(block("properties proxy"), "10.0.4.0/24", "127.0.0.9", 1)
	for _, proxy := range []struct{ name, config, command string }{
		{"haproxy-v2", haproxy, "haproxy -n 100 -f proxy.conf"},
		{"haproxy-v1", strings.Replace(haproxy, "send-proxy-v2", "send-proxy", 1), "haproxy -n 100 -f proxy.conf"},
		{"nginx", nginx, `nginx -e stderr -p "$PWD" -c proxy.conf`},
	} {
		t.Run(proxy.name, func(t *testing.T) {
			script := "echo '" + settings + "' > broker.properties\necho '" + proxy.config + "' > proxy.conf\nlaunch proxy " + proxy.command + behindProxy
			runOnFreeAddresses(t, walk.Step(script), "kafka-1:9092", "kafka-1:9093", "balancer:19092")
		})
	}
}
