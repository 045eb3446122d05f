package console

import (
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

const clientsOnPage = 200

type clientsPage struct {
	Find       string
	Order      tableOrder
	HasRacks   bool
	Total      int
	Rows       []trafficapi.Client
	Unreported []int32
}

func (v *pageRequest) clientsPage(info *clusterInfo) error {
	if !v.who.May(acl.Describe, acl.Cluster()) {
		return &deniedError{acl.Describe, acl.Cluster()}
	}
	p := &clientsPage{Find: v.trimmedFormValue("q")}
	var err error
	if p.Order, err = v.readOrder("load", "error", "cross-rack"); err != nil {
		return err
	}
	rows, unreported := ops.ListClients(v.ctx, v.newOpsClient(), info.liveIDs(), "")
	rows = slices.DeleteFunc(rows, func(c trafficapi.Client) bool {
		for _, field := range []*string{&c.Principal, &c.ClientID, &c.Example, &c.Host, &c.Software} {
			*field = strings.ToLower(*field) // c is a copy
		}
		return !c.Matches(strings.ToLower(p.Find))
	})
	switch p.Order.Column {
	case "cross-rack":
		sortRows(p.Order, rows, trafficapi.CompareCrossRack)
	case "error":
		sortRows(p.Order, rows, trafficapi.CompareLastErrors)
	}
	p.HasRacks = slices.ContainsFunc(rows, trafficapi.Client.HasRack)
	p.Total, p.Rows, p.Unreported = len(rows), rows[:min(len(rows), clientsOnPage)], slices.Sorted(maps.Keys(unreported))
	return v.showPage("clients", "Clients", "clients", p)
}

// addTraffic adds the clients of a topic and the rates of its partitions. It asks only the brokers that have just responded.
func (v *pageRequest) addTraffic(p *topicPage, responses brokerStats) {
	reports, _ := ops.TopicTraffic(v.ctx, v.newOpsClient(), slices.Collect(maps.Keys(responses)), []string{p.Name}) // what is missing stays nil
	p.Clients = reports[p.Name].Clients()
	for i, row := range p.Partitions {
		p.Partitions[i].Rates = reports[p.Name].Rates(row.Partition, row.Leader)
	}
}
