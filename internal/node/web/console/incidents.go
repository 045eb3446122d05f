package console

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// askIncidents returns the open incidents of all brokers, the brokers that have rejected the request, and whether the user may not
// see incidents. It also notes the brokers that do not respond.
func (c *cluster) askIncidents(info *clusterInfo) (open []incident.Incident, unreported []int32, denied bool) {
	if c.checkQuietly(acl.DescribeConfigs, acl.Cluster()) != nil {
		c.findSilent(info)
		return nil, nil, true
	}
	bounded, end := c.withShortTimeout()
	defer end()
	lists, errs := ops.ReadIncidents(bounded.ctx, bounded.newOpsClient(), info.liveIDs())
	for id, err := range errs {
		c.noteFailure(info, id, err)
	}
	return incident.Merge(lists), slices.DeleteFunc(info.liveIDs(), func(id int32) bool { return errs[id] == nil }), false
}

// problemsOf returns the incidents of the cluster as the overview shows them. Those with the same headline and advice become one problem.
func problemsOf(open []incident.Incident) (all []clusterProblem) {
	for _, p := range incident.Combine(open) {
		all = append(all, problemOf(p))
	}
	return all
}

func problemOf(combined incident.Problem) clusterProblem {
	i, row := combined.First, combined.First.Row()
	return clusterProblem{Severe: row.Severity == incident.Critical, Text: i.Headline, Brokers: combined.Brokers, Details: combined.Details,
		IsNotice: i.IsNotice(), Help: toSentence(i.Advice), Link: cmp.Or(row.Page, subjectLink(i.Subject), "/brokers")}
}

// subjectLink returns the URL of the page about the subject of an incident, or "" if it has none.
func subjectLink(s incident.Subject) string {
	switch {
	case s.Group != "":
		return "/group?" + queryOf("id", s.Group)
	case s.Topic != "":
		return "/topics/" + url.PathEscape(s.Topic)
	case s.Client != "" || s.Principal != "":
		return "/clients?" + queryOf("q", cmp.Or(s.Client, s.Principal))
	}
	return ""
}

// applicationsShown limits the rows of a page, so that its first screen also shows the cluster, the group or the topic.
const applicationsShown = 5

// applicationList is the applications with notices on a page.
type applicationList struct {
	Rows      []applicationRow
	InTrouble int    // of all applications, those whose notices fire an alert
	AllLink   string // of the same page with all rows
	More      int    // applications without a row
}

// applicationRow is an application in trouble, as one row that opens.
type applicationRow struct {
	Type, Name, Principal    string // see [incident.Subject.Name]
	Summary, Since, LastSeen string
	MayBeIntended            bool
	Notices                  []noticeView
	Links                    []pageLink
}

// noticeView is a notice in an open row.
type noticeView struct {
	Headline, Cause, Help string
	Clients               []string
}

type pageLink struct{ Text, URL string }

// listApplications returns the rows of a page. They have no link to that page itself.
func (v *pageRequest) listApplications(applications []incident.Application, page incident.Subject) applicationList {
	list, now := applicationList{InTrouble: incident.CountInTrouble(applications)}, time.Now()
	if more := len(applications) - applicationsShown; more > 1 && v.trimmedFormValue("applications") != "all" {
		applications, list.More = applications[:applicationsShown], more
		list.AllLink = "?applications=all" // a group has only one row, so its id need not be kept
	}
	for _, a := range applications {
		row := applicationRow{Summary: a.Summary(), Since: a.SinceText(now), LastSeen: a.LastSeenText(now), MayBeIntended: a.MayBeIntended()}
		row.Type, row.Name, row.Principal = a.Subject.Name()
		addLink := func(text string, to incident.Subject) {
			link := pageLink{text, subjectLink(to)}
			if link.URL != "" && to != page && !slices.Contains(row.Links, link) {
				row.Links = append(row.Links, link)
			}
		}
		addLink("Show the group", incident.Subject{Group: a.Subject.Group})
		addLink("Show the clients", incident.Subject{Principal: a.Subject.Principal, Client: a.Subject.Client})
		for _, i := range a.Notices {
			cause, clients := i.Cause()
			row.Notices = append(row.Notices, noticeView{Headline: i.Headline, Cause: cause, Help: toSentence(i.Advice), Clients: clients})
			addLink("Show topic "+i.Subject.Topic, incident.Subject{Topic: i.Subject.Topic})
		}
		list.Rows = append(list.Rows, row)
	}
	return list
}

// noticesAbout returns the rows for the page of a group or a topic.
func (v *pageRequest) noticesAbout(subject incident.Subject, responses brokerStats) applicationList {
	return v.listApplications(v.askNotices(subject, responses), subject)
}

// askNotices returns the applications whose notices concern a group or a topic, or without a subject any group. It asks only the
// brokers that have just responded. The overview reports what is missing, and why.
func (v *pageRequest) askNotices(subject incident.Subject, responses brokerStats) []incident.Application {
	if v.checkQuietly(acl.DescribeConfigs, acl.Cluster()) != nil {
		return nil
	}
	return ops.ReadNotices(v.ctx, v.newOpsClient(), slices.Collect(maps.Keys(responses)), subject)
}
