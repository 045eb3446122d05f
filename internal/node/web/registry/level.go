package registry

import (
	"strings"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
	"github.com/barnabas-broker/barnabas/protocol/fault"
)

// Level is a compatibility level. It defines whether a new version of a schema must be able to read data of earlier
// versions, or the other way round, or both.
type Level string

// The levels. A transitive level compares with all earlier versions, the others only with the latest one.
const (
	None               Level = "NONE"
	Backward           Level = "BACKWARD" // consumers with the new schema can read data written with the old one
	BackwardTransitive Level = "BACKWARD_TRANSITIVE"
	Forward            Level = "FORWARD" // consumers with the old schema can read data written with the new one
	ForwardTransitive  Level = "FORWARD_TRANSITIVE"
	Full               Level = "FULL"
	FullTransitive     Level = "FULL_TRANSITIVE"
)

func parseLevel(text string) (Level, bool) {
	switch l := Level(strings.ToUpper(text)); l {
	case None, Backward, BackwardTransitive, Forward, ForwardTransitive, Full, FullTransitive:
		return l, true
	}
	return "", false
}

func (l Level) isTransitive() bool { return strings.HasSuffix(string(l), "_TRANSITIVE") }

// CheckInAdvance returns the reasons why a registry would reject the schema next after earlier ones that it does not have
// yet. The caller chooses the earlier schemas that the level covers. The error says that a schema is invalid.
func CheckInAdvance(level string, next document.Source, earlier []document.Source) (problems []string, err error) {
	parsed, err := parse(document.Options{MaxBytes: document.HighestMaxBytes}, next.Type, next.Text, next.Imports)
	if err != nil {
		return nil, err
	}
	for _, e := range earlier {
		if e.Type != next.Type {
			return []string{"an earlier version has the type " + e.Type}, nil
		}
		old, err := parse(document.Stored(), e.Type, e.Text, e.Imports)
		if err != nil {
			return nil, err
		}
		if problems, err := Level(level).incompatibilities(parsed, old); err != nil || len(problems) > 0 {
			return problems, err
		}
	}
	return nil, nil
}

// CheckHistory reports for each version of a subject whether a transitive level would reject it after the earlier ones.
func CheckHistory(level string, versions []document.Source) ([]bool, error) {
	parsed, isRejected := make([]parsedSchema, len(versions)), make([]bool, len(versions))
	for i, v := range versions {
		var err error
		if parsed[i], err = parse(document.Stored(), v.Type, v.Text, v.Imports); err != nil {
			return nil, err
		}
		for j := 0; j < i && !isRejected[i]; j++ {
			var problems []string
			if versions[j].Type == v.Type {
				if problems, err = Level(level).incompatibilities(parsed[i], parsed[j]); err != nil {
					return nil, err
				}
			}
			isRejected[i] = versions[j].Type != v.Type || len(problems) > 0
		}
	}
	return isRejected, nil
}

// incompatibilities returns the reasons why the schema next is incompatible with an earlier schema at this level.
func (l Level) incompatibilities(next, earlier parsedSchema) (all []string, err error) {
	defer fault.Recover(&err)
	base := Level(strings.TrimSuffix(string(l), "_TRANSITIVE"))
	if base == Backward || base == Full {
		if all, err = next.incompatibilities(earlier); err != nil {
			return nil, err
		}
	}
	if base == Forward || base == Full {
		more, err := earlier.incompatibilities(next)
		if err != nil {
			return nil, err
		}
		all = append(all, more...)
	}
	return all, nil
}
