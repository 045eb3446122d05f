package kraftlog

import (
	"fmt"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Voter is a controller that votes in the quorum that replicates the metadata log.
type Voter struct {
	ID        int32
	Directory protocol.UUID
	Endpoints []metadata.Endpoint // the voter's controller listeners; the log omits their security protocols
}

// DecodeVoters decodes the value of a control record of type [protocol.ControlKRaftVoters], which lists all voters.
func DecodeVoters(value []byte) ([]Voter, error) {
	in := newDecoder(value)
	in.Int16() // version
	voters := []Voter{}
	for n := in.arrayLength(26); n > 0 && !in.failed(); n-- {
		v := Voter{ID: in.Int32(), Directory: in.UUID()}
		for n := in.arrayLength(5); n > 0 && !in.failed(); n-- {
			v.Endpoints = append(v.Endpoints, metadata.Endpoint{Name: in.string(), Host: in.string(), Port: int32(uint16(in.Int16()))})
			in.taggedFields(nil)
		}
		in.Int16() // skip the lowest and highest kraft.version that the voter supports
		in.Int16()
		in.taggedFields(nil)
		in.taggedFields(nil)
		voters = append(voters, v)
	}
	if in.failed() {
		return nil, fmt.Errorf("%w: record of the voters", ErrCorrupt)
	}
	return voters, nil
}
