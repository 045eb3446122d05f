//go:build peers

package large

import (
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/node/web/console"
)

// visit is one page of the console, and what it must show. A list is followed to its last page.
type visit struct {
	path   string
	form   url.Values // if not nil, it is posted
	checks []check
}

func get(path string, checks ...check) visit { return visit{path: path, checks: checks} }

func (v visit) method() string {
	if v.form != nil {
		return http.MethodPost
	}
	return http.MethodGet
}

// excusedRoutes has the routes that are not loaded, each with the reason.
var excusedRoutes = map[string]string{
	"POST /topics/{topic}/write": "it only writes",
	"POST /new-topic":            "it only writes",
	"POST /security/allow":       "it only writes",
	"/undelete-topic":            "it reads one topic",
}

// These are the console's bounds for lists without further pages. Such a page must say how much it leaves out.
const (
	aclsOnPage      = 500
	positionsOnPage = 1000
)

// number returns n as the console prints it, with a narrow space after the thousands.
func number(n int) string {
	if n < 10_000 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%d\u202f%03d", n/1000, n%1000)
}

// fact wants an entry of the figures at the top of a page.
func fact(name string, value int) check {
	return has(`<dt>%s</dt><dd>(<a [^>]*>)?%s<`, name, number(value))
}

func (c *fixture) visits() []visit {
	return slices.Concat(c.topicVisits(), c.groupVisits(), c.clusterVisits(), c.securityVisits())
}

func (c *fixture) topicVisits() []visit {
	topic, tiered := "/topics/"+c.topics.name(0), "/topics/"+c.topics.name(c.topics.count-1)
	records := recordsEach * c.partitionsEach
	everyTopicOnce := []check{all(c.topics, c.mirrored, c.failed), times(">Records</a>", c.allTopics()-1),
		times(">encrypted<", 1), times(">tiered<", c.tiered), times(">read-only mirror<", c.mirrored.count+c.failed.count)}
	return []visit{
		get("/topics", everyTopicOnce...),
		get("/topics?sort=-size", everyTopicOnce...),
		get("/topics?sort=-rate", everyTopicOnce...),
		get("/topics?only=trouble", has("No topic matches")),
		get(topic, fact("Offsets", records), times(`href="/group?id=`+c.groups.prefix, c.groups.count/c.topics.count)),
		get(tiered, fact("Offsets", records), has("In the object store")),
		get(topic+"?tab=partitions", times("in sync</span>", c.partitionsEach)),
		get(topic+"/records", times("c-17", records)),
		get(tiered+"/records", times("c-17", records)),
		get(topic+"/records/0/0", has("c-17")),
		get(tiered+"/records/0/0/value", times(recordValue, 1)),
		get(topic+"/replay?record=0/0&target="+c.topics.name(0), has("Replay 1 record")),
		{path: topic + "/download", form: url.Values{"record": {"0/0"}}, checks: []check{times("c-17", 1)}},
		get(topic+"/delete-records", has("in %d partitions", c.partitionsEach)),
		get(topic+"/write", has("0 to %d", c.partitionsEach-1)),
		get(topic+"/settings", has("retention.ms")),
		get(topic+"/partitions", has("The topic has %d partitions", c.partitionsEach)),
		get(topic+"/delete", has("Delete the topic")),
		get("/new-topic", has("barnabas topic create")),
		get("/schemas", all(c.subjects), times(`href="/schema?`, c.subjects.count)),
		get("/schema?subject="+c.subjects.name(0), has("Order0")),
		get("/schema/compare?from=1&to=1&subject="+c.subjects.name(0), has("Order0")),
		get("/schemas/register?subject="+c.subjects.name(0), has("Order0")),
	}
}

func (c *fixture) groupVisits() []visit {
	widest := c.groups.name(0)
	groups := c.allGroups()
	const lastGroups = 55
	return []visit{
		get("/groups", all(c.groups, c.mirroredGroups), times(`href="/group?id=`, groups)),
		// Each page costs a list of all groups, so only the end of this order is loaded.
		get(fmt.Sprint("/groups?sort=-lag&skip=", groups-lastGroups), times(`href="/group?id=`, lastGroups)),
		get("/group?id="+widest, fact("Lag", c.partitions()), all(c.topics),
			times(`<td class="spark">`, min(c.partitions(), positionsOnPage))),
		get("/group?id="+liveGroup, fact("Members", 1), has(`<td class="n">%d</td>`, c.partitions())),
		get("/group/delete?id="+widest, has("Delete the group")),
		{path: "/group/reset", form: url.Values{"id": {widest}, "topic": {c.topics.name(0)}, "to": {"earliest"}},
			checks: []check{times(`name="move"`, c.partitionsEach)}},
	}
}

func (c *fixture) clusterVisits() []visit {
	return []visit{
		get("/", all(c.failed), fact("Topics", c.allTopics()-1), fact("Partitions", c.allPartitions()),
			fact("Groups", c.allGroups())),
		get("/brokers", times(strings.Repeat(`<td class="n">`+number(c.allPartitions())+"</td>", 2), brokerCount)), // replicas, and those in sync
		get("/brokers/1/settings", has("log.dirs")),
		get("/brokers/all/settings", has("barnabas.tenant.rules")),
		get("/reassignments", has("No partition is being reassigned")),
		get("/mirrors", all(c.mirrored, c.failed)),
		get("/tenants", has(`(?s)orders-.*>%s\b.*readers-`, number(c.partitions()))),
		get("/keys", has("has the key in use")),
	}
}

