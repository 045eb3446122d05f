package adminapi

import "github.com/barnabas-broker/barnabas/acl"

// Latency needs the same permission as the metrics, which have the same figures.
var Latency = newMethod[None, LatencyReport](Info{
	Name: "latency.report", Doc: "the recent times and errors of requests, and the delays of followers and disks",
	OnCluster: all(acl.Describe),
	IsCharged: true,
}, nil)

// LatencyReport says where the time of one broker has recently gone. What has not happened in that time has no entry.
type LatencyReport struct {
	WindowMs int64 `json:"windowMs"` // the time that it covers
	// PausedPercent is the share of a shorter time in which the process was not run. It is nil on a node without peers.
	PausedPercent *int32            `json:"pausedPercent,omitempty"`
	Requests      []RequestLatency  `json:"requests,omitempty"`
	Followers     []FollowerLatency `json:"followers,omitempty"`
	Disks         []DiskLatency     `json:"disks,omitempty"`
}

// RequestLatency has the mean times of the requests of one API. TotalMs is the sum of the five phases that follow it.
type RequestLatency struct {
	API             string  `json:"api"`
	Count           int64   `json:"count"`
	TotalMs         float64 `json:"totalMs"`
	RequestQueueMs  float64 `json:"requestQueueMs"`
	LocalMs         float64 `json:"localMs"`
	RemoteMs        float64 `json:"remoteMs"`
	ResponseQueueMs float64 `json:"responseQueueMs"`
	ResponseSendMs  float64 `json:"responseSendMs"`
	ThrottleMs      float64 `json:"throttleMs"`
	// P99BelowMs is the bound of the histogram's bucket with the 99th percentile. It is nil above the last bound.
	P99BelowMs *float64         `json:"p99BelowMs,omitempty"`
	Errors     map[string]int64 `json:"errors,omitempty"` // by the name of the code
}

// FollowerLatency is the mean time from an append at the reporting broker until an in-sync follower has confirmed the record.
type FollowerLatency struct {
	Follower int32   `json:"follower"`
	Records  int64   `json:"records"`
	DelayMs  float64 `json:"delayMs"`
}

// DiskLatency describes the small synced writes with which a broker probes a data directory.
type DiskLatency struct {
	Dir string `json:"dir"`
	// DelayMs is their mean time, or the age of an unfinished one if that is higher.
	DelayMs float64 `json:"delayMs"`
}
