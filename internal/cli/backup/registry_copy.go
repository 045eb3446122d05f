package backup

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/sr"
)

// CopySchemas returns the versions of another registry's subjects that the cluster lacks, with all that they refer to. If execute is
// true, it imports them with their ids. It imports none if one cannot keep its id.
func (c *Cluster) CopySchemas(ctx context.Context, from *sr.Client, wants func(subject string) bool, execute bool) ([]Schema, error) {
	limited, cancel := context.WithTimeout(sr.WithParams(ctx, sr.ShowDeleted), c.Timeout)
	defer cancel()
	subjects, err := from.Subjects(limited)
	if err != nil {
		return nil, wrapError(err, "cannot list the subjects of the source")
	}
	if subjects = slices.DeleteFunc(subjects, func(s string) bool { return !wants(s) }); len(subjects) == 0 {
		return nil, &Error{What: "cannot copy schemas", Why: "the source shows no such subject"}
	}
	e := &schemaExporter{source: c, registry: from, seen: map[sr.SubjectVersion]bool{}}
	if err := e.addSubjects(ctx, subjects...); err != nil {
		return nil, wrapError(err, "cannot read the schemas of the source")
	}
	missing, err := c.schemasToImport(ctx, &Topic{Name: "the source", Schemas: e.schemas}, nil)
	if rejection, ok := errors.AsType[*Error](err); ok {
		rejection.Advice = "" // it names flags of other commands
	}
	if err != nil || !execute {
		return missing, err
	}
	return missing, c.importSchemas(ctx, missing)
}
