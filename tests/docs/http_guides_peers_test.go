//go:build peers

package docs_test

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
)

// webBrokerPrologue starts a broker with TLS, SCRAM and ACLs, and with the settings in $SETTINGS. Its users are admin and alice.
const webBrokerPrologue = `
barnabas cluster plan --secure --hosts "127.0.0.1:$KAFKA_PORT" > plan.txt
node=$PWD/cluster/127.0.0.1
sed -i -e "s#/etc/barnabas#$node#; s#/var/lib/barnabas#$node/data#" -e '/^barnabas.console.listener=/d' "$node/server.properties"
printf '\n%s\n' "$SETTINGS" >> "$node/server.properties"
barnabas start "$node/server.properties" --override barnabas.admin.listener= \
  --override offsets.topic.num.partitions=1 --override group.initial.rebalance.delay.ms=0 > broker.log 2>&1 &
broker=$!
export BARNABAS_BOOTSTRAP=127.0.0.1:$KAFKA_PORT BARNABAS_COMMAND_CONFIG=$PWD/cluster/admin.properties
export CURL_CA_BUNDLE=$PWD/cluster/certs/ca.pem NO_PROXY=127.0.0.1
barnabas cluster status --brokers 1 --wait 2m > status.txt
admin_password=$(sed -n 's/.*password="\(.*\)";/\1/p' cluster/admin.properties)
echo a-long-secret | barnabas user create alice --password-stdin
[ -z "$SETTINGS" ] || curl -s -o ready.txt --retry 100 --retry-delay 1 --retry-connrefused "$WEB/"
`

var webSettingsBlock = regexp.MustCompile("```properties\n([^`]*)```")

// runWebGuide runs a guide against a secure broker that has the guide's blocks of properties. It returns the output.
// The scripts before and after can use $WEB, the URL of the guide's listener.
func runWebGuide(t *testing.T, page, before, after string, moreSettings ...string) string {
	t.Helper()
	tools.Need(t, "curl")
	first := holdAdjacentPorts(t, 4) // a plan uses three ports in a row
	web := "127.0.0.1:" + strconv.Itoa(first+3)
	more := "\n```properties\n" + strings.Join(moreSettings, "\n") + "\n```\n"
	text := strings.NewReplacer("kafka-1.example.com:8081", web, "://:8081", "://"+web, "://:9645", "://"+web,
		"admin:secret", `"admin:$admin_password"`, "alice:secret", "alice:a-long-secret",
		"http://old-registry:8081", `"$other_registry"`).Replace(readGuide(t, page) + more)
	var settings []string
	for _, block := range webSettingsBlock.FindAllStringSubmatch(text, -1) {
		settings = append(settings, strings.Fields(block[1])...)
	}
	w := walk.Parse([]byte(text), "")
	w.Script = webBrokerPrologue + before + w.Script + after + "kill $broker\nwait $broker\n"
	return runCurlWalk(t, w, "KAFKA_PORT="+strconv.Itoa(first), "WEB=https://"+web, "SETTINGS="+strings.Join(settings, "\n"))
}

// runCurlWalk runs a walk and returns its output. Some HTTP responses lack a final newline, so curl adds one.
func runCurlWalk(t *testing.T, w walk.Walk, env ...string) string {
	t.Helper()
	w.Script = `curl() { command curl -w '\n' "$@"; }` + "\n" + w.Script
	dir := t.TempDir()
	return run(t, dir, w, append(env, "TMPDIR="+dir)...)
}

// httpErrorBody matches the response to a request that has failed. curl exits with 0 after such a response.
var httpErrorBody = regexp.MustCompile(`"error_code":[45].*`)

// otherBrokerPrologue starts a test broker with a registry, at $other_broker and $other_registry. It exits when the script
// closes its descriptor 7.
const otherBrokerPrologue = `
export NO_PROXY=127.0.0.1
mkfifo input output
barnabas test-broker --override barnabas.http.listeners=HTTP://127.0.0.1:0 < input > output 2> other.log &
other=$!
exec 7> input
read -r line < output
other_broker=$(echo "$line" | sed -E 's/.*"bootstrap":"([^"]*)".*/\1/')
other_registry=http://$(echo "$line" | sed -E 's/.*"HTTP":"([^"]*)".*/\1/')
`

func TestSchemasGuideRunsAsWritten(t *testing.T) {
	t.Parallel()
	out := runWebGuide(t, "schemas.md", otherBrokerPrologue+`
unset CURL_CA_BUNDLE # A reader's curl does not know the cluster's authority, so the guide must name it.
send() { curl -fsS -H 'Content-Type: application/json' -o response.json "$@"; }
send -X PUT -d '{"mode":"IMPORT"}' "$other_registry/mode/counts-value"
send -d '{"schema":"\"int\"","id":70,"version":5}' "$other_registry/subjects/counts-value/versions"
`, "exec 7>&-\nwait $other\n")
	if failure := httpErrorBody.FindString(out); failure != "" {
		t.Errorf("a request has failed: %s", failure)
	}
}

func TestRESTGuideRunsAsWritten(t *testing.T) {
	t.Parallel()
	if failure := httpErrorBody.FindString(runWebGuide(t, "rest.md", "", "")); failure != "" {
		t.Errorf("a request has failed: %s", failure)
	}
}

// The guide's read-only user logs in, and opens each page of the menu. The guide must have a row for each of them.
func TestConsoleGuideRunsAsWritten(t *testing.T) {
	t.Parallel()
	out := runWebGuide(t, "console.md", "barnabas topic create orders\n", `
browse() { curl -sS -b cookies -c cookies "$@"; }
token=$(browse "$WEB/login" | sed -n 's/.*name="token" value="\([^"]*\)".*/\1/p')
browse -f "$WEB/login" -d user=carol --data-urlencode 'password=a long random password' --data-urlencode "token=$token"
browse -f "$WEB/topics/orders/records" > records.html
sed -n '/<nav aria-label="Pages">/,/<\/nav>/s/^<a href="\([^"]*\)"[^>]*>\(.*\)<\/a>/\1 \2/p' records.html | while read -r path title; do
  browse -o page.html -w "page $title %{http_code}\n" "$WEB$path"
done
`)
	guide := readGuide(t, "console.md")
	pages := regexp.MustCompile(`(?m)^page (.*) (\d+)$`).FindAllStringSubmatch(out, -1)
	if len(pages) == 0 {
		t.Fatalf("the console has no menu:\n%s", out)
	}
	for _, page := range pages {
		title, status := page[1], page[2]
		row := regexp.MustCompile(`(?m)^\| ` + regexp.QuoteMeta(title) + ` \|.*`).FindString(guide)
		needsAlter := strings.Contains(row, "Alter")
		if row == "" {
			t.Errorf("the guide does not list the page %s", title)
		} else if isShown := status == "200"; isShown == needsAlter {
			t.Errorf("the read-only user gets the status %s for the page %s", status, row)
		}
	}
}

// The part of the guide for other languages. A second test broker stands for production.
func TestTestingGuideRunsAsWritten(t *testing.T) {
	t.Parallel()
	tools.Need(t, "curl")
	w := parse(t, "testing.md", "http")
	w.Script = otherBrokerPrologue + `
barnabas topic create customers -b "$other_broker"
barnabas produce customers -b "$other_broker" '{"id": 1, "city": "Oslo"}'
` + strings.ReplaceAll(w.Script, "prod:9092", `"$other_broker"`) + `
exec {BROKER[1]}>&- 7>&-
wait
`
	runCurlWalk(t, w)
}
