package broker

import (
	"encoding/json"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/protocol"
)

// incidentEntries returns the open incidents as entries of DescribeConfigs, if the request asks for them by name. This view
// of [adminapi.Incidents] is for clients that have only Kafka's APIs.
func (h *handlers) incidentEntries(r *network.Request, names []string) (entries []kmsg.DescribeConfigsResponseResourceConfig) {
	if !slices.Contains(names, incident.ListName) {
		return nil
	}
	open, _ := adminapi.Incidents.All(r.Context(), &methodCaller{h: h, r: r}, adminapi.None{}) // a denied call lists nothing
	for _, i := range open {
		value, _ := json.Marshal(i) // no field can fail
		entries = append(entries, protocol.DocumentEntries(incident.ListName, string(value))...)
	}
	return entries
}
