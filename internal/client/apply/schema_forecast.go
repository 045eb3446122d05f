package apply

import (
	"context"

	"github.com/twmb/franz-go/pkg/sr"
)

// SchemaForecast checks schemas that are to be registered one after the other, as a plan does. A registry cannot check a schema
// whose references it does not have yet.
type SchemaForecast struct{ forecast }

// ErrNoForecast means that a registry does not report all that a [SchemaForecast] needs.
var ErrNoForecast = errUnknown

// NewSchemaForecast needs only Registry and CheckSchema of the cluster.
func (c *Cluster) NewSchemaForecast() *SchemaForecast {
	return &SchemaForecast{forecast{run: &run{Cluster: c}, added: map[string][]sr.Schema{}, existing: map[string]*presentSubject{}}}
}

// Add returns the version that a new schema would get in a subject, and why the registry would find it incompatible. Later schemas
// may refer to that version. The registry is not changed.
func (f *SchemaForecast) Add(ctx context.Context, subject string, schema sr.Schema) (version int, reasons []string, err error) {
	if reasons, err = f.compare(ctx, &Change{Name: subject, schema: &Schema{Subject: subject, Schema: schema}}); err != nil {
		return 0, nil, err
	}
	f.add(subject, schema)
	versions, err := f.versions(ctx, subject)
	if err != nil {
		return 0, nil, err
	}
	return versions[len(versions)-1].Version, reasons, nil
}
