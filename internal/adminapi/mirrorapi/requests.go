package mirrorapi

import "github.com/barnabas-broker/barnabas/metadata"

// Definition is a mirror to create or replace.
type Definition struct {
	Mirror metadata.Mirror `json:"mirror"`
	// Login is [metadata.Mirror].Client, which the JSON of a Mirror leaves out. It is secret.
	Login   map[string]string `json:"login,omitempty"`
	Replace bool              `json:"replace,omitempty"` // the mirror may exist
	Reverse bool              `json:"reverse,omitempty"` // writable topics with the source's ids become mirrors
	InClear bool              `json:"inClear,omitempty"` // encrypted ones too, although their saved records are in clear
}

// Name names a mirror.
type Name struct {
	Mirror string `json:"mirror"`
}

// Rate is the limit of a mirror.
type Rate struct {
	Mirror         string `json:"mirror"`
	BytesPerSecond int64  `json:"bytesPerSecond"` // for each broker; 0: no limit
}

// Topics names topics of a mirror, each with the version of its state on which the request is based.
type Topics struct {
	Mirror string                       `json:"mirror"`
	Topics []metadata.MirrorTopicChange `json:"topics"`
}

// Cuts says where to truncate the partitions of topics.
type Cuts struct {
	Topics
	Cuts map[string]map[int32]Cut `json:"cuts"` // by topic and partition
}

// TopicState is what another site learns of a topic that is or was a mirror.
type TopicState struct {
	State metadata.MirrorState `json:"state"`
	// OwnEpoch is that of partition 0. Of two sites, the one that took the topic over last has the higher.
	OwnEpoch int32 `json:"ownEpoch"`
}
