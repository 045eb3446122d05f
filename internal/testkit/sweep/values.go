package sweep

import "reflect"

// Values has values for the fields of a message, at any depth, by their names. nil is the zero value.
type Values map[string]any

// SetIn sets the fields in a message.
func (values Values) SetIn(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			switch value, ok := values[v.Type().Field(i).Name]; {
			case !ok:
				values.SetIn(v.Field(i))
			case value == nil:
				v.Field(i).SetZero()
			default:
				v.Field(i).Set(reflect.ValueOf(value).Convert(v.Field(i).Type()))
			}
		}
	case reflect.Slice:
		for i := range v.Len() {
			values.SetIn(v.Index(i))
		}
	case reflect.Pointer:
		values.SetIn(v.Elem())
	}
}