func (c *fixture) securityVisits() []visit {
	user, users := c.principals.name(0), c.principals.first(c.users)
	const deleteLink = "Delete this ACL"
	firstACLs := []check{all(users), times(deleteLink, min(c.acls(), aclsOnPage))}
	if c.acls() > aclsOnPage {
		firstACLs = append(firstACLs, has("The first %d of %s", aclsOnPage, number(c.acls())))
	}
	return []visit{
		get("/clients", has("Client id")),
		get("/quotas", all(users)),
		get("/quotas/change?user="+user, has("barnabas quota set")),
		get("/security", firstACLs...),
		get("/security?find="+c.principals.name(c.principals.count-1), times(deleteLink, aclsEach)),
		get("/security/principal?name=User:"+user, times(deleteLink, aclsEach)),
		get("/security/denials", has("Nothing that you may see has been denied")),
		get("/security/explain?operation=Read&type=topic&principal=User:"+user+"&name="+c.topics.name(0), has("an ACL allows it")),
		get("/security/allow", has("barnabas acl create")),
		get("/security/delete-acl?host=*&operation=Read&permission=Allow&type=Group&pattern=LITERAL&principal=User:"+user+
			"&name="+c.groups.name(0), has("barnabas acl delete")),
		get("/security/connect?name="+user, has("sasl.username")),
		get("/security/new-user", has("barnabas user create")),
		get("/security/password?name="+user, has("barnabas user password")),
		get("/security/delete-user?name="+user, has("barnabas user delete")),
	}
}

func (c *fixture) visitsWithBrokerDown() []visit {
	return []visit{
		get("/", times("<h2>Broker 3 ", 1), fact("Partitions", c.allPartitions())),
		get("/topics?only=trouble", all(c.topics, c.mirrored, c.failed)),
	}
}

var (
	nextLink  = regexp.MustCompile(`rel="next" href="([^"]*)"`)
	formToken = regexp.MustCompile(`name="token" value="([^"]*)"`)
	// A page has status 200 also if only a part of it has failed. It then has a note.
	failureNote = regexp.MustCompile(`<div class="note( bad)?"[^>]*><p>[^<]*`)
)

// browser is logged in to the console.
type browser struct {
	client http.Client
	token  string // that forms must have
}

func (b *browser) load(t *testing.T, address string, form url.Values) []byte {
	t.Helper()
	var resp *http.Response
	var err error
	if form == nil {
		resp, err = b.client.Get(address)
	} else {
		form.Set("token", b.token)
		resp, err = b.client.PostForm(address, form)
	}
	must(t, err)
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	must(t, err)
	if note := failureNote.Find(page); note != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("status %d: %s", resp.StatusCode, excerpt(note))
	}
	if token := formToken.FindSubmatch(page); token != nil {
		b.token = html.UnescapeString(string(token[1]))
	}
	return page
}

// loadAll returns a page and those that follow it, and their number.
func (b *browser) loadAll(t *testing.T, address string, form url.Values) (pages []byte, count int) {
	t.Helper()
	at, err := url.Parse(address)
	must(t, err)
	for {
		page := b.load(t, at.String(), form)
		pages = append(pages, page...)
		count++
		next := nextLink.FindSubmatch(page)
		if next == nil {
			return pages, count
		}
		at, err = at.Parse(html.UnescapeString(string(next[1])))
		must(t, err)
	}
}

func (c *fixture) loadPages(t *testing.T, visits []visit) {
	jar, err := cookiejar.New(nil)
	must(t, err)
	b := &browser{client: http.Client{Jar: jar, Timeout: waitTimeout}}
	defer b.client.CloseIdleConnections()
	b.load(t, c.console+"/login", nil)
	b.load(t, c.console+"/login", url.Values{"user": {adminUser}, "password": {password}})
	for _, v := range visits {
		name := strings.ReplaceAll(padding.ReplaceAllString(v.path, ""), "/", " ")
		t.Run(fmt.Sprint(v.method(), name), func(t *testing.T) {
			began, before := time.Now(), c.cpuTime()
			pages, count := b.loadAll(t, c.console+v.path, v.form)
			t.Logf("%d bytes on %d pages in %.1f s; CPU time: brokers %v", len(pages), count, time.Since(began).Seconds(),
				c.cpuTime()-before)
			c.keep(t, pages)
			must(t, checkAll(pages, v.checks))
		})
	}
}

func TestEveryPageIsTestedOrExcused(t *testing.T) {
	routes := http.NewServeMux()
	for _, pattern := range console.Patterns() {
		routes.Handle(pattern, http.NotFoundHandler())
	}
	var tested []string
	for _, v := range (&fixture{size: smallSize}).visits() {
		request, err := http.NewRequest(v.method(), v.path, nil)
		must(t, err)
		_, pattern := routes.Handler(request)
		tested = append(tested, pattern)
	}
	checkCoverage(t, console.Patterns(), tested, excusedRoutes)
}
