package nodecmd

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
	"github.com/barnabas-broker/barnabas/protocol"
)

// noticeSeries returns the kinds and subjects of the series that fire the alert for notices.
func (n *watched) noticeSeries() string {
	var metrics prom.Samples
	n.server.WriteMetrics(metrics.Writer(), false)
	var series []string
	pattern := regexp.MustCompile(`barnabas_incidents\{kind="(\w+)",severity="notice",subject="([^"]*)"\} 1`)
	for _, match := range pattern.FindAllStringSubmatch(string(metrics.Bytes()), -1) {
		series = append(series, match[1]+" "+match[2])
	}
	return strings.Join(series, ", ")
}

// A notice that lasts, perhaps about a healthy job, must not hide the next one of its kind from the pager.
func TestEachApplicationHasItsOwnSeriesAndRow(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0, "group.initial.rebalance.delay.ms=0", "barnabas.console.listener=HTTP://127.0.0.1:0")
	n.command(0, "topic create jobs")
	blocked := func(group string) {
		c := n.readOneOrder(group)
		n.pass(290 * time.Second)
		c.LeaveGroup()
		n.pass(time.Minute)
	}
	blocked("reloader")
	blocked("crasher")
	if got := n.noticeSeries(); got != "stuck group:crasher, stuck group:reloader" {
		t.Errorf("the series are %s", got)
	}
	expectMatch(t, `2 applications are in trouble.*\n  group crasher .*\(since .*UTC, last seen now\)\n    repair .*\n  group reloader .*\n    repair .*\n\n`,
		n.command(0, "cluster status"))
	for path, want := range map[string]string{"/": "crasher reloader", "/topics/orders": "crasher reloader", "/group?id=crasher": "crasher", "/topics/jobs": ""} {
		var rows []string
		for _, match := range regexp.MustCompile(`<summary>.*<b>(\w+)</b>`).FindAllStringSubmatch(n.consolePage(path), -1) {
			rows = append(rows, match[1])
		}
		if got := strings.Join(rows, " "); got != want {
			t.Errorf("%s has rows for %q, want %q", path, got, want)
		}
	}
	expectMatch(t, `(?s)The cluster is healthy.*<dt>Brokers.*id="applications"`, n.consolePage("/"))
}

func TestNoticeEndsWhenItsTopicIsCreated(t *testing.T) {
	t.Parallel()
	n := newWatched(t)
	startWatched(t, n)
	attempts := 0
	n.statusAfter(func() {
		attempts++
		for _, application := range []string{"billing", "mailer"} {
			n.converse(atPlaintext, fmt.Sprint(application, "-", attempts),
				&kmsg.MetadataRequest{Version: 4, Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}})
		}
	})
	n.command(0, "cluster status", `client billing asks for the unknown topic orders (since `)
	if got := n.noticeSeries(); got != "failing client:billing, failing client:mailer" {
		t.Errorf("the series are %s", got)
	}
	n.command(0, "topic create orders")
	n.check()
	if got := n.noticeSeries(); got != "" {
		t.Errorf("after the fix, the series are %s", got)
	}
}

func TestNoticesOfATopicNeedThePermissionsOfTheList(t *testing.T) {
	t.Parallel()
	n, _ := startSecured(t)
	n.command(0, "topic create orders")
	n.statusAfter(func() {
		n.asBilling("culprit", &kmsg.MetadataRequest{Version: 4, Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}})
	})
	isListed := func() bool {
		resp := n.asBilling("tool", &protocol.AdminRequest{Method: adminapi.Notices.Info().Name, Body: []byte(`{"topic":"orders"}`)})
		return strings.Contains(string(resp.(*protocol.AdminResponse).Body), "culprit")
	}
	for _, grant := range []string{"DescribeConfigs --cluster", "Describe --cluster", "DescribeConfigs --topic orders", "Describe --topic orders"} {
		if isListed() {
			t.Errorf("the notice is listed without %s", grant)
		}
		n.command(0, "acl create --allow-principal User:billing --operation "+grant)
	}
	if !isListed() {
		t.Error("the notice is not listed")
	}
}
