package kraftimport

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"github.com/barnabas-broker/barnabas/metadata/kraftlog"
	"github.com/barnabas-broker/barnabas/protocol"
)

// quorumStateName is the file in which Apache Kafka stores its vote and the voters of a static quorum.
const quorumStateName = "quorum-state"

// readStaticVoters returns the voters listed in quorum-state. Since kraft.version=1 they are in the log instead.
func readStaticVoters(dir fs.FS) ([]int32, error) {
	content, err := fs.ReadFile(dir, quorumStateName)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var state struct {
		CurrentVoters []struct {
			VoterID int32 `json:"voterId"`
		} `json:"currentVoters"`
	}
	if err := json.Unmarshal(content, &state); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrCorrupt, quorumStateName, err)
	}
	var voters []int32
	for _, v := range state.CurrentVoters {
		voters = append(voters, v.VoterID)
	}
	return voters, nil
}

// applyVotersRecord extracts the voters from a voters control record. Other control records are ignored.
func (r *reader) applyVotersRecord(record *protocol.Record) error {
	kind, err := protocol.ParseControlType(record.Key)
	if err != nil || kind != protocol.ControlKRaftVoters {
		return err
	}
	voters, err := kraftlog.DecodeVoters(record.Value)
	if err != nil {
		return err
	}
	r.voters = []int32{}
	for _, v := range voters {
		r.voters = append(r.voters, v.ID)
	}
	return nil
}
