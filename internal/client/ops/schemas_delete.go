package ops

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"
)

// WarnUndecodable is the warning of a permanent deletion of schemas.
const WarnUndecodable WarningKind = "undecodable-records"

// SchemaDeletion is the plan that deletes versions of a subject.
type SchemaDeletion struct {
	Plan
	Versions []int
}

// PlanSchemaDeletion plans to delete one version of a subject, or all for -1.
func PlanSchemaDeletion(ctx context.Context, registry *sr.Client, subject string, version int, permanent bool) (*SchemaDeletion, error) {
	versions, err := versionsToDelete(ctx, registry, subject, version, permanent)
	if err != nil {
		return nil, err
	}
	if err := checkSchemaDeletion(ctx, registry, subject, versions, permanent); err != nil {
		return nil, err
	}
	plan, name := &SchemaDeletion{Versions: versions}, subject
	if version > 0 {
		name = fmt.Sprintf("%s:%d", subject, version)
	}
	plan.dependOn(versions)
	remove := func(ctx context.Context, how sr.DeleteHow) error {
		if version > 0 {
			return registry.DeleteSchema(ctx, subject, version, how)
		}
		_, err := registry.DeleteSubject(ctx, subject, how)
		return err
	}
	// A registry removes for good only what was deleted before.
	plan.addEffect(subject, "delete "+name, func(ctx context.Context, _ Client) error {
		err := remove(ctx, sr.SoftDelete)
		rejection, isRejection := errors.AsType[*sr.ResponseError](err)
		wasDeleted := isRejection && slices.Contains([]int{sr.ErrSubjectSoftDeleted.Code, sr.ErrSchemaVersionSoftDeleted.Code}, rejection.ErrorCode)
		if permanent && wasDeleted {
			return nil
		}
		return registryFailure(err, "cannot delete "+name)
	})
	if permanent {
		plan.Warnings = append(plan.Warnings, Warning{Kind: WarnUndecodable, Subject: subject, NeedsConfirmation: true,
			Text: fmt.Sprintf("records with a schema of %s can no longer be decoded, unless another subject has the same schema", name)})
		plan.addEffect(subject, "delete "+name+" permanently", func(ctx context.Context, _ Client) error {
			return registryFailure(remove(ctx, sr.HardDelete), "cannot delete "+name)
		})
	}
	return plan, nil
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
