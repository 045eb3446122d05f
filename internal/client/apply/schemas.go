package apply

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/sr"
)

// Set sets the compatibility level in a registry. The error is a [Problem] if the registry rejects it.
func (l Level) Set(ctx context.Context, registry *sr.Client) error {
	err := ops.SetCompatibility(ctx, registry, l.Subject, l.Level)
	return registryError(l.At, "cannot set the compatibility of subject "+l.Subject, err)
}

// Register makes the schema a version of its subject, unless it is one. The error is a [Problem] if the registry rejects it.
//
// An unchecked version is registered under the level NONE. If the program is killed then, the next plan sets the declared level.
func (s *Schema) Register(ctx context.Context, registry *sr.Client) error {
	return s.register(ctx, registry, false)
}

// register is Register. With asLatest, the schema becomes the latest version even if an earlier version has it.
func (s *Schema) register(ctx context.Context, registry *sr.Client, asLatest bool) error {
	if s.Suspended != nil {
		if err := (Level{At: s.At, Subject: s.Subject, Level: sr.CompatNone}).Set(ctx, registry); err != nil {
			return err
		}
	}
	_, err := ops.RegisterSchema(ctx, registry, s.Subject, s.Schema)
	if err == nil && asLatest && !s.isNew {
		err = ops.MakeLatestSchema(ctx, registry, s.Subject, s.Schema)
	}
	err = registryError(s.At, "cannot register the schema in subject "+s.Subject, err)
	if s.Suspended != nil {
		err = errors.Join(err, s.Suspended.Set(ctx, registry))
	}
	return err
}

// registryError does not wrap err, because a command would explain a network error as one of a Kafka connection.
func registryError(at Position, what string, err error) error {
	if err == nil {
		return nil
	}
	problem := Problem{at, what + ": " + err.Error()}
	if ops.RegistryStatus(err) == http.StatusConflict || ops.RegistryStatus(err) == http.StatusUnprocessableEntity {
		return problem
	}
	return errors.New(problem.Error())
}

// ownLevel returns 0 if the subject has no level of its own.
func (c *Cluster) ownLevel(ctx context.Context, subject string) (sr.CompatibilityLevel, error) {
	result := c.Registry.Compatibility(ctx, subject)[0]
	if result.Err != nil && ops.RegistryStatus(result.Err) != http.StatusNotFound {
		return 0, Problem{Text: fmt.Sprintf("cannot read the compatibility of subject %s: %v", subject, result.Err)}
	}
	return result.Level, nil
}

// effectiveLevel returns the subject's own level, or else that of the registry.
func (c *Cluster) effectiveLevel(ctx context.Context, subject string) (sr.CompatibilityLevel, error) {
	result := c.Registry.Compatibility(sr.WithParams(ctx, sr.DefaultToGlobal), subject)[0]
	return result.Level, result.Err
}

// readDeclaredSchemas asks the registry for each declared schema, because only it knows which texts are the same schema.
func (c *Cluster) readDeclaredSchemas(ctx context.Context, d *Declaration, s *State) error {
	var mu sync.Mutex // for s.Levels
	err := inParallel(ctx, d.Levels, func(ctx context.Context, l Level) error {
		level, err := c.ownLevel(ctx, l.Subject)
		mu.Lock()
		defer mu.Unlock()
		if level != 0 {
			s.Levels[l.Subject] = level
		}
		return err
	})
	if err != nil {
		return err
	}
	last, lookups := map[string]*Schema{}, make([]*schemaLookup, len(d.Schemas))
	for i := range d.Schemas {
		last[d.Schemas[i].Subject], lookups[i] = &d.Schemas[i], &schemaLookup{declared: &d.Schemas[i]}
	}
	err = inParallel(ctx, lookups, func(ctx context.Context, l *schemaLookup) error {
		return c.lookUp(ctx, l, last[l.declared.Subject] == l.declared)
	})
	hasEarlier := map[string]bool{}
	for _, l := range lookups {
		l.declared.isNew = !l.isRegistered && !hasEarlier[l.declared.Subject]
		hasEarlier[l.declared.Subject] = true
		s.Registered[l.declared], s.Superseded[l.declared] = l.isRegistered, l.isSuperseded
	}
	return err
}

// schemaLookup is what the registry knows of a declared schema; see [State].
type schemaLookup struct {
	declared                   *Schema
	isRegistered, isSuperseded bool
}

// lookUp fills in l. isLast says that the files have no later version of the subject.
func (c *Cluster) lookUp(ctx context.Context, l *schemaLookup, isLast bool) error {
	declared := l.declared
	found, err := c.Registry.LookupSchema(ctx, declared.Subject, declared.Schema)
	// A schema is invalid while one that it refers to is missing. Validate distinguishes that from a wrong schema.
	if err != nil && ops.RegistryStatus(err) != http.StatusNotFound && ops.RegistryStatus(err) != http.StatusUnprocessableEntity {
		return Problem{declared.At, fmt.Sprintf("cannot look up the schema in subject %s: %v", declared.Subject, err)}
	}
	l.isRegistered = err == nil
	if err := ops.CheckSubject(ctx, c.Registry, declared.Subject); err != nil {
		return Problem{declared.At, err.Error()}
	}
	if !l.isRegistered || !isLast {
		return nil
	}
	isLatest, err := ops.IsLatestSchema(ctx, c.Registry, declared.Subject, found.Version)
	if err != nil {
		return Problem{declared.At, fmt.Sprintf("cannot read the latest version of subject %s: %v", declared.Subject, err)}
	}
	l.isSuperseded = !isLatest
	return nil
}
