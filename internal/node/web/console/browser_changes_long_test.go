//go:build long

package console_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// An administrator and a limited user change things in a real browser.
func TestBrowserChanges(t *testing.T) {
	testkit.NeedRoomForDeletedTopics(t)
	browser := startBrowser(t)
	c := startScramCluster(t, "barnabas.undelete.window.ms=3600000")
	long := "orders-" + strings.Repeat("of-a-department-with-a-long-name-", 4) + "x"
	for _, line := range []string{"topic create orders _schemas " + long, "produce " + long + " one two",
		"user create app --password-env PASSWORD --consumer --topic orders --group app", "quota set --user app producer_byte_rate=102400",
		"token create --owner User:app"} {
		c.must(line)
	}
	admin := browser.open(address(c.Broker))
	admin.logInAs("admin")

	showOnlyWhatAUserCanUse(t, browser.open(address(c.Broker)))
	rejectEntriesWithoutEffect(t, c, admin)
	deleteAndUndeleteTopic(t, c, admin, long)
	changeUsers(t, c, admin)
	keepInputAndHistory(t, admin)
}

func (p *tab) logInAs(user string) {
	p.t.Helper()
	p.fill("/login", map[string]string{"user": user, "password": scramPassword})
	p.send("/login")
}

// sendForm opens a form, fills it in and sends it. fields are names and values, alternately.
func (p *tab) sendForm(path string, fields ...string) {
	p.t.Helper()
	p.visit(path)
	for i := 0; i < len(fields); i += 2 {
		p.fill(path, map[string]string{fields[i]: fields[i+1]})
	}
	p.send(path)
}

// wantsIn fails the test unless the elements of a selector have a text.
func (p *tab) wantsIn(selector, text string) {
	p.t.Helper()
	if have := p.run(fmt.Sprintf(`[...document.querySelectorAll(%q)].map(e => e.innerText).join(" ")`, selector)); !strings.Contains(have, text) {
		p.t.Errorf("%s lacks %q:\n%s", selector, text, p.text())
	}
}

func showOnlyWhatAUserCanUse(t *testing.T, app *tab) {
	app.logInAs("app")
	app.visit("/topics/orders")
	app.picture("limited-user")
	if menu := app.run(`[...document.querySelectorAll("header nav a")].map(a => a.innerText).join()`); menu != "Overview,Topics,Groups,Schemas,Brokers" {
		t.Errorf("the menu has %s", menu)
	}
	for _, path := range []string{"/topics", "/topics/orders", "/topics/orders?tab=partitions", "/topics/orders?tab=settings"} {
		app.visit(path)
		for _, button := range []string{"New topic", "Write a record", "Delete", "Add partitions", "Change settings"} {
			if strings.Contains(app.text(), button) {
				t.Errorf("%s offers %s", path, button)
			}
		}
	}
}

func rejectEntriesWithoutEffect(t *testing.T, c scramCluster, admin *tab) {
	before := c.must("acl list") + c.must("user list") + c.must("quota list")
	for reason, form := range map[string][]string{
		"no setting log.retension.ms":        {"/brokers/1/settings", "set", "log.retension.ms=1000"},
		"no setting retention.mss":           {"/topics/orders/settings", "reset", "retention.mss"},
		"no quota producer_byte_rate=102400": {"/quotas/change", "user", "app", "remove", "producer_byte_rate=102400"},
		"no quota consumer_byte_rate":        {"/quotas/change", "user", "app", "remove", "consumer_byte_rate"},
		"write the name without it":          {"/quotas/change", "user", "User:app", "set", "producer_byte_rate=1"},
		"cannot be combined with a user":     {"/quotas/change", "user", "app", "ip", "10.0.0.1", "set", "producer_byte_rate=1"},
		"written as User:f1":                 {"/security/allow", "principal", "user:f1", "name", "orders"},
		"written as User:f2":                 {"/security/allow", "principal", "User: f2", "name", "orders"},
		"do not look up names":               {"/security/allow", "principal", "User:f1", "name", "orders", "host", "localhost"},
		"use the prefix ord ":                {"/security/allow", "principal", "User:f1", "name", "ord*"},
		"has only SCRAM-SHA-512":             {"/security/new-user", "name", "f1", "password", scramPassword, "mechanism", "SCRAM-SHA-256"},
		"a user is not empty":                {"/security/new-user", "name", "  ", "password", scramPassword, "role", "producer", "topic", "orders"},
	} {
		admin.sendForm(form[0], form[1:]...)
		admin.wantsIn("[role=alert]", reason)
	}
	if after := c.must("acl list") + c.must("user list") + c.must("quota list"); after != before {
		t.Errorf("rejected forms have changed\n%s\ninto\n%s", before, after)
	}
	admin.sendForm("/new-topic", "name", "orders")
	admin.wantsIn("[role=alert]", "already exists")
	if strings.Contains(admin.text(), "TOPIC_ALREADY_EXISTS") {
		t.Errorf("the page shows an error code:\n%s", admin.text())
	}

	admin.sendForm("/brokers/all/settings", "set", "barnabas.reassignment.bytes.per.second=1MB")
	admin.wantsIn("[data-success]", "Changed the settings of all brokers.")
	admin.sendForm("/quotas/change", "user", "app", "set", "consumer_byte_rate=1.1MB")
	admin.wants("Changed the quotas of user app.", "consumer_byte_rate=1153434")
	admin.leave("location.reload()")
	admin.waitFor("!document.querySelector('[data-success]')")
}

