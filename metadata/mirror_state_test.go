package metadata

import (
	"maps"
	"testing"
)

var mirrorOpsOfTopics = []MirrorOp{FailTopics, RestartTopics, DropTopics, PromoteTopics, FailOverTopics, OpenTopics, DrainTopics, ReturnTopics,
	RaiseEpochs, NoteCaughtUp, NoteHole, NoteStaleKeys, NoteLateWrite, RestoreWrites, SyncTopics, DeleteMirror}

type mirrorSteps = map[MirrorOp]MirrorState

var mirrorStateTable = []struct {
	from TopicMirror
	want mirrorSteps
}{
	{TopicMirror{State: Mirroring}, mirrorSteps{FailTopics: MirrorFailed, PromoteTopics: MirrorSwitching,
		FailOverTopics: MirrorSwitching, RaiseEpochs: Mirroring, NoteCaughtUp: Mirroring, NoteHole: Mirroring, NoteStaleKeys: Mirroring}},
	{TopicMirror{State: MirrorFailed}, mirrorSteps{RestartTopics: Mirroring, DropTopics: Mirroring, FailOverTopics: MirrorSwitching,
		RaiseEpochs: MirrorFailed}},
	{TopicMirror{State: MirrorFailed, Anew: true}, mirrorSteps{DropTopics: Mirroring, FailOverTopics: MirrorSwitching,
		RaiseEpochs: MirrorFailed}},
	{TopicMirror{State: MirrorSwitching, Planned: true}, mirrorSteps{OpenTopics: MirrorWritable, ReturnTopics: MirrorFailed,
		FailOverTopics: MirrorSwitching}},
	{TopicMirror{State: MirrorSwitching}, mirrorSteps{OpenTopics: MirrorWritable, ReturnTopics: MirrorFailed}},
	{TopicMirror{State: MirrorWritable, Planned: true}, mirrorSteps{DrainTopics: MirrorDraining, NoteLateWrite: MirrorWritable,
		RestoreWrites: MirrorWritable}},
	{TopicMirror{State: MirrorDraining}, mirrorSteps{ReturnTopics: MirrorFailed, FailOverTopics: MirrorWritable}},
	{TopicMirror{State: MirrorWritable}, mirrorSteps{DrainTopics: MirrorDraining, NoteLateWrite: MirrorWritable,
		RestoreWrites: MirrorWritable}},
}

func stepsFrom(m TopicMirror) mirrorSteps {
	steps := mirrorSteps{}
	for _, op := range mirrorOpsOfTopics {
		if next, ok := m.StateAfter(op); ok {
			steps[op] = next
		}
	}
	return steps
}

func TestMirrorStatesAllowExactlyTheseSteps(t *testing.T) {
	for _, tt := range mirrorStateTable {
		if got := stepsFrom(tt.from); !maps.Equal(got, tt.want) {
			t.Errorf("from %+v: got %v, want %v", tt.from, got, tt.want)
		}
	}
}

func TestEveryMirrorStateLeadsToEveryOther(t *testing.T) {
	for _, tt := range mirrorStateTable {
		reached := map[MirrorState]bool{}
		for todo := []TopicMirror{tt.from}; len(todo) > 0; todo = todo[1:] {
			for _, state := range stepsFrom(todo[0]) {
				if !reached[state] {
					reached[state] = true
					todo = append(todo, TopicMirror{State: state, Anew: tt.from.Anew})
				}
			}
		}
		if len(reached) != 5 {
			t.Errorf("from %+v, a topic reaches only %v", tt.from, reached)
		}
	}
}
