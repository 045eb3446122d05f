package rest

import (
	"maps"
	"slices"
)

// Routes returns all routes of the API.
func Routes() []string {
	return slices.AppendSeq(slices.Collect(maps.Keys(routesV2())), maps.Keys(routesV3()))
}
