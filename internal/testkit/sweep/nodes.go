package sweep

import (
	"bytes"
	"reflect"
	"regexp"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var nodeFieldName = regexp.MustCompile(`(Leader|Controller|Coordinator|Node|Broker)(ID)?$|^Preferred`)

func isNodeField(f reflect.StructField) bool {
	return f.Type.Kind() == reflect.Int32 && nodeFieldName.MatchString(f.Name)
}

// NodeFields returns the fields at any depth of a response's type that can direct a client to a node, each as Type.Field.
func NodeFields(t reflect.Type) (names []string) {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice:
		return NodeFields(t.Elem())
	case reflect.Struct:
		for f := range t.Fields() {
			if isNodeField(f) {
				names = append(names, t.Name()+"."+f.Name)
			}
			names = append(names, NodeFields(f.Type)...)
		}
	}
	return names
}

// EachNode calls visit with each value of the [NodeFields] in a response. It skips the fields that the response's version lacks.
func EachNode(resp kmsg.Response, visit func(field string, id int32)) {
	var walk func(v reflect.Value)
	walk = func(v reflect.Value) {
		v = reflect.Indirect(v)
		switch v.Kind() {
		case reflect.Slice:
			for i := range v.Len() {
				walk(v.Index(i))
			}
		case reflect.Struct:
			for f, value := range v.Fields() {
				if isNodeField(f) && isEncoded(resp, value) {
					visit(v.Type().Name()+"."+f.Name, int32(value.Int()))
				}
				walk(value)
			}
		}
	}
	walk(reflect.ValueOf(resp))
}

// isEncoded reports whether a change of an integer field changes the bytes of the response.
func isEncoded(resp kmsg.Response, field reflect.Value) bool {
	before, value := resp.AppendTo(nil), field.Int()
	defer field.SetInt(value)
	field.SetInt(value + 1)
	return !bytes.Equal(before, resp.AppendTo(nil))
}