func deleteAndUndeleteTopic(t *testing.T, c scramCluster, admin *tab, topic string) {
	admin.visit("/topics/_schemas/delete")
	admin.wantsIn("[data-warning]", "the schema registry stops")

	admin.sendForm("/topics/"+topic+"/delete", "topic", topic)
	admin.wantsIn("[data-success]", "Deleted topic "+topic+". It can be undeleted for 1h")
	admin.lookAtEachWidth("deleted-topics")
	admin.leave(`document.querySelector('a[href^="/undelete-topic"]').click()`)
	admin.wants("comes back with 2 offsets in 1 partition")
	admin.lookAtEachWidth("undelete")
	admin.leave(`document.querySelector('.actions button').click()`)
	admin.wantsIn("[data-success]", "Undeleted topic "+topic+".")
	if got := c.must("consume " + topic + " --from-beginning --max 2"); got != "one\ntwo\n" {
		t.Errorf("the undeleted topic has %q", got)
	}
}

func changeUsers(t *testing.T, c scramCluster, admin *tab) {
	const ofApp, ofNodes = "/security/password?name=app", "/security/password?name=node"
	admin.visit(ofApp)
	admin.wants("stays valid until", "Existing ones stay open")
	admin.sendForm(ofApp, "password", "another-password")
	admin.wantsIn("[data-success]", "barnabas token expire")
	admin.sendForm("/security/delete-user?name=app")
	admin.wantsIn("[data-success]", "Deleted user app.")
	if tokens := c.must("token list"); strings.Contains(tokens, "User:app") {
		t.Errorf("the deleted user has tokens:\n%s", tokens)
	}

	admin.sendForm(ofNodes, "password", "another-password")
	admin.wants("Nothing was changed", "barnabas user password node --keep-old 24h")
	admin.lookAtEachWidth("node-password")
	admin.sendForm("/security/delete-user?name=admin")
	admin.wants("Nothing was changed", "locks out the last administrator")
	if code, _, stderr := c.command("node", "user list admin"); code != 0 {
		t.Errorf("without a confirmation, the nodes or the administrator have lost their password: %s", stderr)
	}
	admin.visit(ofNodes)
	admin.fill(ofNodes, map[string]string{"password": scramPassword})
	admin.run(`document.querySelector("[name=confirm]").click()`)
	admin.send(ofNodes)
	admin.wantsIn("[data-success]", "Changed the password of user node.")
}

func keepInputAndHistory(t *testing.T, admin *tab) {
	// The way back leads over the response to a POST.
	admin.sendForm("/new-topic", "name", "orders")
	admin.visit("/topics")
	admin.leave("history.back()")
	admin.wantsIn("h1", "New topic")

	// The session ends, here by a logout in another tab, while a form is being filled in.
	oldToken := admin.run(`document.querySelector("[name=token]").value`)
	settings := "retention.ms=1d" + strings.Repeat("\n", 5000) + "segment.ms=1h" // larger than a login may be
	admin.fill("/new-topic", map[string]string{"name": "returns", "settings": settings})
	admin.run(`fetch("/logout", {method: "POST", body: new URLSearchParams(new FormData(document.forms[0]))}).then(() => { window.isOut = true }); 0`)
	admin.waitFor("window.isOut")
	admin.send("/new-topic")
	admin.wants("Your session has ended")
	admin.logInAs("admin")
	if got := admin.run(`document.querySelector("[name=settings]")?.value`); got != settings {
		t.Errorf("after the login, the form has %.100q", got)
	}
	admin.send("/new-topic")
	admin.wantsIn("[data-success]", "Created topic returns.")

	// A tab from before that login has the old token.
	admin.fill("/logout", map[string]string{"token": oldToken})
	admin.send("/logout")
	admin.visit("/topics")
	admin.wantsIn("h1", "Log in")
}
