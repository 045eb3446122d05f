package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/twmb/franz-go/pkg/sr"
)

func schemaDeleteCommand() *command {
	var address string
	var permanent, execute bool
	return &command{
		name: "delete", args: "SUBJECT[:VERSION]", minArgs: 1, maxArgs: 1, summary: "Delete all versions of a subject, or one",
		detail: `
Records that name a deleted schema can still be decoded. After --permanent they cannot, unless another subject has the
same schema. If the subject is an alias, the versions of its target are deleted.`,
		flags: func(f *cmdline.FlagSet) {
			addRegistryFlag(f, &address)
			f.Bool(&permanent, "permanent", 0, "remove the schemas for good, also those that were deleted before")
			f.Bool(&execute, "execute", 'x', executeUsage)
		},
		run: func(e *env, args []string) error {
			subject, version := splitSubjectVersion(args[0])
			return e.withRegistry(address, func(ctx context.Context, registry *sr.Client) error {
				versions, err := versionsToDelete(ctx, registry, subject, version, permanent)
				if err == nil && execute {
					err = deleteSchemas(ctx, registry, subject, version, permanent)
				} else if err == nil {
					err = checkSchemaDeletion(ctx, registry, subject, versions, permanent)
				}
				if err != nil {
					return session.WrapFailure(err, "cannot delete %s", args[0])
				}
				verb := "deleted"
				if !execute {
					verb = "would delete"
					defer fmt.Fprintln(e.Stderr, "nothing was changed: add --execute to apply")
				}
				var lines []string
				for _, v := range versions {
					lines = append(lines, fmt.Sprintf("%s version %d of %s%s", verb, v, subject, textIf(permanent, " permanently")))
				}
				return e.reportDone(map[string]any{"subject": subject, "versions": versions, "permanent": permanent, "executed": execute}, lines...)
			})
		},
	}
}

// versionsToDelete returns the versions of a subject that a deletion removes. version is -1 for all.
func versionsToDelete(ctx context.Context, registry *sr.Client, subject string, version int, permanent bool) ([]int, error) {
	if permanent {
		ctx = sr.WithParams(ctx, sr.ShowDeleted)
	}
	versions, err := registry.SubjectVersions(ctx, subject)
	switch {
	case err != nil || version < 0:
		return versions, err
	case !slices.Contains(versions, version):
		return nil, errors.New("the subject has no such version")
	}
	return []int{version}, nil
}

// checkSchemaDeletion returns the reason why the registry would reject a deletion, because a registry has no dry run. It ignores
// what it cannot read: a deletion needs no permission for that.
func checkSchemaDeletion(ctx context.Context, registry *sr.Client, subject string, versions []int, permanent bool) error {
	var setting struct{ Mode string }
	err := registry.Do(sr.WithParams(ctx, sr.DefaultToGlobal), http.MethodGet, "/mode/"+url.PathEscape(subject), nil, &setting)
	if err == nil && strings.HasPrefix(setting.Mode, "READONLY") {
		return fmt.Errorf("the subject is in the mode %s", setting.Mode)
	}
	if permanent {
		ctx = sr.WithParams(ctx, sr.ShowDeleted)
	}
	var users []int
	for _, v := range versions {
		var ids []int
		if err := registry.Do(ctx, http.MethodGet, fmt.Sprintf("/subjects/%s/versions/%d/referencedby", url.PathEscape(subject), v), nil, &ids); err == nil {
			users = append(users, ids...)
		}
	}
	// A reference does not count if its schema is deleted too.
	for _, v := range versions {
		if len(users) == 0 {
			break
		}
		own, err := registry.SchemaByVersion(ctx, subject, v)
		users = slices.DeleteFunc(users, func(id int) bool { return err != nil || id == own.ID })
	}
	if len(users) > 0 {
		return fmt.Errorf("the schema with the id %d refers to it", users[0])
	}
	return nil
}

// deleteSchemas deletes one version of a subject, or all for -1. A registry removes for good only what was deleted before.
func deleteSchemas(ctx context.Context, registry *sr.Client, subject string, version int, permanent bool) error {
	remove := func(how sr.DeleteHow) error {
		if version > 0 {
			return registry.DeleteSchema(ctx, subject, version, how)
		}
		_, err := registry.DeleteSubject(ctx, subject, how)
		return err
	}
	err := remove(sr.SoftDelete)
	rejection, isRejection := errors.AsType[*sr.ResponseError](err)
	wasDeleted := isRejection && slices.Contains([]int{sr.ErrSubjectSoftDeleted.Code, sr.ErrSchemaVersionSoftDeleted.Code}, rejection.ErrorCode)
	if permanent && (err == nil || wasDeleted) {
		return remove(sr.HardDelete)
	}
	return err
}
