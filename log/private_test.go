package log

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
)

// The tests of this package run all parts of a log together. A few of them look at a field of a part, or set up a state that only a slow
// disk would reach. They do that by reflection, so that the parts need not export those fields.

// privateField returns a field of the struct that v points to. path has the names of nested fields, with dots between them.
func privateField(v any, path string) reflect.Value {
	field := reflect.ValueOf(v)
	for name := range strings.SplitSeq(path, ".") {
		field = reflect.Indirect(field).FieldByName(name)
	}
	return field
}

// private returns a pointer to such a field. It panics unless the field has the type T.
func private[T any](v any, path string) *T {
	field := privateField(v, path)
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Interface().(*T)
}

// describeProducers lists the epoch and the remembered batches of each producer.
func describeProducers(m *producer.StateManager) (text string) {
	for _, active := range m.ActiveProducers() {
		p := privateField(m, "table.producers").MapIndex(reflect.ValueOf(active.ProducerID)).Elem()
		text += fmt.Sprint(active.ProducerID, " epoch ", active.ProducerEpoch, ":")
		batches, oldest := p.FieldByName("batches"), int(p.FieldByName("oldestBatch").Uint())
		for i := range int(p.FieldByName("batchCount").Uint()) {
			text += fmt.Sprint(" ", batches.Index((oldest+i)%batches.Len()))
		}
		text += "\n"
	}
	return text
}
